/**
 * Queue of connections for one worker. Invariant: every socket is handed to the worker, waiting here, or closed; none
 * is leaked.
 */
import { OVERLOAD_WAIT_MS } from '../../core/ports/admission.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import { stopReading } from '../system/socket-internals.ts'
import type { AcceptedConnection } from './acceptor.ts'
import type { WorkerChannel } from './worker-channel.ts'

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
  #worker: WorkerChannel | undefined
  readonly #waiting: Waiting[] = []
  /** Connections with `hasPublished`, or whose client has connected again. They are sent first, and never newest first. */
  readonly #urgent: Waiting[] = []
  readonly #latestById = new Map<string, Waiting>()
  /** The batch that the worker has yet to take. One is sent at a time, so those that arrive meanwhile form the next. */
  #inTransit: readonly AcceptedConnection[] = []

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get isOpen(): boolean {
    return this.#worker !== undefined
  }

  /** Called when the worker is listening. Sends it the waiting connections. */
  open(worker: WorkerChannel): void {
    this.#worker = worker
    worker.onTaken(wantedCount => {
      if (worker !== this.#worker) return
      this.#closeInTransit()
      this.#sendWaiting(wantedCount)
    })
    this.#sendWaiting(1)
  }

  /** Called when the worker has exited. Closes the connections in transit and their backlog, so that their clients retry at once. */
  close(): void {
    if (!this.isOpen) return
    for (const waiting of [...this.#waiting.splice(0), ...this.#urgent.splice(0)]) {
      this.#forget(waiting)
      waiting.arrival.socket.destroy()
    }
    this.#worker = undefined
    this.#closeInTransit()
  }

  push(arrival: AcceptedConnection): void {
    if (this.#isWorkerReady) this.#send([arrival], 0)
    else this.#wait(arrival)
  }

  get #isWorkerReady(): boolean {
    return this.#worker?.isConnected === true && this.#inTransit.length === 0
  }

  #sendWaiting(countMax: number): void {
    if (!this.#isWorkerReady) return
    const nowMs = this.#clock.now()
    const backlogMs = nowMs - (this.#waiting[0]?.sinceMs ?? nowMs)
    const batch: AcceptedConnection[] = []
    while (batch.length < countMax) {
      const next =
        this.#urgent.shift() ?? (backlogMs < OVERLOAD_WAIT_MS ? this.#waiting.shift() : this.#waiting.pop())
      if (next === undefined) break
      this.#forget(next)
      const { socket } = next.arrival
      // After a short wait, a client that has half-closed may still expect a response.
      if (socket.readableEnded && nowMs - next.sinceMs >= OVERLOAD_WAIT_MS) socket.destroy()
      if (!socket.destroyed) batch.push(next.arrival)
    }
    if (batch.length > 0) this.#send(batch, backlogMs)
  }

  #send(batch: readonly AcceptedConnection[], backlogMs: number): void {
    for (const { socket } of batch) stopReading(socket)
    this.#inTransit = batch
    this.#worker?.send(batch, backlogMs)
  }

  #closeInTransit(): void {
    for (const { socket } of this.#inTransit) socket.destroy()
    this.#inTransit = []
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
