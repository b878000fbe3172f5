/** Predicts what a subscriber's session would do with a message now. It follows the order of the checks in `SessionDelivery`. */
import type { LocalDelivery } from '../../../core/ports/routing.ts'
import { packetBytesOf, type Publication } from '../../../core/publication.ts'
import type { LocalRecipient } from '../../schemas/admin/routing-control.ts'

type Prediction = Pick<LocalRecipient, 'outcome' | 'reason' | 'detail'>

const undelivered = (reason: string, detail: string): Prediction => ({
  outcome: 'not-delivered',
  reason,
  detail,
})
const queued = (detail: string): Prediction => ({ outcome: 'queued', detail })

/** `dropsOldest` is true if a full queue makes room for a new message. */
export function predictDelivery(
  subscriber: LocalDelivery,
  { qos, denied, skipped }: Pick<LocalRecipient, 'qos' | 'denied' | 'skipped'>,
  message: Publication,
  dropsOldest: boolean,
): Prediction {
  if (denied) return undelivered('denied', 'denied by the ACL')
  if (skipped) return undelivered('no-local', 'its own message (No Local)')
  const { isConnected } = subscriber
  // A QoS 0 packet has no packet identifier.
  const packetBytes = packetBytesOf(message) - (qos === 0 ? 2 : 0)
  if (isConnected && packetBytes > (subscriber.sizeLimit?.([]) ?? Infinity))
    return undelivered('too-large', 'it exceeds the client’s Maximum Packet Size')
  if (qos === 0) {
    if (!isConnected) return undelivered('offline', 'the client is offline, and QoS 0 is not queued')
    if (subscriber.isCongested !== true) return { outcome: 'sent' }
    return { outcome: 'sent', detail: 'the client reads slowly, so QoS 0 messages may be dropped' }
  }
  if (!subscriber.hasRoomFor(message)) {
    if (dropsOldest) return queued('its queue is full, so an older message is dropped')
    if (isConnected) return queued('its queue is full, so the publisher waits, or the message is dropped')
    return undelivered('full', 'its queue is full')
  }
  if (!isConnected) return queued('the client is offline')
  return subscriber.canTakeShared
    ? { outcome: 'sent' }
    : queued('the client has yet to take earlier messages')
}
