/**
 * Queue of connections for one worker. Invariant: every socket is handed to the worker, waiting here, or closed; none
 * is leaked.
 */
import type { ChildProcess } from 'node:child_process'
import { OVERLOAD_WAIT_MS } from '../../core/ports/admission.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import { handleOf, type SocketHandle, socketInternals } from '../system/socket-internals.ts'
import type { AcceptedConnection } from './acceptor.ts'
import type { HandedClient } from './node-protocol.ts'

/** Maximum number of connections queued for a worker that is not listening. Further ones are closed. */
const WAITING_MAX = 10_000
/** A queued connection is closed after waiting this long. */
const WAITING_MS_MAX = 15_000

interface Waiting {
  readonly arrival: AcceptedConnection
  readonly sinceMs: number
  readonly deadline: Timer
}

export class WorkerQueue {
  readonly #clock: Clock
  #worker: ChildProcess | undefined
  readonly #waiting: Waiting[] = []
  /** Connections with `hasPublished`. They are sent first, and always in order of arrival. */
  readonly #publishers: Waiting[] = []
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

  /** Called when the worker has exited. Closes the connections in transit and their backlog, so that their clients retry at once. */
  close(): void {
    if (!this.isOpen) return
    for (const { arrival, deadline } of [...this.#waiting.splice(0), ...this.#publishers.splice(0)]) {
      deadline.cancel()
      arrival.socket.destroy()
    }
    this.#worker = undefined
    this.#isSending = false
    for (const handle of this.#inTransit) handle.close()
    this.#inTransit = []
  }

  push(arrival: AcceptedConnection): void {
    if (this.#worker?.connected === true && !this.#isSending) this.#send(this.#worker, arrival, 0)
    else this.#wait(arrival)
  }

  #sendWaiting(): void {
    while (this.#worker?.connected === true && !this.#isSending) {
      const nowMs = this.#clock.now()
      const backlogMs = nowMs - (this.#waiting[0]?.sinceMs ?? nowMs)
      const next =
        this.#publishers.shift() ??
        (backlogMs < OVERLOAD_WAIT_MS ? this.#waiting.shift() : this.#waiting.pop())
      if (next === undefined) return
      next.deadline.cancel()
      this.#send(this.#worker, next.arrival, backlogMs)
    }
  }

  #send(
    worker: ChildProcess,
    { socket, listener, read, affinity }: AcceptedConnection,
    backlogMs: number,
  ): void {
    if (socket.destroyed) return
    // Without access to the handle, the socket must stay open here so that it can be closed if the worker dies.
    const keepOpen = !socketInternals.areAvailable
    const handle = handleOf(socket) ?? { close: () => socket.destroy() }
    this.#inTransit.push(handle)
    this.#isSending = true
    const message: HandedClient = { listener, read, ticketIssuer: affinity.ticketIssuer, backlogMs }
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
    if (!this.isOpen && this.#waiting.length + this.#publishers.length >= WAITING_MAX) {
      arrival.socket.destroy()
      return
    }
    const queue = arrival.affinity.hasPublished === true ? this.#publishers : this.#waiting
    const waiting = {
      arrival,
      sinceMs: this.#clock.now(),
      deadline: this.#clock.schedule(WAITING_MS_MAX, () => {
        queue.splice(queue.indexOf(waiting), 1)
        arrival.socket.destroy()
      }),
    }
    queue.push(waiting)
  }
}
