/**
 * Stores copies of due wills under client ids that no session can have. If this incarnation dies, the leader publishes them like the wills
 * of ended sessions (`LeaderLeftovers`).
 */
import { Backoff } from '../../core/backoff.ts'
import type { CoordinationOperation } from '../../core/ports/coordination-store.ts'
import type { WillRecord } from '../../core/ports/storage/session-journal.ts'
import type { ContestContext } from './claim-contest.ts'
import type { UnconfirmedWills } from './unconfirmed-wills.ts'
import type { WillBudget } from './will-budget.ts'

type DetachedContext = Pick<ContestContext, 'batcher' | 'clock' | 'random' | 'keys' | 'nodeId' | 'self'>

const WRITE_TIMEOUT_MS = 3000

export class DetachedWills {
  readonly #context: DetachedContext
  readonly #budget: WillBudget
  readonly #unconfirmed: UnconfirmedWills
  /** The values of the keys that may be in the store. */
  readonly #values = new Map<string, Uint8Array>()
  #isClosed = false

  constructor(context: DetachedContext, budget: WillBudget, unconfirmed: UnconfirmedWills) {
    this.#context = context
    this.#budget = budget
    this.#unconfirmed = unconfirmed
  }

  /** Stores the will until `confirmed` resolves. Resolves to false if the write fails; it may then be retried. Never rejects. */
  async store(will: WillRecord, dueAtMs: number, confirmed: Promise<unknown>): Promise<boolean> {
    const { keys, nodeId } = this.#context
    const { id, publisher } = will.publication
    if (id === undefined) return true
    const key = keys.will(nodeId, this.#context.self().incarnation, `\0will/${id.incarnation}/${id.number}`)
    const value = this.#values.get(key) ?? this.#budget.take(publisher, { ...will, delaySeconds: 0 }, dueAtMs)
    if (value === undefined) return true
    if (!this.#values.has(key)) {
      this.#values.set(key, value)
      const deleted = confirmed.then(() => this.#delete(key))
      this.#unconfirmed.addCopy(deleted.then(() => this.#budget.refund(publisher, value.length)))
    }
    return this.#write({ type: 'put', key, value })
  }

  close(): void {
    this.#isClosed = true
  }

  async #delete(key: string): Promise<void> {
    const backoff = new Backoff(this.#context.clock, this.#context.random, 200, 5000)
    while (!(await this.#write({ type: 'delete', key })) && !this.#isClosed) await backoff.pause()
    this.#values.delete(key)
  }

  async #write(operation: CoordinationOperation & { readonly key: string }): Promise<boolean> {
    const { batcher, clock } = this.#context
    const write = () => (this.#isClosed ? undefined : { compare: [], success: [operation], failure: [] })
    return (await batcher.submit(operation.key, write, clock.now() + WRITE_TIMEOUT_MS)).outcome === 'done'
  }
}
