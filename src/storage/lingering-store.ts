import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { Store, StoreOperation } from '../../core/ports/storage/store.ts'
import { StoreWrapper } from './sequenced-store.ts'
import { LingerPolicy } from './linger-policy.ts'
import { mergeOperation } from './write-coalescer.ts'

const LINGER_MS = 3
export const LAZY_WRITE_MS = 50
/** A write of this size has amortized its fixed cost, and does not wait. */
const OPERATIONS_MAX = 256
const BYTES_MAX = 256 * 1024

/** A write waits at least two coalesced turns, because only the turn after a delivery can read the PUBACK that cancels it. */
export function lingerMsAt(turnMs = 0): number {
  return Math.max(LINGER_MS, 2 * turnMs)
}

interface HeldBatch {
  readonly sequence: number
  readonly sinceMs: number
}

/**
 * Delays small writes briefly, so that they share one disk write and one round trip to the replica (PROTOCOL 16.13). A new row that is
 * deleted lazily in that time, such as a message that its subscriber has acknowledged, is never written. Lazy changes and deferrable
 * batches wait longer, so that their fsync seldom delays a write that a response depends on.
 *
 * Invariant: a batch is committed only when it and all earlier ones are committed in the underlying store or cancelled.
 */
export class LingeringStore extends StoreWrapper implements Store {
  readonly #clock: Clock
  readonly #policy: LingerPolicy | undefined
  /** The next write: the last operation on each key. */
  #pending = new Map<string, StoreOperation>()
  #pendingBytes = 0
  /** The batches in `#pending`, oldest first. The key is the batch, or its operation if it has only one. */
  #held = new Map<object, HeldBatch>()
  /** The sequence of the first deferrable batch in `#pending`, while no batch is held. */
  #firstDeferred: number | undefined
  /** The scopes of the lazy deletes in `#pending`. */
  #lazyScopes = new Set<string>()
  /** Uncommitted writes, oldest first: the sequence in the underlying store, and the last batch that does not depend on the write. */
  readonly #writes: { underlying: number; readonly after: number }[] = []
  /** True for the rest of an event loop turn with a write. Further batches join that write instead of waiting. */
  #isWriting = false
  #lingerTimer: Timer | undefined
  #lazyTimer: Timer | undefined
  #isTurnEndDue = false

