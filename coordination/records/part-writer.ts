/**
 * Serializes sessions and their parts for migration between nodes. WIRE.md has the layout.
 *
 * Pure. Times are sent as remaining or elapsed durations, because clocks differ between nodes.
 */
import type { NodeId } from '../../core/ids.ts'
import type { PendingForward } from '../../core/ports/routing.ts'
import type {
  QueuedRecord,
  SessionPart,
  SessionRecord,
  StoredIdentity,
  SubscriptionRecord,
  WillRecord,
} from '../../core/ports/storage/session-journal.ts'
import type { MessageId, Publication } from '../../core/publication.ts'
import { partKind, tailFlag } from './part-kinds.ts'

/** Appends values to a growing buffer. */
export class PartWriter {
  #nowMs: number
  /** Small enough to come from Node's buffer pool; each migration has two writers. */
  #bytes = Buffer.allocUnsafe(512)
  #length = 0

  /** `nowMs` is the current time on the clock that the written timestamps use; they are encoded relative to it. */
  constructor(nowMs: number) {
    this.#nowMs = nowMs
  }

  get length(): number {
    return this.#length
  }

  /** The bytes written so far, valid until the next `clear`. */
  get bytes(): Uint8Array {
    return this.#bytes.subarray(0, this.#length)
  }

  /** Empties the buffer and sets a new reference time. */
  clear(nowMs: number): void {
    this.#nowMs = nowMs
    this.#length = 0
  }

  byte(value: number): void {
    this.#ensureCapacity(1)
    this.#bytes[this.#length++] = value
  }

  /** Overwrites a byte that was already written. */
  setByte(at: number, value: number): void {
    this.#bytes[at] = value
  }

  uint16(value: number): void {
    this.#ensureCapacity(2)
    this.#length = this.#bytes.writeUInt16BE(value, this.#length)
  }

  uint32(value: number): void {
    this.#ensureCapacity(4)
    this.#length = this.#bytes.writeUInt32BE(value, this.#length)
  }

  number(value: number): void {
    this.#ensureCapacity(8)
    this.#length = this.#bytes.writeDoubleBE(value, this.#length)
  }

  text(value: string): void {
    const length = Buffer.byteLength(value)
    this.uint16(length)
    this.#ensureCapacity(length)
    this.#length += this.#bytes.write(value, this.#length)
  }

  data(value: Uint8Array): void {
    this.uint32(value.length)
    this.#ensureCapacity(value.length)
    this.#bytes.set(value, this.#length)
    this.#length += value.length
  }

