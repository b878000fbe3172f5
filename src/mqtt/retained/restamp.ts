import type { RetainedEntry, RetainedReplica } from '../../../core/ports/retained.ts'
import { isAbsent } from '../../../core/retained/retained-entry.ts'

interface Replica extends Pick<RetainedReplica, 'hybridClock' | 'read' | 'discard'> {
  isCurrent(entry: RetainedEntry): boolean
  readonly onRestamp: ((topic: string) => void) | undefined
}

/** Moves the stamps that are ahead of the corrected clock back by `excess`. Yields after each entry. */
export function* restamp(
  replica: Replica,
  entries: Iterable<RetainedEntry | undefined>,
  excess: number,
  store: (entry: RetainedEntry) => void,
): Generator<void> {
  for (const entry of entries) {
    if (entry !== undefined && replica.hybridClock.isAhead(entry.stamp.time)) {
      replica.onRestamp?.(entry.topic)
      // Restamping needs the payload. Without it, drop the entry: a node that has the payload restamps the entry and propagates it.
      if (isAbsent(entry)) replica.discard(entry.topic)
      else
        replica.read(entry, whole => {
          if (whole === undefined || !replica.isCurrent(entry)) return
          store({ ...whole, stamp: { ...whole.stamp, time: Math.max(1, whole.stamp.time - excess) } })
        })
    }
    yield
  }
}
