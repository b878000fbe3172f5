/**
 * The sending half of a `ClientConnection`: it batches output and releases acknowledgements in order. It is a base class, so that an idle
 * client costs no further object.
 *
 * Invariants: acknowledgements and QoS 1 and 2 deliveries are sent only in an event loop turn in which the node may acknowledge; nothing is
 * sent after the connection has closed.
 */
import type { ByteStream } from '../../../core/ports/byte-stream.ts'
import type { HeldMemory } from '../../../core/ports/memory.ts'
import { AcknowledgementQueue, type AcknowledgementSlot } from './acknowledgement-queue.ts'
import type { ConnectionServices } from './connection-services.ts'
import { heldMemoryOf, NO_MEMORY } from './held-memory.ts'
import { OUTPUT_CHUNK_BYTES, OutputBuffer } from './output-buffer.ts'
import type { Flushable } from './output-scheduler.ts'
import type { PublishSender } from './publish-sender.ts'
import { RetainedDelivery } from '../retained/retained-delivery.ts'
import { reason } from '../reason-codes.ts'
import type { Session } from '../session/session.ts'
import { acknowledgementBytes, writeAcknowledgement } from '../wire/acknowledgement-codec.ts'
import { responseTooLarge } from '../wire/control-encoder.ts'
import { ANY_PACKET_BYTES, packetType, type PacketFault, type ProtocolVersion } from '../wire/packet-types.ts'
import type { ConnectionState, Responder } from './connection-roles.ts'

type OutputServices = Pick<
  ConnectionServices,
  'clock' | 'journal' | 'options' | 'ownership' | 'pool' | 'retained' | 'room' | 'scheduler' | 'stats'
>

export abstract class ConnectionOutput<Services extends OutputServices> implements Flushable, Responder {
  readonly stream: ByteStream
  readonly services: Services
  state: ConnectionState = 'new'
  version: ProtocolVersion = 4
  /** The client's maximum packet size; larger packets are never sent [MQTT-3.1.2-24]. */
  packetBytesMax = ANY_PACKET_BYTES
  session: Session | undefined
  protected sender: PublishSender | undefined
  /** See `PublisherOrder`. */
  hasPublishedQos0 = false
  pendingRetained: RetainedDelivery | undefined
  /** Exists only while output is pending or the stream may still be using its buffers. */
  #output: OutputBuffer | undefined
  protected acknowledgements: AcknowledgementQueue | undefined
  #isMarked = false
  /** True if the session has messages that are waiting for a journal commit. */
  #awaitsStore = false
  /** True if reading is to resume once enough pending acknowledgements have been sent; see `awaitAcknowledgements`. */
  #awaitsAcknowledgements = false

  constructor(stream: ByteStream, services: Services) {
    this.stream = stream
    this.services = services
  }

  /** Memory of the input that has been read and not processed. */
  protected abstract get inputBytes(): number
  abstract continueReading(): void
  abstract disconnect(reasonCode: number, detail: string): void
  abstract fail(fault: PacketFault): void

  /** Number of queued responses of any type, including SUBACK. */
  get unacknowledgedCount(): number {
    return this.acknowledgements?.length ?? 0
  }

  /** True if a slow subscriber or a backlogged store is applying back-pressure to this publisher. */
  get isHeld(): boolean {
    return this.acknowledgements?.isHeld(this.services.journal) === true
  }

  get isHeldBySubscriber(): boolean {
    return (this.acknowledgements?.heldCount ?? 0) > 0
  }

  get outputLength(): number {
    return this.#output?.length ?? 0
  }

  get pendingBytes(): number {
    return this.stream.pendingBytes
  }

  /** True if this is the session's current connection. */
  get isAttached(): boolean {
    return this.session !== undefined && this.session.client === this.sender
  }

