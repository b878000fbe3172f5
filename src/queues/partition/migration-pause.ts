/** An ordered partition that has migrated withholds its messages until its previous owners have sent the older ones. */
import type { NodeId } from '../../../core/ids.ts'
import type { QueuePause } from '../../../core/ports/queues.ts'
import { releaseHeld } from '../../mqtt/migration/arrival-waits.ts'
import { withoutWaits } from '../../mqtt/migration/tail-marks.ts'
import type { QueueSession } from './queue-session.ts'

/**
 * Returns the nodes for which the partition waits. An offline node that is not a previous owner normally does not pause it:
 * the messages pending on that node would arrive late without the migration too.
 */
export function migrationPauseOf({ tails, waitsForTails }: QueueSession): QueuePause | undefined {
  if (tails.length === 0 || !waitsForTails) return undefined
  const awaited = tails.filter(({ isPassed, heldAt }) => isPassed !== true || heldAt !== undefined)
  const nodeIds = new Set(awaited.flatMap(({ from, unflushedNodes = [] }) => [from, ...unflushedNodes]))
  return awaited.length === 0 ? undefined : { reason: 'migration', nodeIds: [...nodeIds] }
}

/** Stops waiting for previous owners that were removed from the cluster, since their backlog will never arrive. */
export function abandonTails(session: QueueSession, isRetired: (nodeId: NodeId) => boolean): void {
  if (!session.tails.some(({ from, isPassed }) => isPassed !== true && isRetired(from))) return
  session.history.tails = session.tails.map(mark => (isRetired(mark.from) ? withoutWaits(mark) : mark))
  session.saveRecord()
  releaseHeld(session)
}
