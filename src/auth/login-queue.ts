import { addressOf } from '../../core/address-of.ts'
import type { Credentials } from '../../core/ports/access-policy.ts'

export type WaitingClient = Pick<Credentials, 'remote' | 'isAbandoned'>

interface LoginJob {
  readonly client: WaitingClient
  run(): Promise<void>
}

/**
 * Limits concurrent password hashing, or HTTP requests. Client addresses are served round-robin, so an address that floods the node
 * mostly delays itself, unless it fills the queue.
 *
 * Invariants: at most `runningMax` jobs run and at most `waitingMax` wait. Jobs of disconnected clients are skipped.
 */
export class LoginQueue {
  readonly #runningMax: number
  readonly #waitingMax: number
  /** Jobs by address, in round-robin order. */
  readonly #waiting = new Map<string, LoginJob[]>()
  #waitingCount = 0
  #running = 0

  constructor(runningMax: number, waitingMax: number) {
    this.#runningMax = runningMax
    this.#waitingMax = waitingMax
  }

  /** Returns false if the queue is full. */
  add(client: WaitingClient, run: () => Promise<void>): boolean {
    if (this.#waitingCount >= this.#waitingMax) return false
    const address = addressOf(client.remote)
    this.#waiting.getOrInsert(address, []).push({ client, run })
    this.#waitingCount++
    this.#next()
    return true
  }

  #next(): void {
    while (this.#running < this.#runningMax) {
      const job = this.#take()
      if (job === undefined) return
      if (job.client.isAbandoned) continue
      this.#running++
      void job.run().finally(() => {
        this.#running--
        this.#next()
      })
    }
  }

  #take(): LoginJob | undefined {
    for (const [address, jobs] of this.#waiting) {
      const job = jobs.shift()
      this.#waiting.delete(address)
      if (jobs.length > 0) this.#waiting.set(address, jobs)
      this.#waitingCount--
      return job
    }
    return undefined
  }
}
