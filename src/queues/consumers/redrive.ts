/** Redrives or republishes a queue's messages. Each is removed only once it is stored on, or in the outbox for, each destination node. */
import type { Delivery, QueueConsumer, RedriveResult } from '../../../core/ports/queues.ts'
import type { WebhookBacklogs } from '../../../core/ports/webhooks.ts'
import type { Publication } from '../../../core/publication.ts'
import { webhookOfSource } from '../../../core/queues/dead-letter-queue.ts'
import { deliveredTopic } from '../../../core/queues/queue-names.ts'
import { tenantOfName, tenantOfTopic } from '../../../core/directory/tenant-names.ts'
import { originOf, redriveOf, republishOf } from '../partition/dead-letter.ts'
import { refusedMessageOf } from '../partition/refused-message.ts'
import type { QueueConnections } from './queue-connections.ts'
import { sources, type PublishOrigin } from '../../mqtt/publish-origin.ts'
import { BACKPRESSURE_TIMEOUT_MS } from '../../mqtt/session/slow-subscribers.ts'

const CREDIT = 100
const POLL_MS = 20
/** The operation ends after this many consecutive polls without progress (three seconds). */
const IDLE_POLLS_MAX = 150
/** Applies instead while a message is being published. Ending during backpressure would leave a published message in the queue. */
const HELD_POLLS_MAX = IDLE_POLLS_MAX + BACKPRESSURE_TIMEOUT_MS / POLL_MS

export interface RedrivePorts {
  readonly connector: Pick<QueueConnections, 'nodeId' | 'connect' | 'read'>
  readonly webhooks: Pick<WebhookBacklogs, 'redrive'> | undefined
  /** Resolves to true once the message is stored, and to false if it is refused. */
  readonly publish: (publication: Publication, origin: PublishOrigin) => Promise<boolean>
  readonly wait: (ms: number) => Promise<void>
}

/**
 * Redrives up to `count` of the oldest messages to their source queues or webhooks, or to the hook and the rules. `available` has the
 * queues that all nodes route to. The queue `name` is read as a stream, so a message that cannot be redriven stays in place. It
 * counts towards `count`, but does not end the operation.
 */
export async function redrive(
  name: string,
  count: number,
  available: ReadonlySet<string>,
  ports: RedrivePorts,
): Promise<RedriveResult> {
  const send = async (message: Delivery): Promise<boolean> => {
    const refused = refusedMessageOf(message.publication)
    if (refused !== undefined) return ports.publish(refused.message, refused.origin)
    const source = originOf(message.publication)?.source
    if (source === undefined) return false
    const webhook = webhookOfSource(source)
    if (webhook !== undefined) return ports.webhooks?.redrive(webhook, message.publication.payload) ?? false
    if (!available.has(source)) return false
    return ports.publish(redriveOf(message, { name, id: message.queueId }, source), {
      source: sources.transfer,
    })
  }
  const { consumer, finish } = mover('redrive', count, ports, async message => {
    const isStored = await send(message).catch(() => false)
    if (isStored) attachment.remove(message)
    attachment.settle(message)
    return isStored
  })
  const attachment = ports.connector.read(name, consumer, 0)
  const redriven = await finish(attachment)
  return { redriven, remaining: count - redriven }
}

/**
 * Consumes up to `count` messages and republishes each to its original topic. Resolves to the number republished.
 * Queues detect a message that an interrupted call has already given them.
 */
export function republish(name: string, count: number, ports: RedrivePorts): Promise<number> {
  const send = async (message: Delivery): Promise<boolean> => {
    const refused = refusedMessageOf(message.publication)
    if (refused !== undefined) return ports.publish(refused.message, refused.origin)
    const topic = deliveredTopic(message.publication.topic, { name })
    // The publisher of a direct message chose this topic, so it must not lead into a tenant.
    if (tenantOfTopic(topic) !== tenantOfName(name)) return false
    return ports.publish(republishOf(message, message.queueId, topic), { source: sources.republish })
  }
  const { consumer, finish } = mover('republish', count, ports, async message => {
    const { queueId, position } = message
    const isStored = await send(message).catch(() => false)
    attachment.settle({ queueId, position }, isStored ? 'done' : 'again')
    return isStored
  })
  const attachment = ports.connector.connect(name, consumer)
  return finish(attachment)
}

/** Returns a consumer that passes up to `count` messages to `move`. `finish` resolves to the number moved. */
function mover(
  clientId: string,
  count: number,
  { connector, wait }: RedrivePorts,
  move: (message: Delivery) => Promise<boolean>,
) {
  let received = 0
  let settled = 0
  let moved = 0
  const consumer: QueueConsumer = {
    clientId,
    nodeId: connector.nodeId,
    credit: CREDIT,
    canAccept: () => received < count,
    deliver: message => {
      // Decline messages beyond `count`: they may be ones that were just moved and have been dead-lettered again.
      if (received >= count) return false
      received++
      void move(message).then(isMoved => {
        settled++
        if (isMoved) moved++
      })
      return true
    },
  }
  const pollsMax = (): number => (received > settled ? HELD_POLLS_MAX : IDLE_POLLS_MAX)
  const finish = async (attachment: { close(): void }): Promise<number> => {
    for (let idle = 0, before = 0; settled < count && idle < pollsMax(); before = settled) {
      await wait(POLL_MS)
      idle = settled > before ? 0 : idle + 1
    }
    attachment.close()
    return moved
  }
  return { consumer, finish }
}
