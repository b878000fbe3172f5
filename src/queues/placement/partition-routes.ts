import type { NodeId } from '../../../core/ids.ts'
import type { QueueDeclaration } from '../../../core/ports/queues.ts'
import type { RemoteIndex } from '../../../core/ports/routing.ts'
import { queueClientId, queuePrefix } from '../../../core/queues/queue-names.ts'
import { partitionRoute, partsOf } from '../../../core/queues/queue-partitions.ts'
import type { Session } from '../../mqtt/session/session.ts'

export interface PartitionRoutesPorts {
  readonly remote: Pick<RemoteIndex, 'match' | 'matchParts' | 'unknownNodes'>
  readonly sessionOf: (clientId: string) => Session | undefined
  /** Rejects if the coordination store is unavailable. */
  readonly ownerOf: (clientId: string) => Promise<NodeId | undefined>
}

/** Resolves to true if every current partition of the queue exists, and this node routes messages to it. */
export async function hasRoutesTo(queue: QueueDeclaration, ports: PartitionRoutesPorts): Promise<boolean> {
  const { remote, sessionOf, ownerOf } = ports
  const { name, resizeNumber = 0 } = queue
  const topic = `${queuePrefix(name)}any`
  for (const partition of partsOf(queue)) {
    if (partition.part !== undefined && partition.part.resizeNumber !== resizeNumber) continue
    const clientId = queueClientId(partition.name)
    // A partition that was restored from disk stores messages even before it is opened.
    if (sessionOf(clientId)?.subscriptions.get(`${queuePrefix(name)}#`) !== undefined) continue
    const route = partitionRoute(partition)
    if (remote.matchParts(topic).some(({ group }) => group === route)) continue
    // These nodes are sent the queue's messages, but perhaps for a consumer group, or only because their interest is unknown.
    const targets = [...(route === undefined ? remote.match(topic) : remote.unknownNodes)]
    const owner = targets.length === 0 ? undefined : await ownerOf(clientId).catch(() => undefined)
    if (owner === undefined || !targets.includes(owner)) return false
  }
  return true
}
