import { once } from 'node:events'
import { connect, createServer, type AddressInfo, type Socket } from 'node:net'

/** Relays loopback connections to a port. While it is cut, it closes each new connection at once. */
export class TcpRelay {
  /** Number of connections that were closed at once. */
  refusedCount = 0
  #isCut = false
  readonly #sockets = new Set<Socket>()
  readonly #server

  private constructor(port: number) {
    this.#server = createServer({ noDelay: true }, near => {
      if (this.#isCut) {
        this.refusedCount++
        return void near.destroy()
      }
      const pair = [near, connect({ host: '127.0.0.1', port, noDelay: true })] as const
      for (const socket of pair) {
        this.#sockets.add(socket)
        socket.on('error', () => undefined) // `close` follows
        socket.on('close', () => {
          this.#sockets.delete(socket)
          for (const end of pair) end.destroy()
        })
      }
      near.pipe(pair[1]).pipe(near)
    })
  }

  static async to(port: number): Promise<TcpRelay> {
    const relay = new TcpRelay(port)
    await once(relay.#server.listen(0, '127.0.0.1'), 'listening')
    return relay
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port
  }

  cut(): void {
    this.#isCut = true
    for (const socket of this.#sockets) socket.destroy()
  }

  heal(): void {
    this.#isCut = false
  }

  async close(): Promise<void> {
    this.cut()
    await once(this.#server.close(), 'close')
  }
}
