import { once } from 'node:events'
import { connect, createServer, type AddressInfo, type Socket } from 'node:net'

/** A TCP proxy on loopback that delays each direction, as the network between two regions does. */
export class DelayProxy {
  /** The port on 127.0.0.1 that new connections are forwarded to. */
  targetPort = 0
  /** Called for each chunk that a client sends, on the connections accepted after it was set. */
  onRequest: ((chunk: Buffer) => void) | undefined
  readonly #sockets = new Set<Socket>()
  readonly #server = createServer({ noDelay: true }, socket => this.#forward(socket))
  readonly #oneWayMs: number
  /** The deliveries that wait for a partition to heal. */
  #held: (() => void)[] | undefined

  private constructor(oneWayMs: number) {
    this.#oneWayMs = oneWayMs
  }

  static async start(roundTripMs: number): Promise<DelayProxy> {
    const proxy = new DelayProxy(roundTripMs / 2)
    await once(proxy.#server.listen(0, '127.0.0.1'), 'listening')
    return proxy
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port
  }

  /** Holds all data and all closes, as a network partition does, until the returned function is called. */
  partition(): () => void {
    const held = (this.#held ??= [])
    return () => {
      this.#held = undefined
      for (const deliver of held.splice(0)) deliver()
    }
  }

  close(): void {
    this.#server.close()
    for (const socket of this.#sockets) socket.destroy()
  }

  #forward(client: Socket): void {
    const target = connect({ host: '127.0.0.1', port: this.targetPort, noDelay: true })
    this.#pipe(client, target)
    this.#pipe(target, client)
    if (this.onRequest !== undefined) client.on('data', this.onRequest)
  }

  #pipe(from: Socket, to: Socket): void {
    this.#sockets.add(from)
    from.on('data', chunk => this.#delay(() => to.write(chunk)))
    from.on('error', () => undefined) // `close` follows
    from.on('close', () => {
      this.#sockets.delete(from)
      this.#delay(() => to.destroy())
    })
  }

  /** Runs `deliver` after the one-way delay. Order is kept, because timers of equal duration fire in the order in which they were set. */
  #delay(deliver: () => void): void {
    setTimeout(() => (this.#held === undefined ? deliver() : this.#held.push(deliver)), this.#oneWayMs)
  }
}
