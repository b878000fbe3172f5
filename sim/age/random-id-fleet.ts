/**
 * Devices that take a new client id at every start and ask for a session without end, as many MQTT 3.1.1 libraries do. Only a shortage
 * ends their sessions, so the nodes get a memory limit.
 */
import { NEVER_EXPIRES } from '../../core/limits.ts'
import { History } from '../clients/history.ts'
import type { AgingCluster } from './aging-cluster.ts'

const DEVICES_PER_WEEK = 8
/** One in this many is sent a command that it never fetches. */
const COMMANDED_EVERY = 4
const STEP_MS = 500
/** A member lacks headroom while it holds more sessions that never expire. */
export const ENDLESS_SESSIONS_MAX = 10

/** Starts this week's devices, and leaves their sessions behind. */
export async function abandonSessions(cluster: AgingCluster, week: number): Promise<void> {
  const { clock } = cluster.world
  const history = new History()
  const backend = cluster.client(history, { clientId: `updater-${week}`, cleanStart: true })
  const devices = Array.from({ length: DEVICES_PER_WEEK }, (_, i) => {
    const clientId = `random-${week}-${i}`
    // The permanent machines take turns, because the others pass their sessions on when they are replaced.
    const home = cluster.workersFor(clientId)[i % 2]?.nodeId
    const device = cluster.client(history, { clientId, version: 4, expirySeconds: NEVER_EXPIRES, home })
    device.subscribe({ filter: `update/${clientId}`, qos: 1, barrier: 'settled' })
    return device
  })
  for (const client of [backend, ...devices]) client.connect()
  await clock.advance(STEP_MS)
  for (const device of devices) device.disconnect()
  await clock.advance(STEP_MS)
  for (const [i, { profile }] of devices.entries())
    if (i % COMMANDED_EVERY === 0) backend.publish(`update/${profile.clientId}`, 1)
  await clock.advance(STEP_MS)
  backend.disconnect()
}

/** Updates what the members' resource monitors report. Returns true if any member is short of memory. */
export function measureMemory({ world }: AgingCluster): boolean {
  const levels = world.nodes.map(({ nodeId, broker }) => {
    const sessions = [...(broker?.mqtt.sessions.held.loaded.values() ?? [])]
    const endless = sessions.filter(({ expiryIntervalSeconds }) => expiryIntervalSeconds === NEVER_EXPIRES)
    return (world.capacityOf(nodeId).level = endless.length > ENDLESS_SESSIONS_MAX ? 'tight' : 'ample')
  })
  return levels.includes('tight')
}
