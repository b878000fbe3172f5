/** The primary's end of the handover of connections to one worker process. `ParentSockets` is the other end. */
import type { ChildProcess } from 'node:child_process'
import type { Socket } from 'node:net'
import { loadDescriptorPassing } from '../system/descriptor-passing.ts'
import { handleOf } from '../system/socket-internals.ts'
import type { AcceptedConnection } from './acceptor.ts'
import {
  DESCRIPTOR_CHANNEL,
  type FromNodeProcess,
  type HandedBatch,
  type HandedClient,
} from './node-protocol.ts'

export interface WorkerChannel {
  readonly isConnected: boolean
  /** Gives the worker its own descriptors of these connections, which must not be reading. They stay open in this process. */
  send(arrivals: readonly AcceptedConnection[], backlogMs: number): void
  /** Calls the listener after each `send`, once the worker has the connections, with the number that it wants next. */
  onTaken(listener: (wantedCount: number) => void): void
}

/** Send errors are ignored, because the worker's exit follows. */
export function channelTo(worker: ChildProcess): WorkerChannel {
  const passing = loadDescriptorPassing()
  const passDescriptors = (arrivals: readonly AcceptedConnection[]): boolean => {
    const channel = handleOf(worker.stdio[DESCRIPTOR_CHANNEL] as Socket)
    if (passing === undefined || channel === undefined) return false
    return passing.send(
      channel.fd,
      arrivals.map(({ socket }) => handleOf(socket)!.fd),
    )
  }
  return {
    get isConnected() {
      return worker.connected
    },
    send(arrivals, backlogMs) {
      const arePassed = passDescriptors(arrivals)
      if (!arePassed)
        for (const arrival of arrivals)
          worker.send(clientOf(arrival), arrival.socket, { keepOpen: true }, () => undefined)
      const batch: HandedBatch = { clients: arePassed ? arrivals.map(clientOf) : [], backlogMs }
      worker.send(batch, () => undefined)
    },
    onTaken(listener) {
      worker.on('message', (message: FromNodeProcess) => {
        if (message.type === 'clients-taken') listener(message.wantedCount)
      })
    },
  }
}

function clientOf({ listener, read, affinity }: AcceptedConnection): HandedClient {
  return { listener, read, ticketIssuer: affinity.ticketIssuer }
}
