import type { CoordinationStore } from '../../core/ports/coordination-store.ts'
import type { CoordinationKeys, IncarnationRef } from '../records/keys.ts'
import { isPresent, resultOf } from '../store/store-calls.ts'

/**
 * Deletes the witness list of every incarnation whose node is a member under a later one, and returns those incarnations. Their
 * sessions can then be taken without a witness (PROTOCOL 3.6).
 *
 * Only an operator may decide this. If a node and all its witnesses restart on other data directories, the cluster cannot tell
 * whether the old processes have ended, or are cut off from the store and still grant each other peer leases.
 */
export async function fenceEarlierIncarnations(
  store: CoordinationStore,
  keys: CoordinationKeys,
): Promise<IncarnationRef[]> {
  const members = (await store.range(keys.members)).entries.flatMap(({ key }) => keys.parseMember(key) ?? [])
  const fenced: IncarnationRef[] = []
  for (const { key } of (await store.range(keys.witnessLists)).entries) {
    const earlier = keys.parseWitnessList(key)
    const successor = members.find(({ nodeId }) => nodeId === earlier?.nodeId)
    if (earlier === undefined || successor === undefined || successor.incarnation <= earlier.incarnation)
      continue
    const compare = [isPresent(keys.member(successor.nodeId, successor.incarnation))]
    const outcome = await store.transact({ compare, success: [{ type: 'delete', key }], failure: [] })
    if (resultOf(outcome).succeeded) fenced.push(earlier)
  }
  return fenced
}
