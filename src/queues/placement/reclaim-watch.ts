/**
 * Finds local partitions whose ownership record another node has overwritten in a replaced coordination store.
 *
 * A node with an empty data directory does not wait for the nodes that are down, so it may create a partition that one of them holds. If
 * that node returns with the higher token, it reclaims the record without telling anyone, and both would serve the partition.
 */
import type { Coordinator } from '../../../coordination/coordinator.ts'
import type { StoredOwnership } from '../../../coordination/records/session-record.ts'
import { compareTokens, type ClientId, type NodeId } from '../../../core/ids.ts'
import type { Session } from '../../mqtt/session/session.ts'

interface ReclaimWatchPorts {
  readonly nodeId: NodeId
  readonly coordinator: Coordinator
  /** The local sessions of all declared partitions. */
  readonly partitions: () => readonly Session[]
  readonly recordOf: (clientId: ClientId) => Promise<StoredOwnership | undefined>
  readonly onSurrendered: () => void
}

/**
 * Returns a check to call periodically. It reads the records of the partitions from earlier epochs whenever a further member has reclaimed
 * its sessions.
 */
export function reclaimCheck(ports: ReclaimWatchPorts): () => void {
  const { nodeId, coordinator, recordOf, partitions, onSurrendered } = ports
  /** Identifies the members that had reclaimed their sessions when the records were last read. */
  let checked = ''

  return () => {
    const epoch = coordinator.epoch.current
    const reclaimed = coordinator.members.filter(({ claimedEpoch }) => claimedEpoch === epoch)
    const state = [epoch, ...reclaimed.map(({ incarnation }) => incarnation)].join()
    if (state === checked) return
    checked = state
    for (const session of partitions())
      if (session.isClaimed && session.token.epoch < epoch) verify(session).catch(() => (checked = ''))
  }

  async function verify(session: Session): Promise<void> {
    const record = await recordOf(session.clientId)
    if (record?.how !== 'reclaimed' || record.node === nodeId) return
    const isHeld = partitions().includes(session) && session.isClaimed && session.departure === undefined
    if (!isHeld || compareTokens(record.token, session.token) <= 0) return
    coordinator.ownership.claims.surrender([session.clientId])
    onSurrendered()
  }
}
