/** Predicts what a subscriber's session would do with a message now. It follows the order of the checks in `SessionDelivery`. */
import type { LocalDelivery, SharedGroup } from '../../../core/ports/routing.ts'
import { packetBytesOf, type Publication } from '../../../core/publication.ts'
import type { QoS } from '../../../core/qos.ts'
import { eligibility } from '../../../core/shared-members.ts'
import type { LocalRecipient, RefusingGroup } from '../../schemas/admin/routing-control.ts'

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
  if (isTooLargeFor(subscriber, message, qos))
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

/** Returns why none of the group's members on this node can take the message, or undefined if one can. */
export function predictRefusal(
  group: SharedGroup,
  message: Publication,
): RefusingGroup['refusal'] | undefined {
  // The group offers a member for which the message is too large only if it has no other.
  const member = group.peek(undefined, eligibility.any, message)
  if (member === undefined) return 'denied'
  const qos = Math.min(member.qos, message.qos) as QoS
  return isTooLargeFor(member.subscriber, message, qos) ? 'too-large' : undefined
}

/** A QoS 0 packet has no packet identifier. */
export function packetBytesAt(qos: QoS, message: Publication): number {
  return packetBytesOf(message) - (qos === 0 ? 2 : 0)
}

/** An offline client may return with another limit. */
function isTooLargeFor(subscriber: LocalDelivery, message: Publication, qos: QoS): boolean {
  return subscriber.isConnected && packetBytesAt(qos, message) > (subscriber.sizeLimit?.([]) ?? Infinity)
}
