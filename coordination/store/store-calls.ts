import { GrapevineError } from '../../core/errors.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type {
  CoordinationCompare,
  CoordinationEntry,
  CoordinationEvent,
  CoordinationOperationResult,
  CoordinationOutcome,
  CoordinationStore,
  CoordinationTransaction,
  CoordinationTransactionResult,
  CoordinationWatch,
} from '../../core/ports/coordination-store.ts'
import type { Random } from '../../core/ports/random.ts'
import { Backoff } from '../../core/backoff.ts'
import { StoreRefusal } from './store-refusal.ts'

/** True if the error means that the coordination store is unavailable, so the operation should be retried later. */
export function isTransient(error: unknown): boolean {
  return error instanceof GrapevineError && error.code === 'COORDINATION_UNAVAILABLE'
}

export function storeClosed(): GrapevineError {
  return new GrapevineError('COORDINATION_CLOSED', 'the coordination store was closed; this node is stopping')
}

/** Retries a call that fails with COORDINATION_UNAVAILABLE for up to `withinMs`, then rethrows the last error. */
export async function withRetries<T>(
  { clock, random }: { clock: Clock; random: Random },
  withinMs: number,
  call: () => Promise<T>,
): Promise<T> {
  const endMs = clock.now() + withinMs
  const backoff = new Backoff(clock, random, 100, 1000)
  for (;;) {
    try {
      return await call()
    } catch (error) {
      if (!isTransient(error) || clock.now() >= endMs) throw error
      await backoff.pause()
    }
  }
}

/** Returns the result of a `done` outcome, else throws COORDINATION_UNAVAILABLE. Use only where a retry is safe. */
export function resultOf(outcome: CoordinationOutcome): CoordinationTransactionResult {
  if (outcome.outcome === 'done') return outcome.result
  const message = `a coordination store request failed: ${outcome.reason}`
  throw outcome.isStanding === true
    ? new StoreRefusal(message, true)
    : new GrapevineError('COORDINATION_UNAVAILABLE', message)
}

/** Returns a transaction that reads the keys at one revision. Its results are in the order of `keys`. */
export function readOnly(keys: readonly string[]): CoordinationTransaction {
  return { compare: [], success: keys.map(key => ({ type: 'get', key })), failure: [] }
}

/** Returns the entry that a `get` found; undefined if the key is absent or the result is not that of a `get`. */
export function entryOf(result: CoordinationOperationResult | undefined): CoordinationEntry | undefined {
  return result?.type === 'get' ? result.entry : undefined
}

export function keyOf(event: CoordinationEvent): string {
  return event.type === 'put' ? event.entry.key : event.key
}

/** Calls `onEntry` for each entry under `prefix` when it is written, and again after each reset of the watch. Ignores deletions. */
export function watchEntries(
  store: Pick<CoordinationStore, 'watch'>,
  prefix: string,
  onEntry: (entry: CoordinationEntry) => void,
): CoordinationWatch {
  return store.watch(prefix, {
    onReset: entries => entries.forEach(entry => onEntry(entry)),
    onEvents: events => {
      for (const event of events) if (event.type === 'put') onEntry(event.entry)
    },
  })
}

export function isAbsent(key: string): CoordinationCompare {
  return { key, target: 'createRevision', is: 'equal', revision: 0 }
}

export function isPresent(key: string): CoordinationCompare {
  return { key, target: 'createRevision', is: 'greater', revision: 0 }
}

/** Returns a comparison that holds if `key` has this mod revision; 0 means that the key is absent. */
export function isAtRevision(key: string, modRevision: number): CoordinationCompare {
  return { key, target: 'modRevision', is: 'equal', revision: modRevision }
}

/** 64 random bits: enough to tell writes of a key apart, and short, since every session record stores one. */
export function newNonce(random: Random): string {
  // Copying is cheaper than a view, which would move the bytes off V8's heap.
  return Buffer.from(random.bytes(8)).toString('base64url')
}
