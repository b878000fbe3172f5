/**
 * The `session` channel between members: its single listener dispatches each frame to the handler for its kind.
 *
 * Control frames are JSON objects `{v: 1, type, …}`; bulk frames begin with a type byte other
 * than `{`. coordination/WIRE.md describes both. Invariant: an unknown or malformed frame, or exceeding a member's rate limit,
 * closes the link.
 */
import type { Incarnation, NodeId } from '../../core/ids.ts'
import { type Fields } from '../../core/json-value.ts'
import { limits } from '../../core/limits.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { PeerAddress, PeerTransport } from '../../core/ports/peer-transport.ts'
import { RateLimit } from '../../core/rate-limit.ts'
import { parseRecord } from '../records/json-record.ts'
import type { PartWriter } from '../records/part-writer.ts'
import { AttachedPayloads, ATTACHMENTS_BYTE } from './attached-payloads.ts'
import { Piggybacking } from './piggybacking.ts'

/** A control frame to send; `send` adds the version. */
export interface SessionFrame {
  readonly type: string
  readonly [field: string]: unknown
}

/** Receives the unvalidated fields of a control frame. Returns false if they are invalid for its type. */
export type SessionFrameHandler = (from: PeerAddress, fields: Fields) => boolean

/**
 * Receives the bytes after the type byte; keeping a view of them retains the whole network chunk. Returns false if they are malformed,
 * or `asked` if this node requested them, which exempts them from the sender's byte rate limit.
 */
export type SessionBytesHandler = (
  from: PeerAddress,
  bytes: Uint8Array,
  attachments?: readonly Uint8Array[],
) => boolean | 'asked'

/** Rate limiters for the frames received from one incarnation, kept across reconnects. */
interface Allowance {
  readonly incarnation: Incarnation
  readonly frames: RateLimit
  readonly bytes: RateLimit
}

const VERSION = 1
const OPENING_BRACE = 0x7b

export class SessionChannel {
  readonly piggybacking: Piggybacking
  readonly attached: AttachedPayloads
  /** Links closed because a member exceeded its rate limit. */
  flooded = 0
  readonly #transport: PeerTransport
  readonly #clock: Clock
  readonly #frameHandlers = new Map<string, SessionFrameHandler>()
  readonly #bytesHandlers = new Map<number, SessionBytesHandler>()
  readonly #allowances = new Map<NodeId, Allowance>()

  constructor(transport: PeerTransport, clock: Clock) {
    this.#transport = transport
    this.#clock = clock
    this.piggybacking = new Piggybacking(transport, clock)
    this.attached = new AttachedPayloads(transport, clock, (nodeId, frame) => this.sendBytes(nodeId, frame))
    this.onBytes(ATTACHMENTS_BYTE, (from, bytes) => this.#onAttachments(from, bytes))
    transport.onFrame('session', (from, frame) => this.#onFrame(from, frame))
  }

  /** Registers the only handler for control frames of `type`. Call before the first frame can arrive. */
  onType(type: string, handler: SessionFrameHandler): void {
    if (this.#frameHandlers.has(type)) throw new Error(`session frames of type ${type} have two handlers`)
    this.#frameHandlers.set(type, handler)
  }

  /** Like `onType`, for bulk frames with this leading byte. */
  onBytes(leadingByte: number, handler: SessionBytesHandler): void {
    const isTaken = this.#bytesHandlers.has(leadingByte) || leadingByte === OPENING_BRACE
    if (isTaken) throw new Error(`session frames that begin with ${leadingByte} have two handlers`)
    this.#bytesHandlers.set(leadingByte, handler)
  }

  /** See `Piggybacking.send`. Throws if the frame exceeds `limits.sessionFrameBytesMax`. */
  send(nodeId: NodeId, frame: SessionFrame, mayWait = false): boolean {
    const bytes = Buffer.from(JSON.stringify({ v: VERSION, ...frame }))
    if (bytes.length > limits.sessionFrameBytesMax) throw new Error(`a ${frame.type} frame is too long`)
    return this.piggybacking.send(nodeId, bytes, mayWait)
  }

  /** Sends a bulk frame; `bytes` includes the leading type byte. See `Piggybacking.send`. */
  sendBytes(nodeId: NodeId, bytes: Uint8Array, mayWait = false): boolean {
    return this.piggybacking.send(nodeId, bytes, mayWait)
  }

  /** Like `sendBytes`, for the writer's frame and its attachments. */
  sendParts(nodeId: NodeId, writer: PartWriter, mayWait = false): boolean {
    if (writer.attachments.length === 0) return this.sendBytes(nodeId, writer.bytes(), mayWait)
    return this.attached.send(nodeId, writer.bytes(), writer.attachments)
  }

  #onFrame(from: PeerAddress, frame: Uint8Array): void {
    const { frames, bytes } = this.#allowanceOf(from)
    if (!frames.take(1)) return this.#onFlood(from.nodeId, 'frames')
    const verdict = frame[0] === OPENING_BRACE ? this.#onControl(from, frame) : this.#onBulk(from, frame)
    if (verdict === false) {
      this.#transport.disconnect(from.nodeId, 'received an unknown or malformed session frame')
    } else if (verdict === true && !bytes.take(frame.length)) {
      this.#onFlood(from.nodeId, 'bytes')
    }
  }

  /** Forgets the rate limits of a member that has left permanently. */
  remove(nodeId: NodeId): void {
    this.#allowances.delete(nodeId)
  }

  #allowanceOf({ nodeId, incarnation }: PeerAddress): Allowance {
    const known = this.#allowances.get(nodeId)
    if (known?.incarnation === incarnation) return known
    const allowance: Allowance = {
      incarnation,
      frames: new RateLimit(this.#clock, limits.sessionFramesPerSecondMax, limits.sessionFramesBurstMax),
      bytes: new RateLimit(this.#clock, limits.sessionBytesPerSecondMax, limits.sessionBytesBurstMax),
    }
    const [oldest] = this.#allowances.keys()
    if (known === undefined && oldest !== undefined && this.#allowances.size >= limits.clusterNodesMax)
      this.#allowances.delete(oldest)
    this.#allowances.set(nodeId, allowance)
    return allowance
  }

  #onFlood(nodeId: NodeId, what: string): void {
    this.flooded++
    this.#transport.disconnect(nodeId, `the member exceeded the rate limit for session ${what}`)
  }

  #onControl(from: PeerAddress, frame: Uint8Array): boolean {
    if (frame.length > limits.sessionFrameBytesMax) return false
    const fields = parseRecord(frame)
    if (fields?.['v'] !== VERSION || typeof fields['type'] !== 'string') return false
    return this.#frameHandlers.get(fields['type'])?.(from, fields) === true
  }

  #onAttachments(from: PeerAddress, bytes: Uint8Array): boolean | 'asked' {
    const read = this.attached.receive(from.nodeId, bytes)
    if (read === undefined || read.frame[0] === ATTACHMENTS_BYTE) return false
    return read.frame.length === 0 || this.#onBulk(from, read.frame, read.payloads)
  }

  #onBulk(from: PeerAddress, frame: Uint8Array, attachments?: readonly Uint8Array[]): boolean | 'asked' {
    const [leadingByte] = frame
    if (leadingByte === undefined) return false
    return this.#bytesHandlers.get(leadingByte)?.(from, frame.subarray(1), attachments) ?? false
  }
}
