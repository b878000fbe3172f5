/**
 * One leadership term: the only path by which the leader's duties write keys. Compaction bypasses it and is not fenced.
 *
 * Invariant: every write is fenced by the revision of the leader key, so an in-flight write is never applied once that key is
 * deleted or replaced. After the term ends, `write`, `read` and `pause` throw TermOver, which stops the duty.
 */
import type {
  CoordinationCompare,
  CoordinationOperation,
  CoordinationTransaction,
  CoordinationTransactionResult,
} from '../../core/ports/coordination-store.ts'
import { Backoff, pause } from '../../core/backoff.ts'
import { errorMessage } from '../../core/errors.ts'
import { isAtRevision, isTransient, resultOf } from '../store/store-calls.ts'
import type { CoordinationContext } from '../coordination-context.ts'

type TermContext = Pick<CoordinationContext, 'store' | 'clock' | 'random' | 'keys'>

/** Sessions per `writeEach`: two writes for each stay below the operation limit, and their wills below 256 KiB. */
export const PAGE_SIZE = 60

/** Thrown by `LeaderTerm`'s methods once the term has ended. */
class TermOver extends Error {}

export class LeaderTerm {
  readonly number: number
  readonly #context: TermContext
  #isOver = false

  constructor(context: TermContext, number: number) {
    this.#context = context
    this.number = number
  }

  get isOver(): boolean {
    return this.#isOver
  }

  end(): void {
    this.#isOver = true
  }

  /** Repeats `step` until the term ends, with backoff while the store is unavailable. Rejects only on a broken invariant. */
  async repeat(step: () => Promise<void>, onDelayed: (reason: string) => void): Promise<void> {
    const backoff = new Backoff(this.#context.clock, this.#context.random, 200, 3000)
    while (!this.#isOver) {
      try {
        await step()
        backoff.reset()
      } catch (error) {
        if (error instanceof TermOver || this.#isOver) return
        if (!isTransient(error)) throw error
        onDelayed(errorMessage(error))
        await backoff.pause()
      }
    }
  }

  /**
   * Runs a fenced transaction. Returns undefined, with nothing written, if a comparison fails. Throws TermOver, or
   * COORDINATION_UNAVAILABLE if the outcome may be unknown: read back before retrying.
   */
  async write(
    compare: readonly CoordinationCompare[],
    success: readonly CoordinationOperation[],
  ): Promise<CoordinationTransactionResult | undefined> {
    const { store, keys } = this.#context
    this.#check()
    const result = resultOf(
      await store.transact({
        compare: [isAtRevision(keys.leader, this.number), ...compare],
        success,
        failure: [{ type: 'get', key: keys.leader }],
      }),
    )
    if (result.succeeded) {
      this.#check()
      return result
    }
    const [found] = result.results
    if (found?.type === 'get' && found.entry?.modRevision !== this.number) this.#isOver = true
    this.#check()
    return undefined
  }

  /** Like `write`, for independent writes with their own comparisons. Returns those that were applied, and their revision. */
  async writeEach<Write extends Omit<CoordinationTransaction, 'failure'>>(
    writes: readonly Write[],
  ): Promise<{ readonly applied: readonly Write[]; readonly revision: number }> {
    const nested = writes.map(({ compare, success }): CoordinationOperation => ({
      type: 'transaction',
      transaction: { compare, success, failure: [] },
    }))
    const result = writes.length === 0 ? undefined : await this.write([], nested)
    const applied = writes.filter((_, index) => {
      const answer = result?.results[index]
      return answer?.type === 'transaction' && answer.result.succeeded
    })
    return { applied, revision: result?.revision ?? 0 }
  }

  /** Awaits a read, and throws TermOver if the term has ended by then. */
  async read<T>(answer: Promise<T>): Promise<T> {
    const value = await answer
    this.#check()
    return value
  }

  /** Waits for the given time. Throws TermOver if the term ends meanwhile. */
  async pause(ms: number): Promise<void> {
    this.#check()
    await pause(this.#context.clock, ms)
    this.#check()
  }

  #check(): void {
    if (this.#isOver) throw new TermOver('the leadership term has ended')
  }
}
