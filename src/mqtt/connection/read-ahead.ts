/**
 * Decides how far a connection reads while its packet processing is paused.
 *
 * A client that publishes may also be a subscriber. If the node stopped reading its acknowledgements, its own queue would fill and pause
 * other publishers, and clients that respond to each other would deadlock. Its input therefore goes into an `InputBacklog`, and the
 * acknowledgements in it are applied at once. Its PUBLISH packets stay there, unrouted and unacknowledged, so backpressure still protects
 * the slow subscriber, on whichever node it is.
 */
import { limits } from '../../../core/limits.ts'
import { applyAcknowledgement } from '../handlers/acknowledgement.ts'
import { isAcknowledgementCode } from '../wire/acknowledgement-codec.ts'
import { EarlyRoutes } from '../subscribing/early-routes.ts'
import { pingresp } from '../wire/control-encoder.ts'
import type { SinkAction } from '../wire/packet-framer.ts'
import { packetType } from '../wire/packet-types.ts'
import { InputBacklog } from './input-backlog.ts'
import type { Connection } from '../handlers/connection.ts'

/** The bit that marks QoS 2 in the first byte of PUBLISH. */
const QOS_2_FLAG = 0x04

/** True if the client is throttled, or waits at its gate or for a slow subscriber. */
export function needsReadAhead(connection: Connection): boolean {
  return connection.isLimited || connection.publishGate?.isBlocking === true || connection.isHeldBySubscriber
}

export function newBacklog(connection: Connection): InputBacklog {
  const { session, services, authorization } = connection
  // A filter must not attract other nodes' messages before the authorization service has allowed it.
  const routes = session && authorization === undefined ? new EarlyRoutes(connection, session) : undefined
  return new InputBacklog(services.connectLimits.backlogTotal, () => connection.send(pingresp), routes)
}

/**
 * Decides what a flush does with the packet that starts with byte `first`; undefined handles it. The session may already belong to another
 * connection or node, so packets that change it are skipped. A DISCONNECT ends the flush, as does a QoS 2 PUBLISH, which is left for the
 * client to retransmit.
 */
export function flushActionFor(first: number): SinkAction | undefined {
  const type = first >> 4
  if (type === packetType.publish) return (first & QOS_2_FLAG) === 0 ? undefined : 'retry'
  return type === packetType.disconnect ? 'retry' : 'continue'
}

/** Applies the acknowledgements in `backlog`, and keeps the stream flowing unless the backlog is full. */
export function readAhead(connection: Connection, backlog: InputBacklog): void {
  const { session, services, stream } = connection
  if (session === undefined) return
  if (backlog.acknowledgements.waitingCount > 0) applyEarly(connection, backlog)
  if (connection.state === 'closed') return
  // Only a client that both waits and is waited for can be part of a deadlock. Reading on helps only if acknowledgements are applied.
  const mayDeadlock = connection.isHeldBySubscriber && services.slow.isHolding(session)
  if (mayDeadlock && backlog.acknowledgements.waitingCount === 0 ? backlog.isExhausted : backlog.isFull)
    stream.pause()
  else stream.resume()
}

/** A stream reports its end only after its input, so a client that waits for admission or authentication is read a little further. */
export function readAheadBeforeConnack({ state, services, stream }: Connection, bufferedBytes: number): void {
  const isWaiting = state !== 'claiming' && services.sessions.takesConnects
  if (isWaiting && bufferedBytes < limits.ordinaryConnectBytesMax) stream.resume()
  else stream.pause()
}

function applyEarly(connection: Connection, backlog: InputBacklog): void {
  const { session, services } = connection
  // During a takeover the session may already belong to another connection or node.
  if (session === undefined || !connection.isAttached || backlog.isFlushing) return
  if (!services.ownership.mayAcknowledge()) {
    connection.awaitWake()
    return
  }
  backlog.acknowledgements.applyWith(
    (type, packetId, reasonCode) =>
      connection.state === 'connected' &&
      isAcknowledgementCode(type, reasonCode) &&
      applyAcknowledgement(connection, session, type, packetId, reasonCode) === undefined,
  )
}
