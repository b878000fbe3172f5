/**
 * Sends a payload to a peer once, however many migrating sessions have it (PROTOCOL 1.15). A frame's large payloads are attached to it,
 * each with an id, and an attachment that the peer already has consists of that id alone. coordination/WIRE.md has the layout.
 *
 * Ids are valid for one generation, which the sender ends to bound the memory on both sides. Invariant: a peer is taken to have a payload
 * only after a frame with its bytes was queued on the current link, which delivers in order.
 */
import { ByteReader, malformed } from '../../core/byte-reader.ts'
import { ByteWriter } from '../../core/byte-writer.ts'
import type { NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { PeerTransport } from '../../core/ports/peer-transport.ts'

export const ATTACHMENTS_BYTE = 16

const GENERATION_MS = 5000
/** Twice the default size of a session's queue. A generation may exceed it by one frame. */
const GENERATION_BYTES = 32 * 1024 * 1024

interface ReceivedPayloads {
  readonly generation: number
  readonly byId: Map<number, Uint8Array>
  byteCount: number
}

type SendFrame = (nodeId: NodeId, frame: Uint8Array) => boolean

export class AttachedPayloads {
  readonly #clock: Clock
  readonly #sendFrame: SendFrame
  #generation = 0
  /** Keyed by identity, because sessions with the same payload share its buffer. */
  readonly #ids = new Map<Uint8Array, number>()
  #byteCount = 0
  /** The ids that each peer has. An empty set marks a peer that has yet to be told that its generation has ended. */
  readonly #sent = new Map<NodeId, Set<number>>()
  readonly #received = new Map<NodeId, ReceivedPayloads>()
  #timer: Timer | undefined

  constructor(transport: Pick<PeerTransport, 'addPeerListener'>, clock: Clock, sendFrame: SendFrame) {
    this.#clock = clock
    this.#sendFrame = sendFrame
    transport.addPeerListener({
      onPeerUp: () => undefined,
      onPeerDown: ({ nodeId }) => {
        this.#sent.delete(nodeId)
        this.#received.delete(nodeId)
      },
    })
  }

  /** Returns false when `PeerTransport.send` does. */
  send(nodeId: NodeId, frame: Uint8Array, payloads: readonly Uint8Array[]): boolean {
    if (this.#byteCount >= GENERATION_BYTES) this.#endGeneration()
    this.#scheduleEnd()
    const sent = this.#sent.get(nodeId) ?? new Set()
    const added = new Set<number>()
    const writer = this.#header(payloads.length)
    for (const payload of payloads) {
      const id = this.#idOf(payload)
      if (sent.has(id) || added.has(id)) writer.uint32(id).uint32(0)
      else writer.uint32(id).uint32(payload.length).raw(payload)
      added.add(id)
    }
    if (!this.#sendFrame(nodeId, writer.raw(frame).bytes())) return false
    for (const id of added) sent.add(id)
    this.#sent.set(nodeId, sent)
    return true
  }

  /** Reads the bytes after the type byte. Returns undefined if they are malformed. `frame` is empty if they only end a generation. */
  receive(nodeId: NodeId, bytes: Uint8Array): { payloads: Uint8Array[]; frame: Uint8Array } | undefined {
    return new ByteReader(bytes).readAll(reader => {
      const generation = reader.uint32()
      const known = this.#received.get(nodeId)
      const received: ReceivedPayloads =
        known?.generation === generation ? known : { generation, byId: new Map(), byteCount: 0 }
      this.#received.set(nodeId, received)
      const payloads = reader.list(() => readAttachment(reader, received), reader.uint16())
      return { payloads, frame: reader.rest() }
    })
  }

  close(): void {
    this.#timer?.cancel()
  }

  #header(count: number): ByteWriter {
    return new ByteWriter().uint8(ATTACHMENTS_BYTE).uint32(this.#generation).uint16(count)
  }

  #idOf(payload: Uint8Array): number {
    const known = this.#ids.get(payload)
    if (known !== undefined) return known
    const id = this.#ids.size
    this.#ids.set(payload, id)
    this.#byteCount += payload.length
    return id
  }

  #scheduleEnd(): void {
    this.#timer ??= this.#clock.schedule(GENERATION_MS, () => this.#endGeneration())
  }

  #endGeneration(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    this.#generation++
    this.#ids.clear()
    this.#byteCount = 0
    for (const [nodeId, ids] of this.#sent) {
      ids.clear()
      if (this.#sendFrame(nodeId, this.#header(0).bytes())) this.#sent.delete(nodeId)
      else this.#scheduleEnd()
    }
  }
}

function readAttachment(reader: ByteReader, received: ReceivedPayloads): Uint8Array {
  const id = reader.uint32()
  const length = reader.uint32()
  if (length === 0) return received.byId.get(id) ?? malformed()
  received.byteCount += length
  if (received.byteCount > GENERATION_BYTES + limits.peerFrameBytesMax) malformed()
  const payload = Buffer.from(reader.raw(length))
  received.byId.set(id, payload)
  return payload
}
