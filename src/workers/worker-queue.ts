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
  /** True until Node has written the latest handle. Node's own queue has no deadline, and is copied whole for each handle that it sends. */
  #isSending = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get isOpen(): boolean {
    return this.#worker !== undefined
  }

  /** Called when the worker is listening. Sends it the waiting connections. */
  open(worker: ChildProcess): void {
    this.#worker = worker
    this.#sendWaiting()
  }

  /** Called when the worker has exited. Closes the connections in transit. */
  close(): void {
    this.#worker = undefined
    this.#isSending = false
    for (const handle of this.#inTransit) handle.close()
    this.#inTransit = []
  }

  push(arrival: AcceptedConnection): void {
    if (this.#worker?.connected === true && !this.#isSending) this.#send(this.#worker, arrival)
    else this.#wait(arrival)
  }

  #sendWaiting(): void {
    while (this.#worker?.connected === true && !this.#isSending) {
      const next = this.#waiting.shift()
      if (next === undefined) return
      next.deadline.cancel()
      this.#send(this.#worker, next.arrival)
    }
  }

  #send(worker: ChildProcess, { socket, listener, read, affinity }: AcceptedConnection): void {
    if (socket.destroyed) return
    // Without access to the handle, the socket must stay open here so that it can be closed if the worker dies.
    const keepOpen = !socketInternals.areAvailable
    const handle = handleOf(socket) ?? { close: () => socket.destroy() }
    this.#inTransit.push(handle)
    this.#isSending = true
    const hasMore = this.#waiting.length > 0
    const message: HandedClient = { listener, read, ticketIssuer: affinity.ticketIssuer, hasMore }
    worker.send(message, socket, { keepOpen }, () => {
      if (keepOpen) socket.destroy()
      // Node has closed the earlier handles: it sends one only after the previous one was acknowledged or could not be delivered.
      this.#inTransit.splice(0, Math.max(0, this.#inTransit.indexOf(handle)))
      if (worker !== this.#worker) return
      this.#isSending = false
      this.#sendWaiting()
    })
  }

  #wait(arrival: AcceptedConnection): void {
    if (!this.isOpen && this.#waiting.length >= WAITING_MAX) {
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
