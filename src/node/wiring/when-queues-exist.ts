import { pause } from '../../core/backoff.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { QueueOptions } from '../../core/ports/queues.ts'
import { queueClientId, queuePrefix } from '../../core/queue-names.ts'
import { partitionRoute, partsOf } from '../../core/queue-partitions.ts'
import type { BrokerNode } from '../broker-node.ts'

const POLL_MS = 20
const TIMEOUT_MS = 5000

/**
 * Waits until the broker serves clients, then at most `TIMEOUT_MS` until it routes to the configured queues and connectors. Only a
 * serving node creates partitions, so without this wait the first messages could be acknowledged and miss them.
 */
export async function whenQueuesExist(
  broker: Pick<BrokerNode, 'whenServing' | 'mqtt' | 'queues' | 'remoteIndex'>,
  declared: readonly QueueOptions[],
  clock: Clock,
): Promise<void> {
  const { mqtt, queues, remoteIndex } = broker
  const exists = ({ name }: QueueOptions): boolean => {
    const declaration = queues.records.get(name)
    if (declaration === undefined) return false
    const topic = `${queuePrefix(name)}any`
    // A node whose interest is unknown is sent every message, and the queue may be on that node, so do not wait for a route.
    if (remoteIndex.unknownNodes.length > 0) return true
    const routes = new Set(remoteIndex.matchParts(topic).map(({ group }) => group))
    const { growth = 0 } = declaration
    const current = partsOf(declaration).filter(({ part }) => part === undefined || part.growth === growth)
    return current.every(partition => {
      // A partition that was restored from disk stores messages even before it is opened.
      const local = mqtt.sessions.sessions.get(queueClientId(partition.name))
      if (local?.subscriptions.get(`${queuePrefix(name)}#`) !== undefined) return true
      const route = partitionRoute(partition)
      return route === undefined ? remoteIndex.match(topic).length > 0 : routes.has(route)
    })
  }
  await new Promise<void>(resolve => broker.whenServing(resolve))
  const endMs = clock.now() + TIMEOUT_MS
  while (clock.now() < endMs && !declared.every(exists)) await pause(clock, POLL_MS)
}
