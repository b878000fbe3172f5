/**
 * Responds to a refused QoS 1 or 2 message. MQTT 5 has reason codes for that. In MQTT 3, the broker can only close the connection without
 * an acknowledgement, so that the client repeats the message:
 *
 * - At a limit, which is `0x97 Quota exceeded` in MQTT 5, it does so for as long as the limit lasts.
 * - After a failure, it does so until `FailedPublishes` gives the message up. It acknowledges once the dead letter is stored.
 * - A denial is final, and is acknowledged.
 */
import type { Publication } from '../../../core/publication.ts'
import { isQueueFilter } from '../../../core/queues/queue-names.ts'
import type { AcknowledgementSlot } from '../connection/acknowledgement-queue.ts'
import { delayTargetOf } from '../delayed/delayed-ingress.ts'
import type { Refusal } from '../publish-refusals.ts'
import { reason } from '../reason-codes.ts'
import { packetType } from '../wire/packet-types.ts'
import type { Connection } from './connection.ts'

const NO_RESPONSE = new Uint8Array()
/** How long a queue's consumer stays connected after a refusal. Its acknowledgements may be all that can free space for its message. */
const CONSUMER_GRACE_MS = 5000

/** Call when `slot` has been refused. A queue on another node can do that after later packets have been handled. */
export function handleRefusal(connection: Connection, slot: AcknowledgementSlot, refusal: Refusal): void {
  if (connection.version === 5) endExchange(connection, slot)
  else if (refusal.reasonCode === reason.quotaExceeded && refusal.isFailure !== true)
    disconnectUnacknowledged(connection, slot, refusal.reasonCode, refusal.detail)
}

/** Call after an MQTT 3 client's message has been routed or refused. `copy` returns the message as the client has sent it. */
export function retryIfFailed(
  connection: Connection,
  slot: AcknowledgementSlot,
  topic: string,
  copy: (connection: Connection, topic: string) => Publication,
): void {
  const { clientId = '', services } = connection
  const { refusal } = slot
  if (refusal === undefined) return services.failedPublishes.passed(clientId, topic)
  if (refusal.isFailure !== true) return
  if (services.failedPublishes.failed(clientId, topic, refusal))
    disconnectUnacknowledged(connection, slot, reason.serverBusy, refusal.detail)
  else void deadLetter(connection, slot, copy(connection, topic), refusal)
}

async function deadLetter(
  connection: Connection,
  slot: AcknowledgementSlot,
  message: Publication,
  { detail }: Refusal,
): Promise<void> {
  const { clientId = '', rights, services } = connection
  // Without a delay connector, the ACL has seen only the `$delayed/` topic, and a redrive would bypass a denial of the target.
  const target = delayTargetOf(message.topic)
  if (target !== undefined && rights?.mayWrite(target, message.qos, message.retain) === false) return
  slot.expect()
  const isStored = await services.queues?.storeRefused(connection, message, detail)
  if (isStored === true) services.failedPublishes.deadLettered(clientId, message.topic)
  else disconnectUnacknowledged(connection, slot, reason.serverBusy, detail)
  slot.settle()
}

/**
 * The earlier messages are acknowledged first; otherwise the client would resend them, and subscribers would get duplicates, with every
 * attempt.
 */
function disconnectUnacknowledged(
  connection: Connection,
  slot: AcknowledgementSlot,
  reasonCode: number,
  detail: string,
): void {
  endExchange(connection, slot)
  if (connection.state === 'closed') return
  const { clock } = connection.services
  const disconnect = (): void => connection.disconnect(reasonCode, detail)
  slot.bytes = NO_RESPONSE
  const traced = slot.afterwards
  slot.afterwards = () => {
    traced?.()
    if (consumesQueue(connection)) clock.schedule(CONSUMER_GRACE_MS, disconnect)
    else clock.defer(disconnect)
  }
  // This hold is never released, so that no further message is routed, and no later one is acknowledged.
  const next = slot.next ?? connection.openSlot(0, 0, NO_RESPONSE)
  next.hold([])
}

function consumesQueue({ session }: Connection): boolean {
  return [...(session?.subscriptions ?? [])].some(([filter]) => isQueueFilter(filter))
}

/** Ends a QoS 2 exchange, so that the next PUBLISH with its packet identifier is a new message [MQTT-4.3.3-9]. */
function endExchange(connection: Connection, slot: AcknowledgementSlot): void {
  const { session, services } = connection
  if (slot.packetType !== packetType.pubrec || session === undefined) return
  // A peer's refusal can arrive after the connection has closed, when the receipt may belong to a later PUBLISH.
  if (connection.state === 'closed' && session.publications.receipt(slot.packetId)?.acceptance !== slot)
    return
  session.publications.releaseReceived(slot.packetId)
  connection.openReceives?.delete(slot.packetId)
  // Wait for the commit, even of an earlier release: a receipt restored after a crash would make the next message look like a duplicate.
  if (session.isJournaled) slot.requireCommitted(services.journal.appended)
}