  /** Without `lingers`, only lazy changes and deferrable batches wait. That suits a store without replicas, whose writes cost less. */
  constructor(store: Store, clock: Clock, lingers = true) {
    super(store)
    this.#policy = lingers ? new LingerPolicy() : undefined
    this.#clock = clock
    store.onFailed(error => this.markFailed(error))
    store.onCommitted(upTo => {
      while ((this.#writes[0]?.underlying ?? Infinity) <= upTo) this.#writes.shift()
      this.#commit()
    })
  }

  append(batch: readonly StoreOperation[]): number {
    const sequence = this.nextSequence(batch.length)
    const isDeferred = this.#held.size === 0 && batch.every(({ isDeferrable }) => isDeferrable === true)
    const nowMs = this.#isWriting ? 0 : this.#clock.now()
    if (this.#isWriting || !(isDeferred || this.#policy?.mayWait(nowMs) === true) || this.#overflows(batch)) {
      this.#write(sequence - 1, batch)
      return sequence
    }
    for (const operation of batch) mergeOperation(this.#pending, operation)
    if (isDeferred) {
      this.#firstDeferred ??= sequence
      this.#writeSoon()
      return sequence
    }
    // Commits are in order, so the deferred batches must now be written as soon as this one, even if it is cancelled.
    if (this.#firstDeferred !== undefined)
      this.#held.set({}, { sequence: this.#firstDeferred, sinceMs: nowMs })
    this.#firstDeferred = undefined
    const id = batch.length === 1 ? (batch[0] as StoreOperation) : batch
    if (!this.#held.has(id)) this.#held.set(id, { sequence, sinceMs: nowMs })
    this.#clock.coalescing?.onDelayedWrite()
    this.#lingerTimer ??= this.#clock.schedule(
      lingerMsAt(this.#clock.coalescing?.turnMs),
      this.#onLingerTimer,
      'flush',
    )
    return sequence
  }

  /** Counts the batch's bytes as pending. Returns true if the next write is then large enough. */
  #overflows(batch: readonly StoreOperation[]): boolean {
    for (const operation of batch) if (operation.type === 'put') this.#pendingBytes += operation.value.length
    return this.#pending.size + batch.length >= OPERATIONS_MAX || this.#pendingBytes >= BYTES_MAX
  }

  deleteLazily(key: string, scope: string): void {
    this.assertOpen()
    const earlier = this.#pending.get(key)
    mergeOperation(this.#pending, { type: 'del', key })
    if (earlier?.type === 'put' && !this.#pending.has(key)) {
      this.#pendingBytes -= earlier.value.length
      // With an earlier delete of the scope pending, the batch still waits for the write, or a crash could bring back only the older row.
      if (this.#lazyScopes.has(scope) || !this.#held.delete(earlier)) return
      this.#policy?.reward()
      this.#awaitTurnEnd()
    } else {
      this.#lazyScopes.add(scope)
      this.#writeSoon()
    }
  }

  updateLazily(key: string, value: Uint8Array): void {
    this.assertOpen()
    mergeOperation(this.#pending, { type: 'put', key, value })
    this.#writeSoon()
  }

  #writeSoon(): void {
    if (this.#pending.size >= OPERATIONS_MAX) this.#write()
    else this.#lazyTimer ??= this.#clock.schedule(LAZY_WRITE_MS, () => this.#write())
  }

  readonly #onLingerTimer = (): void => {
    this.#lingerTimer = undefined
    // Timers run before the turn's input is read, and that input may cancel the held batches.
    if (this.#held.size > 0) this.#awaitTurnEnd()
    else if (this.#pending.size === 0) this.#reset()
  }

  /** Replaces the collections instead of clearing them; see "Busy maps" in docs/design/DECISIONS.md. */
  #reset(): void {
    this.#pending = new Map()
    this.#held = new Map()
    this.#firstDeferred = undefined
    this.#lazyScopes = new Set()
  }

  #awaitTurnEnd(): void {
    if (this.#isTurnEndDue) return
    this.#isTurnEndDue = true
    this.#clock.defer(this.#onTurnEnd, 'flush')
  }

  readonly #onTurnEnd = (): void => {
    this.#isTurnEndDue = this.#isWriting = false
    const oldest = this.#oldestHeld
    if (oldest === undefined) this.#endPolling()
    else if (this.#lingerTimer === undefined) {
      const nowMs = this.#clock.now()
      const leftMs = Math.floor(oldest.sinceMs + lingerMsAt(this.#clock.coalescing?.turnMs) - nowMs)
      if (leftMs > 0) {
        this.#lingerTimer = this.#clock.schedule(leftMs, this.#onLingerTimer, 'flush')
      } else {
        this.#policy?.waited(oldest.sinceMs, nowMs)
        this.#write()
      }
    }
    this.#commit()
  }

  /** A coalescing clock keeps taking turns while the timer runs. For any other clock, reusing the timer is cheaper than cancelling it. */
  #endPolling(): void {
    if (this.#lingerTimer === undefined || (this.#clock.coalescing?.turnMs ?? 0) === 0) return
    this.#lingerTimer.cancel()
    this.#onLingerTimer()
  }

  get #oldestHeld(): HeldBatch | undefined {
    return this.#held.size === 0 ? undefined : this.#held.values().next().value
  }

  get #firstPending(): number | undefined {
    return this.#firstDeferred ?? this.#oldestHeld?.sequence
  }

  /** Passes on the pending operations, which cover the batches up to `upTo`, and then `next`. */
  #write(upTo = this.appended, next?: readonly StoreOperation[]): void {
    if (this.hasFailed) return
    const after = (this.#firstPending ?? upTo + 1) - 1
    if (this.#pending.size > 0 || this.#held.size > 0) {
      if (this.#pending.size > 0) this.#pass([...this.#pending.values()], after)
      this.#reset()
      this.#lazyTimer?.cancel()
      this.#lazyTimer = undefined
      this.#awaitTurnEnd()
    }
    this.#pendingBytes = 0
    if (next !== undefined) this.#pass(next, upTo)
  }

  #pass(batch: readonly StoreOperation[], after: number): void {
    const underlying = this.store.append(batch)
    const current = this.#isWriting ? this.#writes.at(-1) : undefined
    if (current === undefined) this.#writes.push({ underlying, after })
    else current.underlying = underlying
    this.#isWriting = true
    this.#awaitTurnEnd()
  }

  #commit(): void {
    const upTo = this.#writes[0]?.after ?? (this.#firstPending ?? this.appended + 1) - 1
    if (upTo > this.committed && !this.hasFailed) this.markCommitted(upTo)
  }

  override async flush(): Promise<void> {
    this.#write()
    await Promise.all([this.store.flush(), super.flush()])
  }

  close(): Promise<void> {
    this.markClosed()
    this.#write()
    return this.store.close()
  }
}