  /** In-process clients count as holding nothing, because they must not be shed. */
  get heldMemory(): HeldMemory {
    const { isInProcess, pendingBytes, bufferedInputBytes = 0 } = this.stream
    if (isInProcess === true) return NO_MEMORY
    const output = this.#output?.backlog?.memoryOf(pendingBytes) ?? {
      heapBytes: 0,
      bufferBytes: pendingBytes,
    }
    return heldMemoryOf(
      output,
      this.inputBytes + bufferedInputBytes,
      this.isAttached ? this.session : undefined,
    )
  }

  onDrain(): void {
    if (this.pendingBytes === 0) this.#output?.reclaim()
    this.sender?.drained()
    this.continueSending()
  }

  /** Resumes deliveries after the client has read or acknowledged earlier ones. */
  continueSending(): void {
    this.session?.pump()
    this.pendingRetained?.pump()
  }

  /** Returns the sender of new subscriptions' retained messages, creating it on first use. */
  retainedDelivery(session: Session): RetainedDelivery {
    return (this.pendingRetained ??= new RetainedDelivery(session, this.services, () =>
      // Deferred, because a message may be in the middle of being routed to this session.
      this.services.clock.defer(() =>
        this.disconnect(
          reason.serverBusy,
          'the worker that supplied its retained messages has failed; subscribe again',
        ),
      ),
    ))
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
    this.acknowledgements ??= new AcknowledgementQueue(this)
    return this.acknowledgements.open(type, packetId, bytes)
  }

  /** For a slot from `openSlot`, call it once all dependencies of the slot have been registered. */
  scheduleFlush(): void {
    if (this.#isMarked || this.state === 'closed') return
    this.#isMarked = true
    this.services.scheduler.mark(this)
  }

  /** Sends PUBREL. For a journaled session it first waits for the commit, so that the release survives a crash. */
  sendRelease(packetId: number, reasonCode: number): void {
    const slot = this.openSlot(packetType.pubrel, packetId)
    slot.reasonCode = reasonCode
    if (this.session?.isJournaled === true) slot.requireCommitted(this.services.journal.appended)
    this.scheduleFlush()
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
    this.out.append(bytes)
    this.written(false)
  }

  reserve(byteCount: number): Buffer {
    return this.out.reserve(byteCount)
  }

  appendRun(source: Uint8Array, start: number, end: number): void {
    if (this.out.wouldCopy(source, start)) this.#sendOutput()
    this.out.appendRun(source, start, end)
    this.written(false)
  }

  sendShared(payload: Uint8Array, isGuarded: boolean): void {
    this.out.appendRun(payload, 0, payload.length)
    if (isGuarded) this.out.guarded = true
    this.#sendOutput(true)
    this.scheduleFlush()
  }

  written(isGuarded: boolean): void {
    if (isGuarded) this.out.guarded = true
    if (this.outputLength >= OUTPUT_CHUNK_BYTES) this.#sendOutput()
    this.scheduleFlush()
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
  }

  onSettled(): void {
    if (this.state !== 'closed') this.scheduleFlush()
    else if (this.acknowledgements?.unsettledCount === 0) this.session?.publications.settled(this)
  }

  onBackpressureChanged(): void {
    this.scheduleFlush()
  }

  protected sendFinalOutput(): void {
    // Output that a suspended node is withholding must not be flushed by the close.
    if (this.#output?.guarded === true && !this.services.ownership.mayAcknowledge()) this.#output.discard()
    if (this.outputLength > 0) this.out.flushTo(this.stream)
  }

  /** Called once the connection has closed. */
  protected releaseOutput(): void {
    this.#output?.discard()
    this.pendingRetained?.close()
    this.pendingRetained = undefined
    this.services.scheduler.forget(this)
    // A session migration must wait until all destinations have accepted this connection's publishes.
    if ((this.acknowledgements?.unsettledCount ?? 0) > 0) this.session?.publications.awaitSettlement(this)
  }

  /** Writes the batched output to the stream now. Returns false if a suspended node withholds it. */
  trySendOutput(): boolean {
    this.#sendOutput()
    return this.outputLength === 0
  }

  discardOutput(): void {
    this.#output?.discard()
  }

  /** Writes the batched output to the stream. A suspended node withholds output that has acknowledgements or QoS ≥ 1 messages. */
  #sendOutput(sharesRun = false): void {
    const output = this.#output
    if (output === undefined || output.length === 0) return
    const { ownership, scheduler, stats } = this.services
    // The lease is checked in the same event loop turn in which the bytes are sent (PROTOCOL 3.1).
    if (output.guarded && !ownership.mayAcknowledge()) {
      this.sender?.heldBack()
      scheduler.awaitWake(this)
      return
    }
    stats.bytesSent += output.length
    output.flushTo(this.stream, sharesRun)
    if (!output.isLending) this.#output = undefined
    else if (output.backlog !== undefined) this.services.room.noteStored?.()
  }

  /** Writes the acknowledgements that are ready, in order, unless the node is suspended. */
  #releaseAcknowledgements(): void {
    const queue = this.acknowledgements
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
        this.out.append(bytes)
      } else {
        const at = this.outputLength
        const buffer = this.out.reserve(acknowledgementBytes(this.version, reasonCode))
        writeAcknowledgement(buffer, at, this.version, type, packetId, reasonCode)
      }
      this.out.guarded = true
      afterwards?.()
    }
    if (queue.isFinished) this.acknowledgements = undefined
    else if (queue.isHeadWaitingForStore) scheduler.awaitStore(this)
    const isFree = !this.isHeld && queue.length * 2 < this.services.options.receiveMax
    if (this.#awaitsAcknowledgements && isFree) {
      this.#awaitsAcknowledgements = false
      this.services.clock.defer(() => this.continueReading())
    }
  }

  protected get out(): OutputBuffer {
    return (this.#output ??= new OutputBuffer(this.services.pool))
  }
}
