import type { StoreOperation } from '../../core/ports/storage/store.ts'

/** A group with fewer operations is always coalesced. */
const LARGE_GROUP_OPERATIONS = 32
/** Coalescing a large group must remove this share of its operations to repay the hashing of its keys. */
const SAVING_MIN = 1 / 16
/** Number of large groups that are not coalesced after a large group saved less than `SAVING_MIN`. */
const SKIPPED_GROUPS = 31

/** Removes superseded operations from groups that are written atomically. Skips most large groups while coalescing saves little. */
export class WriteCoalescer {
  #groupsToSkip = 0

  /** Returns `operations`, or a new list that has the same effect on the store. */
  coalesce(operations: StoreOperation[]): StoreOperation[] {
    if (operations.length === 1) return operations
    if (operations.length < LARGE_GROUP_OPERATIONS) return lastOnEachKey(operations)
    if (this.#groupsToSkip > 0) {
      this.#groupsToSkip--
      return operations
    }
    const remaining = lastOnEachKey(operations)
    if (remaining.length > operations.length * (1 - SAVING_MIN)) this.#groupsToSkip = SKIPPED_GROUPS
    return remaining
  }
}

function lastOnEachKey(operations: readonly StoreOperation[]): StoreOperation[] {
  const byKey = new Map<string, StoreOperation>()
  for (const next of operations) mergeOperation(byKey, next)
  return [...byKey.values()]
}

/** Keeps the last operation on each key. If `isNew` shows that a key did not exist before the group, its put and delete cancel out. */
export function mergeOperation(byKey: Map<string, StoreOperation>, next: StoreOperation): void {
  const { key } = next
  const earlier = byKey.get(key)
  // Only the first operation's `isNew` describes the key's state before the group, so that flag is kept.
  const isNew = earlier?.type === 'put' && earlier.isNew === true
  if (next.type === 'del' && isNew) byKey.delete(key)
  else if (next.type === 'del' || earlier === undefined || (next.isNew === true) === isNew)
    byKey.set(key, next)
  else byKey.set(key, { ...next, isNew })
}
