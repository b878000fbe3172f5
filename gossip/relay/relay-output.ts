import type { ByteWriter } from '../../core/byte-writer.ts'
import type { Incarnation, NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { PeerTransport } from '../../core/ports/peer-transport.ts'
import {
  writeAcknowledgement,
  writeEnvelope,
  type Envelope,
  type MergedAcknowledgement,
} from '../wire/envelope-codec.ts'
import { beginEnvelopes } from '../wire/interest-frame-codec.ts'

/** A frame of this size is sent without waiting for the flush. */
const FRAME_BYTES = 56 * 1024
/** A frame for a link with this much queued is dropped, which leaves space for the link's own frames. */
const QUEUED_BYTES_MAX = 1024 * 1024

interface PendingFrame {
  writer: ByteWriter
  /** The latest acknowledgement for each target. It is not written yet, so further members can join it. */
  readonly open: Map<Incarnation, MergedAcknowledgement>
}

/** Collects one frame of relayed records for each next hop. */
export class RelayOutput {
  readonly #transport: PeerTransport
  readonly #scheduleFlush: (flush: () => void) => void
  readonly #pending = new Map<NodeId, PendingFrame>()
  #isFlushDue = false

  constructor(transport: PeerTransport, scheduleFlush: (flush: () => void) => void) {
    this.#transport = transport
    this.#scheduleFlush = scheduleFlush
  }

  addEnvelope(hop: NodeId, envelope: Envelope): void {
    const frame = this.#frameFor(hop)
    writeEnvelope(frame.writer, envelope)
    this.#sendIfFull(hop, frame)
  }

  /** Takes ownership of the acknowledgement, and may add members to it. */
  addAcknowledgement(hop: NodeId, acknowledgement: MergedAcknowledgement): void {
    const { target, sequence, members } = acknowledgement
    const frame = this.#frameFor(hop)
    const open = frame.open.get(target)
    if (open?.sequence === sequence && open.members.length + members.length <= limits.membersMax) {
      open.members.push(...members)
      return
    }
    frame.open.set(target, acknowledgement)
    if (open !== undefined) writeAcknowledgement(frame.writer, open)
    this.#sendIfFull(hop, frame)
  }

  discard(hop: NodeId): void {
    this.#pending.delete(hop)
  }

  flush(): void {
    this.#isFlushDue = false
    for (const [hop, { writer, open }] of this.#pending) {
      this.#pending.delete(hop)
      for (const acknowledgement of open.values()) writeAcknowledgement(writer, acknowledgement)
      this.#send(hop, writer)
    }
  }

  #frameFor(hop: NodeId): PendingFrame {
    if (!this.#isFlushDue) this.#scheduleFlush(() => this.flush())
    this.#isFlushDue = true
    return this.#pending.getOrInsertComputed(hop, () => ({ writer: beginEnvelopes(), open: new Map() }))
  }

  #sendIfFull(hop: NodeId, frame: PendingFrame): void {
    if (frame.writer.length < FRAME_BYTES) return
    this.#send(hop, frame.writer)
    frame.writer = beginEnvelopes()
  }

  #send(hop: NodeId, writer: ByteWriter): void {
    this.#transport.send(hop, 'interest', writer.bytes(), QUEUED_BYTES_MAX)
  }
}
