/**
 * One client's network connection.
 *
 * It frames input, dispatches each packet to its handler in `handlers/`, and owns the connection state (`new` → `authenticating`, if
 * required → `claiming` → `connected` → `closed`). Output is in `ConnectionOutput`, and state that outlives the connection in `Session`.
 * Invariant: CONNECT is the first packet processed.
 */
import { containsPublish } from '../../../core/contains-publish.ts'
import type { EndCause } from '../../../core/logging/connection-end-log.ts'
import type { ClientId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import type { Grant } from '../../../core/ports/access-policy.ts'
import type { ByteStream, ByteStreamListener } from '../../../core/ports/byte-stream.ts'
import type { MemoryHolder } from '../../../core/ports/memory.ts'
import type { HookVerdict } from '../../../core/ports/publish-hook.ts'
import type { LinkReceiver } from '../bridges/link-receiver.ts'
import type { AcknowledgementSlot } from './acknowledgement-queue.ts'
import type { ClientAuthentication } from './client-authentication.ts'
import type { ClientAuthorization } from './client-authorization.ts'
import { DetachedInput } from './detached-input.ts'
import { foreignProtocolOf } from './foreign-protocol.ts'
import type { InputBacklog } from './input-backlog.ts'
import { InputEnd } from './input-end.ts'
import { faultBeforeConnect, handlePacket } from '../handlers/packet.ts'
import type { ConnectionServices } from './connection-services.ts'
import { PublishGate } from './publish-gate.ts'
import { PublishThrottle } from './publish-throttle.ts'
import { PublishSender, type PacketOutput } from './publish-sender.ts'
import {
  flushActionFor,
  needsReadAhead,
  newBacklog,
  readAhead,
  readAheadBeforeConnack,
} from './read-ahead.ts'
import { endCauseOf, reason } from '../reason-codes.ts'
import type { Session } from '../session/session.ts'
import { encodeDisconnect, encodeFaultConnack } from '../wire/control-encoder.ts'
import { PacketFramer, type PacketSink, type SinkAction } from '../wire/packet-framer.ts'
import type { PacketFault } from '../wire/packet-types.ts'
import { sources, type PublishOrigin, type PublishSource } from '../publish-origin.ts'
import type { Refusal } from '../publish-refusals.ts'
import { handleRefusal } from '../handlers/refusal.ts'
import { reportInput } from './input-pattern.ts'
import { ConnectionOutput } from './connection-output.ts'
import type { ClosingCause, ConnectionTerms, DisconnectOptions } from './connection-roles.ts'
import { closesSilently, reportEnd } from './end-report.ts'
import { TenantSender } from '../tenants/tenant-sender.ts'

/** A long backlog is processed in portions, so that other clients are served and a peer's backpressure can arrive in between. */
const BACKLOG_BYTES_PER_TURN = 512 * 1024

export interface ClientServices extends ConnectionServices {
  readonly sessions: ConnectionServices['sessions'] & {
    onConnectionClosed(connection: ClientConnection, detail: string, withWill: boolean): void
  }
}

export class ClientConnection
  extends ConnectionOutput<ClientServices>
  implements ByteStreamListener, MemoryHolder, PacketSink, PacketOutput, PublishOrigin
{
  /** The name of the `mqtt.listeners` entry that accepted the connection; undefined for standard listeners and in-process clients. */
  readonly listener: string | undefined
  readonly openedAtMs: number
  connectAtMs = 0
  /** True if subscriptions use bridge semantics: Retain As Published and, unless they are shared, No Local. */
  isBridge = false
  /** Set if the connection is an inbound link from another cluster. */
  link: LinkReceiver | undefined
  silenceMaxMs = 0
  /** True from the node's suspension until it has resumed and dropped the sessions that it lost meanwhile. */
  isSuspended = false
  /** True if nothing refers to the last chunk of input any more, so that the stream can free it (`ByteStreamListener`). */
  hasCopied = false
  lastReceivedAtMs: number
  /** How long the client has had deliveries without acknowledging any, as sampled by `ConnectionWatch`. */
  unresponsiveMs = 0
  /** See input-pattern.ts. */
  rapidInputs = 0
  /** The client id from CONNECT, or the assigned one. */
  clientId: ClientId | undefined
  /** The unverified user name from CONNECT; undefined if it looks like a token, which must not be logged. */
  claimedUsername: string | undefined
  /** The authenticated user name; undefined for an anonymous client. */
  username: string | undefined
  /** Undefined in the root namespace. Once it is set, `clientId` is the full id. */
  tenant: string | undefined
  /** What authentication granted, such as ACL rules and an expiry. */
  grant: Grant | undefined
  /** Undefined unless CONNECT named an authentication method. */
  authentication: ClientAuthentication | undefined
  /** Undefined without an authorization service, and for in-process clients. */
  authorization: ClientAuthorization | undefined
  /** Packet identifiers of QoS 2 messages published on this connection and not yet released. */
  openReceives: Set<number> | undefined
  topicAliases: Map<number, string> | undefined
  /** Set only if publish rate limits are configured and the client is not in-process. */
  throttle: PublishThrottle | undefined
  /** Set while something may delay a PUBLISH. */
  publishGate: PublishGate | undefined
  /** The outcome of the `onPublish` call for the PUBLISH that is to be retried. */
  hookVerdict: HookVerdict | undefined
  /** Set while input outlives the closed connection. */
  detachedInput: DetachedInput | undefined
  /** Input that was read ahead while processing was paused (read-ahead.ts). Dropped once processing has caught up. */
  backlog: InputBacklog | undefined
  /** Exists only while a packet is incomplete or processing is paused. */
  #framer: PacketFramer | undefined
  /** Set once the client has stopped sending. */
  #inputEnd: InputEnd | undefined
  #hasReceived = false
  #mayAcknowledge: boolean | undefined
  /** False while the broker has paused processing, during which the keep-alive timeout does not apply. */
  isReading = true
  /** QoS 0 messages that were dropped for this client. */
  droppedCount = 0

  constructor(stream: ByteStream, services: ClientServices, listener?: string) {
    super(stream, services)
    this.listener = listener
    this.openedAtMs = this.lastReceivedAtMs = this.#now()
    stream.listen(this)
  }

  /** Whether the node may acknowledge, cached per input chunk. The lease is checked again before output is sent. */
  get mayAcknowledge(): boolean {
    return (this.#mayAcknowledge ??= this.services.ownership.mayAcknowledge())
  }

  get source(): PublishSource {
    return this.link === undefined ? sources.client : sources.link
  }

  get rights(): PublishOrigin['rights'] {
    return this.detachedInput?.rights ?? this.session?.rights
  }

  get late(): PublishOrigin['late'] {
    return this.detachedInput?.late
  }

  get isAbandoned(): boolean {
    return this.state === 'closed' && this.detachedInput === undefined
  }

  get remote(): string {
    return this.stream.remote
  }

  get isLimited(): boolean {
    return this.throttle?.isExceeded === true
  }

  get hasBufferedPublish(): boolean {
    return this.#framer !== undefined && containsPublish(this.#framer.incomplete, 0)
  }

  get hasUnprocessedInput(): boolean {
    return (this.#framer?.incomplete.length ?? 0) > 0 || this.backlog?.isEmpty === false
  }

  protected get inputBytes(): number {
    return (this.#framer?.allocatedBytes ?? 0) + (this.backlog?.byteCount ?? 0)
  }

  onData(chunk: Uint8Array): void {
    if (this.state === 'closed') return
    const foreign = this.state === 'new' && !this.#hasReceived ? foreignProtocolOf(chunk) : undefined
    if (foreign !== undefined) {
      this.services.stats.packetFaults++
      this.abort('not-mqtt', foreign)
      return
    }
    this.#hasReceived = true
    const nowMs = this.#now()
    const { coalescing } = this.services.clock
    if (coalescing !== undefined) reportInput(this, chunk, nowMs, coalescing)
    this.lastReceivedAtMs = nowMs
    if (this.state === 'new') this.connectAtMs = Math.floor(this.stream.firstInputAtMs ?? nowMs)
    this.services.stats.bytesReceived += chunk.length
    if (this.backlog === undefined) {
      this.#feed(chunk)
    } else {
      this.hasCopied = false
      this.backlog.push(chunk)
    }
    if (this.#framer !== undefined || this.backlog !== undefined) this.onInputBuffered()
    if (this.isReading) return
    // A CONNECT stops waiting for admission once a PUBLISH follows it.
    if (this.state === 'new' && this.hasBufferedPublish) this.continueReading()
    else this.#readAhead()
  }

  onInputBuffered(): void {
    this.lastReceivedAtMs = this.#now() // a WebSocket passes nothing to `onData` until its message is complete
    this.services.room.noteStored?.()
  }

  onPacket(bytes: Uint8Array, start: number, bodyStart: number, end: number): SinkAction {
    const { throttle } = this
    const first = bytes[start] as number
    const action = this.backlog?.isFlushing === true ? flushActionFor(first) : throttle?.actionFor(first)
    const answer = action ?? handlePacket(this, bytes, start, bodyStart, end)
    if (answer !== 'retry') {
      this.services.stats.packetsReceived++
      throttle?.taken(first, end - start)
    }
    if (answer === 'pause' || answer === 'retry') this.stopReading()
    return answer
  }

  onEnd(): void {
    this.#paceEndOfInput(undefined, true)
  }

  onClose(error: string | undefined): void {
    if (this.state === 'closed') this.services.lingering.delete(this)
    else this.#paceEndOfInput(error, false)
  }

  /** Applies the negotiated terms. Called after CONNACK has been queued. */
  established(session: Session, terms: ConnectionTerms): void {
    this.state = 'connected'
    this.session = session
    this.silenceMaxMs = terms.silenceMaxMs
    this.services.connectMemory.release(this)
    this.services.connectLimits.connected(session.clientId)
    if (this.#framer !== undefined) {
      this.#framer.isAccepted = true
      this.#framer.packetBytesMax = this.link?.packetBytesMax ?? this.services.options.packetBytesMax
    }
    this.throttle = PublishThrottle.of(this)
    this.sender =
      this.tenant === undefined
        ? new PublishSender(terms, this, this.services)
        : new TenantSender(this.tenant, terms, this, this.services)
    session.client = this.sender
    PublishGate.awaitMigration(this, session)
    this.services.sessions.detachedInputs.get(session.clientId)?.whenDone(PublishGate.of(this).hold())
    this.continueReading()
  }

  stopReading(): void {
    this.isReading = false
    this.stream.pause()
  }

  continueReading(): void {
    if (this.state === 'closed') return this.detachedInput?.resume()
    if (this.isReading) return
    this.isReading = true
    this.lastReceivedAtMs = this.#now() // the pause does not count against the keep-alive
    if (this.backlog === undefined) this.stream.resume()
    this.#mayAcknowledge = undefined
    const fault = this.#framer?.resume(this)
    if (this.#framer?.isIdle === true) this.#framer = undefined
    if (fault !== undefined) this.fail(fault)
    if (this.backlog !== undefined) this.#drainBacklog(this.backlog)
    if (!this.isReading) this.#readAhead()
    this.#inputEnd?.closeWhenDrained()
  }

  /** Reads ahead whatever has paused the connection, so that PINGREQ is answered. */
  onLongPause(): void {
    this.#readAhead(true)
  }

  override flush(): void {
    super.flush()
    if (!this.isReading) this.#readAhead()
  }

  /** Closes the connection for a fault, such as a protocol violation, reporting the reason if the protocol version allows. */
  fail(fault: PacketFault): void {
    if (this.state === 'closed') return
    this.services.stats.packetFaults++
    if (this.state === 'connected') this.disconnect(fault.reasonCode, fault.detail)
    else this.refuse(encodeFaultConnack(this.version, fault), fault.reasonCode, fault.detail)
  }

  /**
   * Closes the connection from the broker's side. Established MQTT 5 clients get a DISCONNECT with the reason and server reference,
   * as far as their maximum packet size allows [MQTT-3.14.2-3]. If a suspended node is withholding the connection's output, the
   * DISCONNECT is discarded with it. The will is handled as after a lost connection, unless `withWill` is false. For temporary causes,
   * see `closesSilently`.
   */
  disconnect(reasonCode: number, detail: string, options: DisconnectOptions = {}): void {
    if (endCauseOf(reasonCode) === 'leaving') this.#flushBacklog(true)
    if (this.state === 'closed') return
    const { withWill = true, serverReference, inLog = detail } = options
    reportEnd(this, endCauseOf(reasonCode), inLog)
    if (this.state === 'connected' && this.version === 5 && !closesSilently(this, reasonCode, options)) {
      const packet = encodeDisconnect(this.packetBytesMax, reasonCode, detail, serverReference)
      if (packet.length <= this.packetBytesMax) this.out.append(packet)
    }
    this.#close(detail, withWill)
    this.services.presence?.closed(this, endCauseOf(reasonCode), reasonCode)
  }

  noteDropped(detail: string): void {
    const { clientId } = this
    if (this.droppedCount++ > 0 || clientId === undefined) return
    this.services.events?.record({ kind: 'dropping', clientId, detail })
  }

  takeOver(detail: string): void {
    this.#flushBacklog(this.throttle?.mayFlush !== false)
    if (this.state !== 'closed') this.services.stats.sessionsTakenOver++
    // A suspended node also loses sessions to the leader's cleanup, in which case no other connection replaces this one.
    this.disconnect(reason.sessionTakenOver, detail, { isTemporary: this.isSuspended })
  }

  closeWithoutWill(detail: string): void {
    this.disconnect(reason.serverBusy, detail, { withWill: false })
  }

  shed(detail: string): void {
    this.disconnect(reason.quotaExceeded, detail)
    this.stream.destroy()
    this.#framer = undefined
    this.services.lingering.delete(this)
  }

  /** Closes the connection after the client has sent DISCONNECT. */
  leave(withWill: boolean): void {
    const detail = 'disconnected by the client'
    this.services.connectLimits.left(this.clientId ?? '')
    reportEnd(this, 'left', detail)
    this.#close(detail, withWill)
    this.services.presence?.closed(this, 'left')
  }

  /**
   * Refuses CONNECT with the encoded CONNACK, unless that is too large for the client, and closes [MQTT-3.2.2-7]. `detail` goes only to the
   * log and to client events, and may contain information that the client must not see. For temporary causes, see `closesSilently`.
   */
  refuse(
    connack: Uint8Array | undefined,
    reasonCode: number,
    detail: string,
    cause: ClosingCause = {},
  ): void {
    if (this.state === 'closed') return
    reportEnd(this, endCauseOf(reasonCode), detail)
    const fits = connack !== undefined && connack.length <= this.packetBytesMax
    if (fits && !closesSilently(this, reasonCode, cause)) this.out.append(connack)
    this.#close(detail, false)
  }

  /** Closes the connection without sending anything. */
  abort(cause: EndCause, detail: string): void {
    if (this.state === 'closed') return
    reportEnd(this, cause, detail)
    this.discardOutput()
    this.#close(detail, true)
    this.services.presence?.closed(this, cause)
  }

  /** Closes the connection after its input has ended without DISCONNECT. */
  closeAsLost(detail: string): void {
    reportEnd(this, this.#hasReceived ? 'lost' : 'silent', detail)
    this.#close(detail, true)
    this.services.presence?.closed(this, 'lost')
  }

  /** Closes a connection that was not established within the CONNECT timeout. */
  abandon(): void {
    if (this.state === 'claiming') this.abort('unavailable', 'timed out claiming the session')
    else if (!this.isReading) this.abort('unavailable', 'the CONNECT timed out waiting for admission')
    else if (this.#hasReceived) this.abort('bad-packet', 'no complete CONNECT in time')
    else this.abort('silent', 'no CONNECT in time')
  }

  #close(detail: string, withWill: boolean): void {
    this.sendFinalOutput()
    this.state = 'closed' // set first, because the stream may call back synchronously
    if (this.pendingBytes > 0 && this.#inputEnd?.isWritable !== false) this.services.lingering.add(this)
    this.stream.end()
    this.services.connectMemory.release(this)
    this.throttle?.stop()
    if (this.detachedInput === undefined) this.backlog?.clear()
    this.#inputEnd?.cancel()
    this.releaseOutput()
    this.services.sessions.onConnectionClosed(this, detail, withWill)
  }

  onRefused(slot: AcknowledgementSlot, refusal: Refusal): void {
    handleRefusal(this, slot, refusal)
  }

  #feed(chunk: Uint8Array): void {
    const framer = (this.#framer ??= this.#newFramer())
    this.#mayAcknowledge = undefined
    const found = framer.feed(chunk, this)
    this.hasCopied = framer.hasCopied
    const fault = framer.isAccepted ? found : faultBeforeConnect(this, framer, found)
    if (framer.isIdle) this.#framer = undefined
    if (fault !== undefined) this.fail(fault)
  }

  /** Called while packet processing is paused. */
  #readAhead(isLongPause = false): void {
    if (this.state === 'closed') return
    if (this.state !== 'connected') return readAheadBeforeConnack(this, this.#framer?.incomplete.length ?? 0)
    if (this.backlog === undefined) {
      if (!isLongPause && !needsReadAhead(this)) return
      this.backlog = newBacklog(this)
      if (this.#framer !== undefined) this.backlog.scan(this.#framer.incomplete)
    }
    if (isLongPause) this.backlog.isExtended = this.throttle === undefined
    readAhead(this, this.backlog)
  }

  #drainBacklog(backlog: InputBacklog): void {
    for (let byteCount = 0; this.isReading && this.state !== 'closed';) {
      if (byteCount >= BACKLOG_BYTES_PER_TURN && !backlog.isFlushing) {
        this.stopReading()
        this.services.clock.defer(() => this.continueReading())
        return
      }
      const chunk = backlog.shift()
      if (chunk === undefined) {
        this.backlog = undefined
        this.stream.resume()
        return
      }
      byteCount += chunk.length
      this.#feed(chunk)
    }
  }

  /**
   * Publishes the messages that wait for a rate limit or a barrier at once, before a takeover or shutdown would discard them. The flush
   * ends early if back-pressure or a suspension pauses processing, or a message needs an answer (publish-gate.ts).
   */
  #flushBacklog(mayPublish: boolean): void {
    const backlog = this.backlog
    if (backlog === undefined || backlog.isFlushing || this.state === 'closed') return
    const isDelayed = this.throttle !== undefined || this.publishGate?.isBlocking === true
    backlog.isFlushing = true
    backlog.routes?.clear() // the flush skips their SUBSCRIBE packets
    this.publishGate?.skipBarriers()
    this.throttle?.stop()
    if (mayPublish && isDelayed) this.continueReading()
    if (this.isAbandoned) return
    if (this.publishGate?.isBlocking === true && this.#framer)
      DetachedInput.start(this, this.#framer, backlog)
    if (backlog.hasNormalDisconnect) this.leave(false)
  }

  #paceEndOfInput(error: string | undefined, isWritable: boolean): void {
    const { admission } = this.services
    // A client that is still connecting is closed at once, so that no further work is spent on it.
    if (admission === undefined || this.state !== 'connected') this.#endInput(error, isWritable)
    else admission.paceClose(() => this.#endInput(error, isWritable))
  }

  #endInput(error: string | undefined, isWritable: boolean): void {
    this.#inputEnd?.cancel()
    this.#inputEnd = new InputEnd(this, error, isWritable)
    this.#inputEnd.closeWhenDrained()
  }

  #newFramer(): PacketFramer {
    if (this.state !== 'connected') return new PacketFramer(limits.connectPacketBytesMax)
    return new PacketFramer(this.link?.packetBytesMax ?? this.services.options.packetBytesMax, true)
  }

  /** Returns the clock time rounded down, because V8 stores small integers without a heap allocation. */
  #now(): number {
    return Math.floor(this.services.clock.now())
  }
}
