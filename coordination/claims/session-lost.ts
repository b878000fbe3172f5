import type { ClientId } from '../../core/ids.ts'
import type { CoordinationStore } from '../../core/ports/coordination-store.ts'
import type { CoordinationKeys, IncarnationRef } from '../records/keys.ts'
import type { OwnedSession } from './session-readback.ts'

/**
 * Returns the sessions in `owned` that other nodes took, or the leader ended, while `owner` was unregistered. Both write a
 * `lost/` key; a session is lost if that key is newer than its token. Rejects with COORDINATION_UNAVAILABLE.
 */
export async function findTakenSessions(
  store: CoordinationStore,
  keys: CoordinationKeys,
  owner: IncarnationRef,
  owned: readonly OwnedSession[],
): Promise<ClientId[]> {
  const prefix = keys.lostOf(owner.nodeId, owner.incarnation)
  const { entries } = await store.range(prefix)
  if (entries.length === 0) return []
  const takenAt = new Map(entries.map(({ key, modRevision }) => [key.slice(prefix.length), modRevision]))
  const isTaken = ({ clientId, token }: OwnedSession): boolean =>
    (takenAt.get(clientId) ?? 0) > token.revision
  return owned.filter(isTaken).map(({ clientId }) => clientId)
}
