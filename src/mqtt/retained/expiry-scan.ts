import { wallMsOf } from '../../../core/hybrid-clock.ts'
import type { RetainedEntry, RetainedIndex, RetainedReplica } from '../../../core/ports/retained.ts'
import { expiryOf } from '../../../core/retained/retained-entry.ts'
import type { CoverageTracker } from './coverage-tracker.ts'
import type { RetainedServices } from './retained-entries.ts'
import type { RetainedTombstones } from './retained-tombstones.ts'

interface Replica extends Pick<RetainedReplica, 'entryOf' | 'discard'> {
  readonly tombstones: RetainedTombstones
  readonly coverage: CoverageTracker
}

/**
 * Removes expired and excess tombstones. An expired message becomes one, or a node with the topic's previous message would restore that.
 */
export function* expiryScan(
  replica: Replica,
  index: RetainedIndex,
  { clock, timeline }: RetainedServices,
  tombstonesUntilMs: number,
  store: (entry: RetainedEntry) => void,
): Generator<void> {
  const wallMs = clock.wallNow() - (timeline.now() - tombstonesUntilMs)
  replica.tombstones.expireDropped(timeline.now())
  for (const topic of index.expiredAt(timeline.now())) {
    const entry = topic === undefined ? undefined : replica.entryOf(topic)
    if (entry !== undefined) store(expiryOf(entry))
    else if (topic !== undefined) replica.discard(topic)
    yield
  }
  for (const tombstone of replica.tombstones.due(tombstonesUntilMs, wallMs)) {
    if (tombstone !== undefined) dropTombstone(replica, tombstone, timeline.now())
    yield
  }
}

export function dropTombstone(replica: Replica, tombstone: RetainedEntry, nowMs: number): void {
  // Saved first, so that no crash leaves a deletion without either record of it.
  replica.coverage.forgot(wallMsOf(tombstone.stamp.time))
  replica.discard(tombstone.topic)
  replica.tombstones.noteDropped(tombstone, nowMs)
}
