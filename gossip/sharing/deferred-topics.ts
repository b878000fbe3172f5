/**
 * Shows a worker's relay which filters its deferred retained messages may match. The relay must not acknowledge such a filter for the
 * worker, which first has to send the messages (PROTOCOL 10.7).
 *
 * Messages are marked with an epoch number, so that one write expires all marks of an epoch. Invariant: until its members have stored a
 * deferred message, every control block has an unexpired mark for each hash that matches it, or an unexpired `unhashedEpoch`.
 */
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { SharedFilters } from '../../core/ports/shared-filters.ts'
import type { ControlBlock } from './control-block.ts'

const EXPIRY_CHECK_MS = 500

export class DeferredTopics {
  /** Returns a function that tells whether the members have stored all messages that are deferred now. */
  checkpoint: () => () => boolean = () => () => true
  readonly #clock: Clock
  readonly #filters: Pick<SharedFilters, 'hashesOf'>
  readonly #blocks = new Set<ControlBlock>()
  #epoch = 1
  #isEpochUsed = false
  /** Set while the marks of the previous epoch have not expired. */
  #isPreviousStored: (() => boolean) | undefined
  #timer: Timer | undefined

  constructor(clock: Clock, filters: Pick<SharedFilters, 'hashesOf'>) {
    this.#clock = clock
    this.#filters = filters
  }

  /** Call before the first loan from the block. */
  addBlock(block: ControlBlock): void {
    this.#blocks.add(block)
    block.set('oldestEpoch', this.#epoch)
    this.markAll()
  }

  deleteBlock(block: ControlBlock): void {
    this.#blocks.delete(block)
  }

  /** Call before a retained message is matched against the remote index. */
  mark(topic: string): void {
    if (this.#blocks.size === 0) return
    for (const hash of this.#filters.hashesOf(topic))
      for (const block of this.#blocks) block.markTopic(hash, this.#epoch)
    this.#noteUse()
  }

  /** Call when a member announces a wildcard summary, because earlier topics were not hashed for it. */
  markAll(): void {
    if (this.#blocks.size === 0) return
    for (const block of this.#blocks) block.set('unhashedEpoch', this.#epoch)
    this.#noteUse()
  }

  stop(): void {
    this.#timer?.cancel()
    this.#blocks.clear()
  }

  #noteUse(): void {
    this.#isEpochUsed = true
    this.#timer ??= this.#clock.schedule(EXPIRY_CHECK_MS, () => this.#expire())
  }

  #expire(): void {
    if (this.#isPreviousStored === undefined) {
      this.#isPreviousStored = this.checkpoint()
      this.#epoch++
      this.#isEpochUsed = false
    }
    if (this.#isPreviousStored()) {
      this.#isPreviousStored = undefined
      for (const block of this.#blocks) block.set('oldestEpoch', this.#epoch)
    }
    const hasMarks = this.#isEpochUsed || this.#isPreviousStored !== undefined
    this.#timer = hasMarks ? this.#clock.schedule(EXPIRY_CHECK_MS, () => this.#expire()) : undefined
  }
}
