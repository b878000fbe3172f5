import type { ClientProfile, ClientWorld } from '../clients/client-profile.ts'
import type { History } from '../clients/history.ts'
import { SimClient } from '../clients/sim-client.ts'
import type { World } from '../world/world.ts'

/** A session expiry interval longer than any run. */
const LONG_SECONDS = 40 * 86_400

interface WorkloadProfile extends Partial<ClientProfile> {
  /** True if the client reaches only nodes that report readiness. */
  readonly isLoadBalanced?: boolean
}

/** Returns an unconnected client. By default, it uses MQTT 5, a persistent session, no will and any node. */
export function workloadClient(
  world: World,
  history: History,
  clientId: string,
  { isLoadBalanced = false, ...profile }: WorkloadProfile,
): SimClient {
  const { clock, trace } = world
  const nodeIds = world.workersFor(clientId)
  const dial: ClientWorld['dial'] = (nodeId, listener) => {
    const node = world.node(nodeId)
    return isLoadBalanced && !node.isReady ? undefined : node.dial(listener)
  }
  return new SimClient(
    { clock, trace, history, nodeIds, dial },
    {
      clientId,
      version: 5,
      cleanStart: false,
      expirySeconds: LONG_SECONDS,
      willDelaySeconds: undefined,
      ...profile,
    },
    world.random(`client ${clientId}`),
  )
}
