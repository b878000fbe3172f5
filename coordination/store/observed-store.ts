/**
 * Wraps a coordination store to detect revision regressions. Revisions only increase, so a response below the revision
 * known when the call started means the store was restored or emptied.
 *
 * Calls and responses are unchanged. Invariant: `onRegressed` is called before the caller gets the response that
 * reveals the regression.
 */
import type { CoordinationStore } from '../../core/ports/coordination-store.ts'

interface ObservedStore extends CoordinationStore {
  /** Returns the highest revision seen since the last regression. */
  readonly revision: () => number
}

export function observeRevisions(store: CoordinationStore, onRegressed: () => void): ObservedStore {
  let highest = 0
  /** If this count changes during a call, the response may come from the old store, so its revision is ignored. */
  let regressions = 0

  function note(revision: number, before: number, regressionsBefore: number): void {
    if (regressionsBefore !== regressions) return
    if (revision >= before) {
      highest = Math.max(highest, revision)
      return
    }
    regressions++
    highest = revision
    onRegressed()
  }

  async function observe<T extends { readonly revision: number }>(call: Promise<T>): Promise<T> {
    const before = highest
    const regressionsBefore = regressions
    const answer = await call
    note(answer.revision, before, regressionsBefore)
    return answer
  }

  return {
    revision: () => highest,
    get: key => observe(store.get(key)),
    range: (prefix, pageEntries) => observe(store.range(prefix, pageEntries)),
    async transact(transaction) {
      const before = highest
      const regressionsBefore = regressions
      const outcome = await store.transact(transaction)
      if (outcome.outcome === 'done') note(outcome.result.revision, before, regressionsBefore)
      return outcome
    },
    transactAtOnce(transaction) {
      const before = highest
      const result = store.transactAtOnce?.(transaction)
      if (result !== undefined) note(result.revision, before, regressions)
      return result
    },
    grantLease: ttlMs => store.grantLease(ttlMs),
    keepAlive: leaseId => store.keepAlive(leaseId),
    revokeLease: leaseId => store.revokeLease(leaseId),
    // Watches may lag behind calls, so their revisions are not checked.
    watch: (prefix, watcher) => store.watch(prefix, watcher),
    compact: revision => store.compact(revision),
    status: () => store.status(),
    close: () => store.close(),
  }
}
