import type { ClientProfile } from '../clients/client-profile.ts'
import type { History } from '../clients/history.ts'
import { SimClient } from '../clients/sim-client.ts'
import type { World } from '../world/world.ts'

/** A session expiry interval longer than any run. */
const LONG_SECONDS = 40 * 86_400

/** Returns an unconnected client. By default, it uses MQTT 5, a persistent session, no will and any node. */
export function workloadClient(
  world: World,
  history: History,
  clientId: string,
  profile: Partial<ClientProfile>,
): SimClient {
  const { clock, trace } = world
  const nodeIds = world.workersFor(clientId)
  return new SimClient(
    { clock, trace, history, nodeIds, dial: (nodeId, listener) => world.node(nodeId).dial(listener) },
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
