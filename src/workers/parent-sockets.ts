import { Socket } from 'node:net'
import type { HandedSockets } from '../listeners/handed-sockets.ts'
import type { HandedClient } from './node-protocol.ts'

/** Receives the client sockets that the primary process sends to this worker over IPC. */
export class ParentSockets implements HandedSockets {
  readonly #handlers = new Map<string, (socket: Socket) => void>()

  constructor() {
    process.on('message', (message: HandedClient, socket: unknown) => {
      if (!(socket instanceof Socket)) return
      if (message.read.length > 0) socket.unshift(message.read)
      const take = this.#handlers.get(message.listener)
      if (take === undefined) socket.destroy()
      else take(socket)
    })
  }

  onSocket(listener: string, take: (socket: Socket) => void): void {
    this.#handlers.set(listener, take)
  }
}
