/**
 * Clients on their way to one worker. Invariant: a socket is either given to the worker, or waits here, or is closed; none stays open
 * that nobody serves.
 */
import type { ChildProcess } from 'node:child_process'
import type { Clock, Timer } from '../core/ports/clock.ts'
import type { Arrival } from './door.ts'
import type { HandedClient } from './node-protocol.ts'
import { handleOf, type SocketHandle } from '../listeners/socket-handle.ts'

/** Clients that wait for a worker to be back: their sessions are on its disk. More are closed, and try again. */
const WAITING_MAX = 10_000
const WAITING_MS_MAX = 15_000

export class WorkerLine {
  readonly #clock: Clock
  #worker: ChildProcess | undefined
  readonly #waiting: { readonly arrival: Arrival; readonly deadline: Timer }[] = []
  /** Sent, and perhaps not received. Node leaves them open when the worker dies. */
  #underWay: SocketHandle[] = []

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get isOpen(): boolean {
    return this.#worker !== undefined
  }

  /** The worker takes clients. */
  open(worker: ChildProcess): void {
    this.#worker = worker
    for (const { arrival, deadline } of this.#waiting.splice(0)) {
      deadline.cancel()
      this.push(arrival)
    }
  }

  /** The worker is gone. */
  close(): void {
    this.#worker = undefined
    for (const handle of this.#underWay) handle.close()
    this.#underWay = []
  }

  push(arrival: Arrival): void {
    const worker = this.#worker
    if (worker === undefined || !worker.connected) {
      this.#wait(arrival)
      return
    }
    const { socket, listener, read } = arrival
    const handle = handleOf(socket)
    if (handle === undefined) return
    this.#underWay.push(handle)
    const message: HandedClient = { listener, read }
    worker.send(message, socket, {}, () => {
      // Node writes one when the worker has confirmed the one before.
      this.#underWay.splice(0, Math.max(0, this.#underWay.indexOf(handle)))
    })
  }

  #wait(arrival: Arrival): void {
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
