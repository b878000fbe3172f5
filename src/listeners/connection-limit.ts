import type { Socket } from 'node:net'
import type { ListenerComponents } from './listener.ts'
import { remoteOf } from './remote-address.ts'

/** Enforces a listener's `connectionsMax`. Node's `maxConnections` would miss handed-over sockets and those of the native TLS engine. */
export class ConnectionLimit {
  readonly #max: number
  readonly #ended: ListenerComponents['ended']
  #count = 0

  constructor(max: number | undefined, { ended }: ListenerComponents) {
    this.#max = max ?? Infinity
    this.#ended = ended
  }

  /** Counts the socket until it closes. At the limit, closes it and returns false. */
  admit(socket: Socket): boolean {
    if (this.#count >= this.#max) {
      const detail = `${this.#max} connections are open on this listener`
      this.#ended.note('connections-max', { remote: remoteOf(socket), detail })
      socket.destroy()
      return false
    }
    this.#count++
    this.attach(socket)
    return true
  }

  /** Keeps counting a connection that outlives its socket, until `release` or `attach`. */
  detach(socket: Socket): void {
    socket.off('close', this.release)
  }

  /** Releases a counted connection when `socket` closes. Without a limit, it saves the listener's memory instead. */
  attach(socket: Socket): void {
    if (this.#max < Infinity) socket.on('close', this.release)
  }

  readonly release = (): void => {
    this.#count--
  }
}
