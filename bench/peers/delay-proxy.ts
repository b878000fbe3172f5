import { once } from 'node:events'
import { connect, createServer, type AddressInfo, type Socket } from 'node:net'

/** A TCP proxy on loopback that delays each direction, as the network between two regions does. */
export class DelayProxy {
  /** The port on 127.0.0.1 that new connections are forwarded to. */
  targetPort = 0
  readonly #sockets = new Set<Socket>()
  readonly #server = createServer({ noDelay: true }, socket => this.#forward(socket))
  readonly #oneWayMs: number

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

  close(): void {
    this.#server.close()
    for (const socket of this.#sockets) socket.destroy()
  }

  #forward(client: Socket): void {
    const target = connect({ host: '127.0.0.1', port: this.targetPort, noDelay: true })
    this.#pipe(client, target)
    this.#pipe(target, client)
  }

  /** Forwards data after the one-way delay. Order is preserved, because timers of equal duration fire in order. */
  #pipe(from: Socket, to: Socket): void {
    this.#sockets.add(from)
    from.on('data', chunk => setTimeout(() => to.write(chunk), this.#oneWayMs))
    from.on('error', () => undefined) // `close` follows
    from.on('close', () => {
      this.#sockets.delete(from)
      setTimeout(() => to.destroy(), this.#oneWayMs)
    })
  }
}