  session(record: SessionRecord): void {
    const { disconnectedAtMs, tails = [], floors = [], beyond = [], gaps = [], hadWills = [] } = record
    this.text(record.clientId)
    this.uint32(record.expiryIntervalSeconds)
    this.number(disconnectedAtMs === undefined ? 0 : Math.max(0, this.#nowMs - disconnectedAtMs))
    this.number(record.departure?.nextPosition ?? 0)
    this.number(record.departure?.restTo ?? 0)
    this.byte(tails.length)
    for (const { from, token, position, restTo, isLoose, isPassed, owing = [], heldAt } of tails) {
      this.text(from)
      this.number(token.epoch)
      this.number(token.revision)
      this.number(position)
      this.number(restTo ?? 0)
      const isHeld = heldAt !== undefined
      this.byte(
        (isLoose === true ? tailFlag.loose : 0) |
          (isPassed === true ? tailFlag.passed : 0) |
          (isHeld ? tailFlag.held : 0),
      )
      this.nodes(owing)
      if (isHeld) this.number(heldAt)
    }
    this.ids(floors)
    this.ids(beyond)
    this.byte(gaps.length)
    for (const { from, incarnation, above, upTo } of gaps) {
      this.text(from)
      this.number(incarnation)
      this.number(above)
      this.number(upTo)
    }
    this.ids(hadWills)
  }

  /** Writes the identity, if it is known. It must directly follow `session`, and the receiver must have `peerFeatures.identity`. */
  identity({ username, grant }: StoredIdentity): void {
    const name = grant?.username ?? username
    if (name === undefined) return
    this.byte(partKind.identity)
    this.data(Buffer.from(name))
    this.data(Buffer.from(grant?.rules ?? ''))
  }

  /** Writes a count and the message ids. Throws if there are more than 65,535. */
  ids(ids: readonly MessageId[]): void {
    this.uint16(ids.length)
    for (const id of ids) this.#id(id)
  }

  /** Writes a count and the node ids. Throws if there are more than 65,535. */
  nodes(nodes: readonly NodeId[]): void {
    this.uint16(nodes.length)
    for (const nodeId of nodes) this.text(nodeId)
  }

  part(part: SessionPart): void {
    switch (part.type) {
      case 'subscription':
        this.#subscription(part.subscription)
        break
      case 'received':
        this.byte(partKind.received)
        this.uint16(part.packetId)
        this.byte(part.id === undefined ? 0 : 1)
        if (part.id !== undefined) this.#id(part.id)
        break
      case 'will':
        this.#will(part.will)
        break
      case 'known':
        this.byte(partKind.known)
        this.#id(part.id)
        break
      case 'debt':
        this.#debt(part.debt)
        break
      case 'entry':
        if ('isReleased' in part.entry) {
          this.byte(partKind.released)
          this.number(part.entry.position)
        } else this.message(part.entry, part.wasSent)
    }
  }

  message(record: QueuedRecord, wasSent: boolean): void {
    const { position, qos, retain, subscriptionIdentifiers, publication, target } = record
    this.byte(partKind.message)
    this.byte(qos | (retain ? 4 : 0) | (wasSent ? 8 : 0) | (target === undefined ? 0 : 16))
    this.number(position)
    this.uint16(subscriptionIdentifiers.length)
    for (const identifier of subscriptionIdentifiers) this.uint32(identifier)
    if (target !== undefined) {
      this.text(target.group)
      this.text(target.filter)
    }
    this.#publication(publication)
  }

  #subscription(record: SubscriptionRecord): void {
    const { filter, qos, noLocal, retainAsPublished, subscriptionIdentifier, fromPosition } = record
    this.byte(partKind.subscription)
    this.byte(
      qos |
        (noLocal ? 4 : 0) |
        (retainAsPublished ? 8 : 0) |
        (subscriptionIdentifier === undefined ? 0 : 16) |
        (fromPosition === undefined ? 0 : 32),
    )
    this.uint32(subscriptionIdentifier ?? 0)
    this.text(filter)
    if (fromPosition !== undefined) this.number(fromPosition)
  }

  #debt({ nodeId, expiresAtMs, frame }: PendingForward): void {
    this.byte(partKind.debt)
    this.text(nodeId)
    this.byte(expiresAtMs === undefined ? 0 : 1)
    if (expiresAtMs !== undefined) this.number(expiresAtMs - this.#nowMs)
    this.data(frame)
  }

  #will({ publication, messageExpirySeconds, delaySeconds }: WillRecord): void {
    this.byte(partKind.will)
    this.byte(messageExpirySeconds === undefined ? 0 : 1)
    this.uint32(messageExpirySeconds ?? 0)
    this.uint32(delaySeconds)
    this.#publication(publication)
  }

  #publication({ topic, payload, qos, retain, properties, expiresAtMs, publisher, id }: Publication): void {
    this.byte(
      qos |
        (retain ? 4 : 0) |
        (properties === undefined ? 0 : 8) |
        (expiresAtMs === undefined ? 0 : 16) |
        (id === undefined ? 0 : 32),
    )
    if (expiresAtMs !== undefined) this.number(expiresAtMs - this.#nowMs)
    if (id !== undefined) this.#id(id)
    this.text(topic)
    this.text(publisher)
    if (properties !== undefined) this.data(properties)
    this.data(payload)
  }

  #id({ incarnation, number }: MessageId): void {
    this.number(incarnation)
    this.number(number)
  }

  #ensureCapacity(byteCount: number): void {
    const needed = this.#length + byteCount
    if (needed <= this.#bytes.length) return
    const grown = Buffer.allocUnsafe(Math.max(needed, this.#bytes.length * 2))
    grown.set(this.#bytes.subarray(0, this.#length))
    this.#bytes = grown
  }
}
