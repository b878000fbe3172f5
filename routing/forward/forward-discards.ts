/** Counts and reports the QoS 1 and 2 forwards that a node gives up. */
import type { NodeId } from '../../core/ids.ts'
import type { OutboxRecord } from '../../core/ports/storage/outbox-journal.ts'
import type { Publication } from '../../core/publication.ts'
import { decodePublish, stampPublish } from '../wire/forward-codec.ts'
import type { ForwardContext } from './forward-context.ts'
import type { Outbox } from './outbox.ts'

interface DiscardedForward {
  /** Empty for an outbox record that was lost to damage. */
  readonly frame: Uint8Array
  readonly publisher: string
  readonly expiresAtMs: number | undefined
  readonly isSent?: boolean
}

const COUNTERS = { expired: 'outboxExpired', full: 'outboxDropped', 'node-forgotten': 'abandoned' } as const

type PeerContext = ForwardContext & { readonly nodeId: NodeId }

export function discardForwards(
  { local, stats, nodeId }: PeerContext,
  cause: keyof typeof COUNTERS,
  forwards: readonly DiscardedForward[],
): void {
  local.journal.atomically(() => {
    for (const forward of forwards) {
      const publication = publicationOf(forward)
      const reason = publication === undefined ? 'damaged' : cause
      if (publication !== undefined) stats[COUNTERS[cause]]++
      const wasSent = forward.isSent === true
      local.discards.report({
        kind: 'to-node',
        name: nodeId,
        reason,
        publication,
        count: 1,
        wasSent,
        isStored: true,
      })
    }
  })
}

/** Deletes expired records from the outbox, in the same batch as their loss record. */
export function discardExpired(context: PeerContext, outbox: Outbox, records: readonly OutboxRecord[]): void {
  context.local.journal.atomically(() => {
    discardForwards(context, 'expired', records)
    for (const { position, frame, publisher } of records) outbox.remove(position, frame.length, publisher)
  })
}

function publicationOf({ frame, publisher, expiresAtMs }: DiscardedForward): Publication | undefined {
  if (frame.length === 0) return undefined
  // A frame is complete only once it has a sequence number.
  const copy = Uint8Array.from(frame)
  stampPublish(copy, 1, 0)
  const decoded = decodePublish(copy, 0, publisher, false)
  return decoded && { ...decoded.publication, expiresAtMs }
}
