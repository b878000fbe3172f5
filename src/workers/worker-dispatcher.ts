import type { ChildProcess } from 'node:child_process'
import type { Clock } from '../../core/ports/clock.ts'
import type { AcceptedConnection } from './acceptor.ts'
import { AddressBalancer } from './address-balancer.ts'
import type { Affinity } from './affinity.ts'
import { preferredWorker } from '../../core/preferred-worker.ts'
import { channelTo } from './worker-channel.ts'
import { WorkerQueue } from './worker-queue.ts'

/** Dispatches each connection to the worker that probably has its session, or round-robin if it has no affinity. */
export class WorkerDispatcher {
  readonly #queues: readonly WorkerQueue[]
  readonly #balancer: AddressBalancer
  readonly #first: number
  #next = 0

  /** Workers before `first` get no connections. */
  constructor(count: number, clock: Clock, first = 0) {
    this.#first = first
    this.#queues = Array.from({ length: count }, () => new WorkerQueue(clock))
    this.#balancer = new AddressBalancer(count, clock, index => this.#queues[index]?.isOpen === true, first)
  }

  open(index: number, worker: ChildProcess): void {
    this.#queues[index]?.open(channelTo(worker))
  }

  close(index: number): void {
    this.#queues[index]?.close()
  }

  push(arrival: AcceptedConnection): void {
    this.#queues[this.#choose(arrival.affinity)]?.push(arrival)
  }

  #choose({ clientId, address, ticketIssuer }: Affinity): number {
    if (clientId !== undefined) return preferredWorker(clientId, this.#queues.length, this.#first)
    return address === undefined ? this.#anyOpen() : this.#balancer.choose(address, ticketIssuer)
  }

  #anyOpen(): number {
    const count = this.#queues.length - this.#first
    this.#next = (this.#next + 1) % count
    for (let step = 0; step < count; step++) {
      const index = this.#first + ((this.#next + step) % count)
      if (this.#queues[index]?.isOpen === true) return index
    }
    return this.#first + this.#next
  }
}
