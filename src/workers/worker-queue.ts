/**
 * Queue of connections for one worker. Invariant: every socket is handed to the worker, waiting here, or closed; none
 * is leaked.
 */
import type { ChildProcess } from 'node:child_process'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import { handleOf, type SocketHandle, socketInternals } from '../system/socket-internals.ts'
import type { AcceptedConnection } from './acceptor.ts'
import type { HandedClient } from './node-protocol.ts'

/** Maximum number of connections queued for a worker that is not listening. Further ones are closed. */
const WAITING_MAX = 10_000
/** A queued connection is closed after waiting this long. */
const WAITING_MS_MAX = 15_000

export class WorkerQueue {
  readonly #clock: Clock
  #worker: ChildProcess | undefined
  readonly #waiting: { readonly arrival: AcceptedConnection; readonly deadline: Timer }[] = []
  /** Handles sent but possibly not yet received. Node leaves them open if the worker dies. */
  #inTransit: Pick<SocketHandle, 'close'>[] = []

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get isOpen(): boolean {
    return this.#worker !== undefined
  }

  /** Called when the worker is listening. Sends it the waiting connections. */
  open(worker: ChildProcess): void {
    this.#worker = worker
    for (const { arrival, deadline } of this.#waiting.splice(0)) {
      deadline.cancel()
      this.push(arrival)
    }
  }

  /** Called when the worker has exited. Closes the connections in transit. */
  close(): void {
    this.#worker = undefined
    for (const handle of this.#inTransit) handle.close()
    this.#inTransit = []
  }

  push(arrival: AcceptedConnection): void {
    const worker = this.#worker
    if (worker === undefined || !worker.connected) {
      this.#wait(arrival)
      return
    }
    const { socket, listener, read, affinity } = arrival
    if (socket.destroyed) return
    // Without access to the handle, the socket must stay open here so that it can be closed if the worker dies.
    const keepOpen = !socketInternals.areAvailable
    const handle = handleOf(socket) ?? { close: () => socket.destroy() }
    this.#inTransit.push(handle)
    const message: HandedClient = { listener, read, ticketIssuer: affinity.ticketIssuer }
    worker.send(message, socket, { keepOpen }, () => {
      if (keepOpen) socket.destroy()
      // Node has closed the earlier handles: it sends one only after the previous one was acknowledged or could not be delivered.
      this.#inTransit.splice(0, Math.max(0, this.#inTransit.indexOf(handle)))
    })
  }

  #wait(arrival: AcceptedConnection): void {
    if (this.#waiting.length >= WAITING_MAX) {
      arrival.socket.destroy()
      return
    }
    const waiting = {
      arrival,
      deadline: this.#clock.schedule(WAITING_MS_MAX, () => {
        this.#waiting.splice(this.#waiting.indexOf(waiting), 1)
        arrival.socket.destroy()
      }),
    }
    this.#waiting.push(waiting)
  }
}
