/**
 * One client's network connection.
 *
 * It frames input, dispatches each packet to its handler in `handlers/`, batches output, and owns the connection state
 * (`new` → `authenticating`, if required → `claiming` → `connected` → `closed`). State that outlives the connection is
 * in `Session`. Invariants: CONNECT is the first packet processed; acknowledgements and QoS 1 and 2 deliveries are sent
 * only in an event loop turn in which the node may acknowledge; nothing is sent after the connection has closed.
 */
import type { EndCause } from '../../../core/logging/connection-end-log.ts'
import type { ClientId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import type { Grant } from '../../../core/ports/access-policy.ts'
import type { ByteStream, ByteStreamListener } from '../../../core/ports/byte-stream.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { LinkReceiver } from '../bridges/link-receiver.ts'
import { AcknowledgementQueue, type AcknowledgementSlot } from './acknowledgement-queue.ts'
import type { ClientAuthentication } from './client-authentication.ts'
import { faultBeforeConnect } from '../handlers/before-connect.ts'
import { foreignProtocolOf } from './foreign-protocol.ts'
import { InputBacklog } from './input-backlog.ts'
import { handlePacket } from '../handlers/packet.ts'
import type { ConnectionServices } from './connection-services.ts'
import { OUTPUT_CHUNK_BYTES, OutputBuffer } from './output-buffer.ts'
import type { Flushable } from './output-scheduler.ts'
import { PublishThrottle } from './publish-throttle.ts'
import { PublishSender, type PacketOutput, type SendingTerms } from './publish-sender.ts'
import { needsReadAhead, readAhead } from './read-ahead.ts'
import { endCauseOf, reason } from '../reason-codes.ts'
import { RetainedDelivery } from '../retained/retained-delivery.ts'
import type { Session } from '../session/session.ts'
import type { Will } from '../session/will.ts'
import { acknowledgementBytes, writeAcknowledgement } from '../wire/acknowledgement-codec.ts'
import { responseTooLarge, encodeDisconnect, encodeFaultConnack, pingresp } from '../wire/control-encoder.ts'
import { PacketFramer, type PacketSink, type SinkAction } from '../wire/packet-framer.ts'
import { ANY_PACKET_BYTES, packetType, type PacketFault, type ProtocolVersion } from '../wire/packet-types.ts'
import { sources, type PublishOrigin, type PublishSource } from '../publish-origin.ts'
import { endRefusedExchange } from '../handlers/refused-exchange.ts'

export type ConnectionState = 'new' | 'authenticating' | 'claiming' | 'connected' | 'closed'

/** The values negotiated in CONNECT and CONNACK. */
export interface ConnectionTerms extends SendingTerms {
  /** 1.5 × the effective keep-alive; 0 disables the timeout. */
  readonly silenceMaxMs: number
}

interface DisconnectOptions {
  readonly withWill?: boolean
  readonly serverReference?: string | undefined
  /** Logged instead of `detail`; may contain information that the client must not see. */
  readonly inLog?: string
}

/** The client has stopped sending. Closing may wait for unprocessed input and pending acknowledgements; see `#closeWhenDrained`. */
interface InputEnd {
  readonly detail: string
  /** True after a half-close: the client may still be waiting for acknowledgements. */
  isWritable: boolean
  deadline?: Timer
}

/** How long a half-closed connection waits for its pending acknowledgements. */
const HALF_CLOSE_TIMEOUT_MS = 3000
/** A long backlog is processed in portions, so that other clients are served and a peer's backpressure can arrive in between. */
const BACKLOG_BYTES_PER_TURN = 512 * 1024
/** Reason codes of a node that is stopping, draining or rebalancing. */
const SHUTDOWN_REASONS: readonly number[] = [
  reason.serverShuttingDown,
  reason.useAnotherServer,
  reason.serverMoved,
]

export class ClientConnection
  implements ByteStreamListener, PacketSink, Flushable, PacketOutput, PublishOrigin
{
  readonly stream: ByteStream
  readonly services: ConnectionServices
  /** The name of the `mqtt.listeners` entry that accepted the connection; undefined for standard listeners and in-process clients. */
  readonly listener: string | undefined
  readonly openedAtMs: number
  state: ConnectionState = 'new'
  version: ProtocolVersion = 4
  /** True if subscriptions use bridge semantics: Retain As Published and, unless they are shared, No Local. */
  isBridge = false
  /** Set if the connection is an inbound link from another cluster. */
  link: LinkReceiver | undefined
  /** The client's maximum packet size; larger packets are never sent [MQTT-3.1.2-24]. */
  packetBytesMax = ANY_PACKET_BYTES
  silenceMaxMs = 0
  hasCopied = false
  lastReceivedAtMs: number
  /** The client id from CONNECT, or the assigned one. */
  clientId: ClientId | undefined
  /** The unverified user name from CONNECT; undefined if it looks like a token, which must not be logged. */
  claimedUsername: string | undefined
  session: Session | undefined
  will: Will | undefined
  /** The authenticated user name; undefined for an anonymous client. */
  username: string | undefined
  /** What authentication granted, such as ACL rules and an expiry. */
  grant: Grant | undefined
  /** Undefined unless CONNECT named an authentication method. */
  authentication: ClientAuthentication | undefined
  /** Packet identifiers of QoS 2 messages published on this connection and not yet released. */
  openReceives: Set<number> | undefined
  /** Topics by client-assigned alias. */
  topicAliases: Map<number, string> | undefined
  /** Set only if publish rate limits are configured and the client is not in-process. */
  throttle: PublishThrottle | undefined
  /** Input that was read ahead while processing was paused (read-ahead.ts). Dropped once processing has caught up. */
  backlog: InputBacklog | undefined
  #sender: PublishSender | undefined
  pendingRetained: RetainedDelivery | undefined
  /** Exists only while a packet is incomplete or processing is paused. */
  #framer: PacketFramer | undefined
  /** Exists only while output is pending or the stream may still be using its buffers. */
  #output: OutputBuffer | undefined
  #acknowledgements: AcknowledgementQueue | undefined
  #inputEnd: InputEnd | undefined
  #hasReceived = false
  #mayAcknowledge: boolean | undefined
  #isMarked = false
  /** True if the session has messages that are waiting for a journal commit. */
  #awaitsStore = false
  #isReading = true
  /** True if reading is to resume once enough pending acknowledgements have been sent; see `awaitAcknowledgements`. */
  #awaitsAcknowledgements = false
  #droppedCount = 0

  constructor(stream: ByteStream, services: ConnectionServices, listener?: string) {
    this.stream = stream
    this.services = services
    this.listener = listener
    this.openedAtMs = this.lastReceivedAtMs = this.#now()
    stream.listen(this)
  }

  /**
   * Number of the client's incomplete PUBLISH exchanges, which count against Receive Maximum. MQTT 3 has no such limit and a client
   * may send all its PUBRELs last, so for MQTT 3 this is instead the number of queued acknowledgements of any type, including SUBACK.
   */
  get unacknowledgedCount(): number {
    if (this.version < 5) return this.#acknowledgements?.length ?? 0
    return (this.#acknowledgements?.pubackCount ?? 0) + (this.openReceives?.size ?? 0)
  }

  /** Whether the node may acknowledge, cached per input chunk. The lease is checked again before output is sent. */
  get mayAcknowledge(): boolean {
    return (this.#mayAcknowledge ??= this.services.ownership.mayAcknowledge())
  }

  /** True if a slow subscriber or a backlogged store is applying back-pressure to this publisher. */
  get isHeld(): boolean {
    return this.#acknowledgements?.isHeld(this.services.journal) === true
  }

  get source(): PublishSource {
    if (this.version < 5) return sources.mqtt3Client
    return this.link === undefined ? sources.client : sources.link
  }

  get rights(): PublishOrigin['rights'] {
    return this.session?.rights
  }

  get isHeldBySubscriber(): boolean {
    return (this.#acknowledgements?.heldCount ?? 0) > 0
  }

  /** False while the broker has paused processing, during which the keep-alive timeout does not apply. */
  get isReading(): boolean {
    return this.#isReading
  }

  /** True if this is the session's current connection. */
  get isAttached(): boolean {
    return this.session !== undefined && this.session.client === this.#sender
  }

  get remote(): string {
    return this.stream.remote
  }

  get isLimited(): boolean {
    return this.throttle?.isExceeded === true
  }

  get outputLength(): number {
    return this.#output?.length ?? 0
  }

  get pendingBytes(): number {
    return this.stream.pendingBytes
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
    this.lastReceivedAtMs = this.#now()
    this.services.stats.bytesReceived += chunk.length
    if (this.backlog === undefined) {
      this.#feed(chunk)
    } else {
      this.hasCopied = false
      this.backlog.push(chunk)
    }
    if (!this.#isReading) this.#readAhead()
  }

  onPacket(bytes: Uint8Array, start: number, bodyStart: number, end: number): SinkAction {
    const { throttle } = this
    const throttled = throttle?.actionFor(bytes[start] as number)
    const answer = throttled ?? handlePacket(this, bytes, start, bodyStart, end)
    if (answer !== 'retry') {
      this.services.stats.packetsReceived++
      throttle?.taken(bytes[start] as number, end - start)
    }
    if (answer === 'pause' || answer === 'retry') this.#stopReading()
    return answer
  }

  onDrain(): void {
    this.#sender?.drained()
    this.continueSending()
  }

  onEnd(): void {
    this.#endInput(undefined, true)
  }

  onClose(error: string | undefined): void {
    if (this.state !== 'closed') this.#endInput(error, false)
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
      this.#framer.packetBytesMax = this.services.options.packetBytesMax
    }
    this.throttle = PublishThrottle.of(this)
    this.#sender = new PublishSender(terms, this, this.services)
    session.client = this.#sender
    this.continueReading()
  }

  continueReading(): void {
    if (this.#isReading || this.state === 'closed') return
    this.#isReading = true
    this.lastReceivedAtMs = this.#now() // the pause does not count against the keep-alive
    if (this.backlog === undefined) this.stream.resume()
    this.#mayAcknowledge = undefined
    const fault = this.#framer?.resume(this)
    if (this.#framer?.isIdle === true) this.#framer = undefined
    if (fault !== undefined) this.fail(fault)
    if (this.backlog !== undefined) this.#drainBacklog(this.backlog)
    if (!this.isReading) this.#readAhead()
    if (this.#inputEnd !== undefined) this.#closeWhenDrained(this.#inputEnd)
  }

  /** Resumes deliveries after the client has read or acknowledged earlier ones. */
  continueSending(): void {
    this.session?.pump()
    this.pendingRetained?.pump()
  }

  /** Returns the sender of new subscriptions' retained messages, creating it on first use. */
  retainedDelivery(session: Session): RetainedDelivery {
    return (this.pendingRetained ??= new RetainedDelivery(session, this.services.retained))
  }

  /** Resumes reading when a node-wide condition clears: the node begins to serve, a suspension ends, or forwarding queues have space. */
  awaitWake(): void {
    this.services.scheduler.awaitWake(this)
  }

  /** Resumes reading once fewer than half of `receiveMax` acknowledgements are pending and `isHeld` is false. */
  awaitAcknowledgements(): void {
    this.#awaitsAcknowledgements = true
  }

  /** Queues an ordered response: the encoded `bytes`, or an acknowledgement of `type`. */
  openSlot(type: number, packetId: number, bytes?: Uint8Array): AcknowledgementSlot {
    this.#acknowledgements ??= new AcknowledgementQueue(this)
    return this.#acknowledgements.open(type, packetId, bytes)
  }

  /** Schedules a flush. Call it once all dependencies of a slot from `openSlot` have been registered. */
  slotReady(): void {
    this.#mark()
  }

  /** Sends PUBREL. For a journaled session it first waits for the commit, so that the release survives a crash. */
  sendRelease(packetId: number, reasonCode: number): void {
    const slot = this.openSlot(packetType.pubrel, packetId)
    slot.reasonCode = reasonCode
    if (this.session?.isJournaled === true) slot.requireCommitted(this.services.journal.appended)
    this.slotReady()
  }

  awaitStore(): void {
    this.#awaitsStore = true
    this.services.scheduler.awaitStore(this)
  }

  /** Returns a fault if a mandatory response of this size exceeds the client's maximum packet size. */
  oversizeFault(byteCount: number): PacketFault | undefined {
    return byteCount > this.packetBytesMax ? responseTooLarge : undefined
  }

  /** Sends a response that need not wait for a commit or for peers, after any acknowledgements that are ready. */
  send(bytes: Uint8Array): void {
    if (this.state === 'closed') return
    const fault = this.oversizeFault(bytes.length)
    if (fault !== undefined) {
      this.fail(fault)
      return
    }
    this.#releaseAcknowledgements()
    this.services.stats.answersSent++
    this.#out.append(bytes)
    this.written(false)
  }

  reserve(byteCount: number): Buffer {
    return this.#out.reserve(byteCount)
  }

  appendRun(source: Uint8Array, start: number, end: number): void {
    if (this.#out.wouldCopy(source, start)) this.#sendOutput()
    this.#out.appendRun(source, start, end)
    this.written(false)
  }

  written(isGuarded: boolean): void {
    if (isGuarded) this.#out.guarded = true
    if (this.outputLength >= OUTPUT_CHUNK_BYTES) this.#sendOutput()
    this.#mark()
  }

  flush(): void {
    this.#isMarked = false
    if (this.state === 'closed') return
    this.#releaseAcknowledgements()
    if (this.#awaitsStore) {
      this.#awaitsStore = false
      this.session?.pump()
    }
    this.#sendOutput()
    this.pendingRetained?.pump()
    if (this.pendingRetained?.isDone === true) this.pendingRetained = undefined
    if (!this.#isReading) this.#readAhead()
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
   * DISCONNECT is discarded with it. The will is handled as after a lost connection, unless `withWill` is false.
   */
  disconnect(reasonCode: number, detail: string, options: DisconnectOptions = {}): void {
    if (SHUTDOWN_REASONS.includes(reasonCode)) this.#flushBacklog(true)
    if (this.state === 'closed') return
    const { withWill = true, serverReference, inLog = detail } = options
    this.#note(endCauseOf(reasonCode), inLog)
    if (this.state === 'connected' && this.version === 5) {
      const packet = encodeDisconnect(this.packetBytesMax, reasonCode, detail, serverReference)
      if (packet.length <= this.packetBytesMax) this.#out.append(packet)
    }
    this.#close(detail, withWill)
    this.services.presence?.closed(this, endCauseOf(reasonCode), reasonCode)
  }

  noteDropped(detail: string): void {
    const { clientId } = this
    if (this.#droppedCount++ > 0 || clientId === undefined) return
    this.services.events?.record({ kind: 'dropping', clientId, detail })
  }

  takeOver(detail: string): void {
    this.#flushBacklog(this.throttle?.mayFlush === true)
    if (this.state !== 'closed') this.services.stats.sessionsTakenOver++
    this.disconnect(reason.sessionTakenOver, detail)
  }

  closeWithoutWill(detail: string): void {
    this.disconnect(reason.serverBusy, detail, { withWill: false })
  }

  /** Closes the connection after the client has sent DISCONNECT. */
  leave(withWill: boolean): void {
    const detail = 'disconnected by the client'
    this.services.connectLimits.left(this.clientId ?? '')
    this.#emitEndEvent('left', detail)
    this.#close(detail, withWill)
    this.services.presence?.closed(this, 'left')
  }

  /**
   * Refuses CONNECT with the encoded CONNACK, unless that is too large for the client, and closes [MQTT-3.2.2-7]. `detail` goes only to the
   * log and to client events, and may contain information that the client must not see.
   */
  refuse(connack: Uint8Array | undefined, reasonCode: number, detail: string): void {
    if (this.state === 'closed') return
    this.#note(endCauseOf(reasonCode), detail)
    if (connack !== undefined && connack.length <= this.packetBytesMax) this.#out.append(connack)
    this.#close(detail, false)
  }

  /** Closes the connection without sending anything. */
  abort(cause: EndCause, detail: string): void {
    if (this.state === 'closed') return
    this.#note(cause, detail)
    this.#output?.discard()
    this.#close(detail, true)
    this.services.presence?.closed(this, cause)
  }

  /** Closes a connection that was not established within the CONNECT timeout. */
  abandon(): void {
    if (this.state === 'claiming') this.abort('unavailable', 'timed out claiming the session')
    else if (this.#hasReceived) this.abort('bad-packet', 'no complete CONNECT in time')
    else this.abort('silent', 'no CONNECT in time')
  }

  #note(cause: EndCause, detail: string): void {
    const { clientId, username: user = this.claimedUsername, listener, remote } = this
    this.services.ended.note(cause, { clientId, user, listener, remote, detail })
    this.#emitEndEvent(cause, detail)
  }

  #emitEndEvent(cause: EndCause | 'left', detail: string): void {
    const { clientId, username = this.claimedUsername, remote } = this
    if (clientId === undefined) return
    const isTakenOver = cause === 'taken-over'
    const kind = this.state !== 'connected' ? 'refused' : isTakenOver ? 'taken-over' : 'disconnected'
    const dropped = this.#droppedCount
    this.services.events?.record({ kind, clientId, username, remote, cause, detail, dropped })
  }

  #close(detail: string, withWill: boolean): void {
    // Output that a suspended node is withholding must not be flushed by the close.
    if (this.#output?.guarded === true && !this.services.ownership.mayAcknowledge()) this.#output.discard()
    if (this.outputLength > 0) this.#out.flushTo(this.stream)
    this.state = 'closed' // set first, because the stream may call back synchronously
    this.stream.end()
    this.services.connectMemory.release(this)
    this.throttle?.stop()
    this.backlog?.clear()
    this.#inputEnd?.deadline?.cancel()
    this.#output?.discard()
    this.pendingRetained?.close()
    this.pendingRetained = undefined
    this.services.scheduler.forget(this)
    // A session migration must wait until all destinations have accepted this connection's publishes.
    if ((this.#acknowledgements?.unsettledCount ?? 0) > 0) this.session?.publications.awaitSettlement(this)
    this.services.sessions.onConnectionClosed(this, detail, withWill)
  }

  /** Writes the batched output to the stream. A suspended node withholds output that has acknowledgements or QoS ≥ 1 messages. */
  #sendOutput(): void {
    const output = this.#output
    if (output === undefined || output.length === 0) return
    const { ownership, scheduler, stats } = this.services
    // The lease is checked in the same event loop turn in which the bytes are sent (PROTOCOL 3.1).
    if (output.guarded && !ownership.mayAcknowledge()) {
      this.#sender?.heldBack()
      scheduler.awaitWake(this)
      return
    }
    stats.bytesSent += output.length
    output.flushTo(this.stream)
    if (!output.isLending) this.#output = undefined
  }

  /** Writes the acknowledgements that are ready, in order, unless the node is suspended. */
  #releaseAcknowledgements(): void {
    const queue = this.#acknowledgements
    if (queue === undefined || queue.isEmpty) return
    const { ownership, scheduler, journal, stats } = this.services
    const { committed } = journal
    if (queue.isHeadReady(committed) && !ownership.mayAcknowledge()) {
      scheduler.awaitWake(this)
      return
    }
    while (queue.isHeadReady(committed)) {
      const { bytes, packetType: type, packetId, reasonCode, afterwards } = queue.take(committed)
      stats.answersSent++
      if (bytes !== undefined) {
        this.#out.append(bytes)
      } else {
        const at = this.outputLength
        const buffer = this.#out.reserve(acknowledgementBytes(this.version, reasonCode))
        writeAcknowledgement(buffer, at, this.version, type, packetId, reasonCode)
      }
      this.#out.guarded = true
      afterwards?.()
    }
    if (queue.isFinished) this.#acknowledgements = undefined
    else if (queue.isHeadWaitingForStore) scheduler.awaitStore(this)
    // Not `unacknowledgedCount`: it includes QoS 2 messages whose PUBREL cannot be read until reading resumes.
    const isFree = !this.isHeld && queue.length * 2 < this.services.options.receiveMax
    if (this.#awaitsAcknowledgements && isFree) {
      this.#awaitsAcknowledgements = false
      this.services.clock.defer(() => this.continueReading())
    }
  }

  onSettled(): void {
    if (this.state !== 'closed') this.#mark()
    else if (this.#acknowledgements?.unsettledCount === 0) this.session?.publications.settled(this)
  }

  onRefused(slot: AcknowledgementSlot): void {
    endRefusedExchange(this, slot)
  }

  onBackpressureChanged(): void {
    this.#mark()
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
  #readAhead(): void {
    if (this.state === 'closed') return
    if (this.backlog === undefined) {
      if (!needsReadAhead(this)) return
      this.backlog = new InputBacklog(this.services.connectLimits.backlogTotal, () => this.send(pingresp))
      if (this.#framer !== undefined) this.backlog.scan(this.#framer.incomplete)
    }
    readAhead(this, this.backlog)
  }

  #drainBacklog(backlog: InputBacklog): void {
    for (let byteCount = 0; this.#isReading && this.state !== 'closed';) {
      if (byteCount >= BACKLOG_BYTES_PER_TURN && this.throttle?.isStopped !== true) {
        this.#stopReading()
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
   * Publishes the throttled messages at once, before a takeover or shutdown would discard them. The session may already
   * belong to another connection or node, so packets that change it are skipped. The flush ends at a QoS 2 PUBLISH, which is
   * left for the client to retransmit, or when back-pressure or a suspension pauses processing.
   */
  #flushBacklog(mayPublish: boolean): void {
    const backlog = this.backlog
    if (backlog === undefined || this.throttle?.isStopped !== false) return
    this.throttle.stop()
    if (mayPublish) this.continueReading()
    if (backlog.hasNormalDisconnect && this.state !== 'closed') this.leave(false)
  }

  #endInput(error: string | undefined, isWritable: boolean): void {
    this.#inputEnd?.deadline?.cancel()
    this.#inputEnd = { detail: error ?? 'connection closed by the client', isWritable }
    this.#closeWhenDrained(this.#inputEnd)
  }

  #closeWhenDrained(end: InputEnd): void {
    if (this.state === 'closed') return
    const hasInput = (this.#framer?.incomplete.length ?? 0) > 0 || this.backlog?.isEmpty === false
    // Wait for unprocessed input, except a CONNECT: it could take over the client's next connection.
    if (!this.#isReading && hasInput && this.state !== 'new') return
    if (end.isWritable && this.#acknowledgements?.isEmpty === false) {
      end.deadline ??= this.services.clock.schedule(HALF_CLOSE_TIMEOUT_MS, () => {
        end.isWritable = false
        this.#closeWhenDrained(end)
      })
      this.#stopReading()
      this.awaitAcknowledgements()
      return
    }
    this.#note(this.#hasReceived ? 'lost' : 'silent', end.detail)
    this.#close(end.detail, true)
    this.services.presence?.closed(this, 'lost')
  }

  #newFramer(): PacketFramer {
    const isAccepted = this.state === 'connected'
    const bytesMax = isAccepted ? this.services.options.packetBytesMax : limits.connectPacketBytesMax
    return new PacketFramer(bytesMax, isAccepted)
  }

  get #out(): OutputBuffer {
    return (this.#output ??= new OutputBuffer(this.services.pool))
  }

  /** Returns the clock time rounded down, because V8 stores small integers without a heap allocation. */
  #now(): number {
    return Math.floor(this.services.clock.now())
  }

  #mark(): void {
    if (this.#isMarked || this.state === 'closed') return
    this.#isMarked = true
    this.services.scheduler.mark(this)
  }

  #stopReading(): void {
    this.#isReading = false
    this.stream.pause()
  }
}
