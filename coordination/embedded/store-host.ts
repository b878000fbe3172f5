import { createServer, type Socket } from 'node:net'
import { errorMessage, GrapevineError } from '../../core/errors.ts'
import type { CoordinationStore, CoordinationWatch } from '../../core/ports/coordination-store.ts'
import { StoreRefusal } from '../store/store-refusal.ts'
import { MessageChannel } from './message-channel.ts'
import type { StoreAnswer, StoreCall, StoreRequest, StoreFault } from './store-messages.ts'

/** Serves a coordination store to other processes on this machine. */
export interface StoreHost {
  /** Stops serving; the store stays open. */
  close(): Promise<void>
}

/** Serves `store` on a Unix socket. The socket grants full access, so its directory must be private to this user. */
export async function hostStore(store: CoordinationStore, path: string): Promise<StoreHost> {
  const sockets = new Set<Socket>()
  const server = createServer(socket => {
    sockets.add(socket)
    socket.once('close', () => sockets.delete(socket))
    serve(store, socket)
  })
  await new Promise<void>((resolve, reject) => {
    server.once('error', reject)
    server.listen(path, resolve)
  })
  return {
    close: () =>
      new Promise(resolve => {
        server.close(() => resolve())
        for (const socket of sockets) socket.destroy()
      }),
  }
}

function serve(store: CoordinationStore, socket: Socket): void {
  const watches = new Map<number, CoordinationWatch>()
  const channel = new MessageChannel<StoreAnswer, StoreRequest>(
    socket,
    request => {
      const { id } = request
      if (request.call === 'watch') {
        const watch = store.watch(request.prefix, {
          onEvents: (events, revision) => channel.send({ id, events, revision }),
          onReset: (reset, revision) => channel.send({ id, reset, revision }),
        })
        watches.set(id, watch)
      } else if (request.call === 'unwatch') {
        watches.get(id)?.close()
        watches.delete(id)
      } else {
        const { call, parameters } = request
        const calls = store as unknown as Record<
          StoreCall,
          (...given: readonly unknown[]) => Promise<unknown>
        >
        calls[call](...parameters).then(
          value => channel.send({ id, value }),
          (error: unknown) => channel.send({ id, fault: faultOf(error) }),
        )
      }
    },
    () => {
      for (const watch of watches.values()) watch.close()
    },
  )
}

function faultOf(error: unknown): StoreFault {
  const code = error instanceof GrapevineError ? error.code : undefined
  return { code, message: errorMessage(error), isRefusal: error instanceof StoreRefusal }
}
