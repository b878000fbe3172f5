import { supports, type Capability } from '../../../core/capabilities.ts'
import type { NodeId } from '../../../core/ids.ts'
import { onOtherMachines, type Member } from '../../../core/ports/membership.ts'
import type { BrokerOptions } from '../broker-ports.ts'

/**
 * Returns the members that can keep data of a broker that leaves. The other workers of its node stop with it; a promoted replica has none.
 */
export function handoverPeers(
  members: readonly Member[],
  { nodeId, promotedReplica }: Pick<BrokerOptions, 'nodeId' | 'promotedReplica'>,
  capability: Capability,
): NodeId[] {
  return (promotedReplica === undefined ? onOtherMachines(members, nodeId) : members)
    .filter(member => member.state === 'ready' && supports(member, capability))
    .map(member => member.nodeId)
}
