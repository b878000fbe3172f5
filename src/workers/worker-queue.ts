/**
 * Queue of connections for one worker. Invariant: every socket is handed to the worker, waiting here, or closed; none
 * is leaked.
 */
import type { ChildProcess } from 'node:child_process'
import { OVERLOAD_WAIT_MS } from '../../core/ports/admission.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import { handleOf, type SocketHandle, socketInternals, stopReading } from '../system/socket-internals.ts'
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
  /** Connections with `hasPublished`, or whose client has connected again. They are sent first, and never newest first. */
  readonly #urgent: Waiting[] = []
  readonly #latestById = new Map<string, Waiting>()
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
    for (const waiting of [...this.#waiting.splice(0), ...this.#urgent.splice(0)]) {
      this.#forget(waiting)
      waiting.arrival.socket.destroy()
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
        this.#urgent.shift() ?? (backlogMs < OVERLOAD_WAIT_MS ? this.#waiting.shift() : this.#waiting.pop())
      if (next === undefined) return
      this.#forget(next)
      // After a short wait, a client that has half-closed may still expect a response.
      const hasLeft = next.arrival.socket.readableEnded && nowMs - next.sinceMs >= OVERLOAD_WAIT_MS
      if (hasLeft) next.arrival.socket.destroy()
      else this.#send(this.#worker, next.arrival, backlogMs)
    }
  }

  #send(
    worker: ChildProcess,
    { socket, listener, read, affinity }: AcceptedConnection,
    backlogMs: number,
  ): void {
    if (socket.destroyed) return
    stopReading(socket)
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
    if (!this.isOpen && this.#waiting.length + this.#urgent.length >= WAITING_MAX) {
      arrival.socket.destroy()
      return
    }
    const waiting: Waiting = {
      arrival,
      sinceMs: this.#clock.now(),
      deadline: this.#clock.schedule(WAITING_MS_MAX, () => this.#expire(waiting)),
    }
    const { clientId, hasPublished } = arrival.affinity
    if (clientId !== undefined) {
      const earlier = this.#latestById.get(clientId)
      // If the earlier connection were sent second, it would take over the newer one.
      if (earlier !== undefined) this.#prioritize(earlier)
      this.#latestById.set(clientId, waiting)
    }
    arrival.onPublished = () => this.#prioritize(waiting)
    if (hasPublished === true) this.#urgent.push(waiting)
    else this.#waiting.push(waiting)
  }

  #prioritize(waiting: Waiting): void {
    if (remove(this.#waiting, waiting)) this.#urgent.push(waiting)
  }

  #expire(waiting: Waiting): void {
    const { affinity, socket } = waiting.arrival
    // A client that has published may not retry, so it waits for as long as the worker runs.
    if (affinity.hasPublished === true && this.isOpen && this.#urgent.length <= WAITING_MAX) return
    if (!remove(this.#waiting, waiting)) remove(this.#urgent, waiting)
    this.#forget(waiting)
    socket.destroy()
  }

  #forget(waiting: Waiting): void {
    const { clientId = '' } = waiting.arrival.affinity
    waiting.deadline.cancel()
    if (this.#latestById.get(clientId) === waiting) this.#latestById.delete(clientId)
  }
}

/** Returns false if `waiting` is not in the queue. */
function remove(queue: Waiting[], waiting: Waiting): boolean {
  const index = queue.indexOf(waiting)
  if (index >= 0) queue.splice(index, 1)
  return index >= 0
}
