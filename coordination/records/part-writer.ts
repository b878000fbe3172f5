/**
 * Serializes sessions and their parts for migration between nodes. WIRE.md has the layout.
 *
 * Pure. Times are sent as remaining or elapsed durations, because clocks differ between nodes.
 */
import { ByteWriter } from '../../core/byte-writer.ts'
import type { NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { PendingForward } from '../../core/ports/routing.ts'
import type {
  QueuedRecord,
  SessionPart,
  SessionRecord,
  StoredIdentity,
  SubscriptionRecord,
  WillRecord,
} from '../../core/ports/storage/session-journal.ts'
import type { IngressGap } from '../../core/ports/storage/watermark-archive.ts'
import type { MessageId, Publication } from '../../core/publication.ts'
import { withQueuedStamp } from '../../core/retained/queued-stamp.ts'
import { partKind, tailFlag } from './part-kinds.ts'

/** The session's own list of gaps has a one-byte count. */
const BASIC_GAPS_MAX = 255

export class PartWriter extends ByteWriter {
  /** The payloads that were left out, in order. They must be sent as the frame's attachments (attached-payloads.ts). */
  attachments: Uint8Array[] = []
  #attachedBytes = 0
  #nowMs: number

  /** `nowMs` is the current time on the clock that the written timestamps use; they are encoded relative to it. */
  constructor(nowMs: number) {
    super()
    this.#nowMs = nowMs
  }

  /** Like `length`, including the attachments. */
  get totalLength(): number {
    return this.length + this.#attachedBytes
  }

  /** Empties the buffer and sets a new reference time. */
  clear(nowMs: number): void {
    this.attachments = []
    this.#attachedBytes = 0
    this.#nowMs = nowMs
    this.truncate(0)
  }

  data(value: Uint8Array): void {
    this.uint32(value.length).raw(value)
  }

  session(record: SessionRecord): void {
    const { disconnectedAtMs, tails = [], watermarks = [], beyond = [], gaps = [], hadWills = [] } = record
    this.text(record.clientId)
    this.uint32(record.expiryIntervalSeconds)
    this.double(disconnectedAtMs === undefined ? 0 : Math.max(0, this.#nowMs - disconnectedAtMs))
    this.double(record.departure?.nextPosition ?? 0)
    this.double(record.departure?.restTo ?? 0)
    this.uint8(tails.length)
    for (const {
      from,
      token,
      position,
      restTo,
      ignoresWatermarks,
      isPassed,
      unflushedNodes = [],
      heldAt,
    } of tails) {
      this.text(from)
      this.double(token.epoch)
      this.double(token.revision)
      this.double(position)
      this.double(restTo ?? 0)
      const isHeld = heldAt !== undefined
      this.uint8(
        (ignoresWatermarks === true ? tailFlag.ignoresWatermarks : 0) |
          (isPassed === true ? tailFlag.passed : 0) |
          (isHeld ? tailFlag.held : 0),
      )
      this.nodes(unflushedNodes)
      if (isHeld) this.double(heldAt)
    }
    this.ids(watermarks)
    this.ids(beyond)
    const extra = gaps.toSorted((a, b) => a.incarnation - b.incarnation)
    const basic = extra.splice(-BASIC_GAPS_MAX)
    this.uint8(basic.length).#gaps(basic)
    this.ids(hadWills)
    if (extra.length > 0) this.uint8(partKind.extraGaps).uint16(extra.length).#gaps(extra)
  }

  #gaps(gaps: readonly IngressGap[]): void {
    for (const { from, incarnation, above, upTo } of gaps) {
      this.text(from)
      this.double(incarnation)
      this.double(above)
      this.double(upTo)
    }
  }

  /** Writes the identity, if it is known. It must directly follow `session`. */
  identity({ username, grant }: StoredIdentity): void {
    const name = grant?.username ?? username
    if (name === undefined) return
    this.uint8(partKind.identity)
    this.text(name, 4)
    this.text(grant?.rules ?? '', 4)
  }

  /** Writes the identity stamp, if any. It must directly follow `identity`. */
  stamp({ stamp }: StoredIdentity): void {
    if (stamp === undefined) return
    this.uint8(partKind.stamp)
    this.text(stamp, 4)
  }

  /** Writes `SessionRecord.isUnannounced`, if it is set. It must directly follow `stamp`. */
  announcement({ isUnannounced }: SessionRecord): void {
    if (isUnannounced === true) this.uint8(partKind.unannounced)
  }

  /** Writes the state that revocation needs, if there is any. It must directly follow `announcement`. */
  access({ login, suspended }: SessionRecord): void {
    if ((login ?? suspended) === undefined) return
    this.uint8(partKind.access)
    this.text(JSON.stringify({ login, suspended }), 4)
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
        this.uint8(partKind.received)
        this.uint16(part.packetId)
        this.uint8(part.id === undefined ? 0 : 1)
        if (part.id !== undefined) this.#id(part.id)
        break
      case 'will':
        this.#will(part.will)
        break
      case 'known':
        this.uint8(partKind.known)
        this.#id(part.id)
        break
      case 'pending-forward':
        this.#pendingForward(part.forward)
        break
      case 'entry':
        if ('isReleased' in part.entry) {
          this.uint8(partKind.released)
          this.double(part.entry.position)
        } else this.message(part.entry, part.wasSent)
    }
  }

  message(record: QueuedRecord, wasSent: boolean): void {
    const { position, qos, retain, subscriptionIdentifiers, target } = record
    this.uint8(partKind.message)
    this.uint8(qos | (retain ? 4 : 0) | (wasSent ? 8 : 0) | (target === undefined ? 0 : 16))
    this.double(position)
    this.uint16(subscriptionIdentifiers.length)
    for (const identifier of subscriptionIdentifiers) this.uint32(identifier)
    if (target !== undefined) {
      this.text(target.group)
      this.text(target.filter)
    }
    this.#publication(withQueuedStamp(record))
  }

  #subscription(record: SubscriptionRecord): void {
    const { filter, qos, noLocal, retainAsPublished, subscriptionIdentifier, fromPosition } = record
    this.uint8(partKind.subscription)
    this.uint8(
      qos |
        (noLocal ? 4 : 0) |
        (retainAsPublished ? 8 : 0) |
        (subscriptionIdentifier === undefined ? 0 : 16) |
        (fromPosition === undefined ? 0 : 32) |
        (record.isRetainedPending === true ? 64 : 0),
    )
    this.uint32(subscriptionIdentifier ?? 0)
    this.text(filter)
    if (fromPosition !== undefined) this.double(fromPosition)
  }

  #pendingForward({ nodeId, expiresAtMs, frame }: PendingForward): void {
    this.uint8(partKind.pendingForward)
    this.text(nodeId)
    this.uint8(expiresAtMs === undefined ? 0 : 1)
    if (expiresAtMs !== undefined) this.double(expiresAtMs - this.#nowMs)
    this.data(frame)
  }

  #will({ publication, messageExpirySeconds, delaySeconds }: WillRecord): void {
    this.uint8(partKind.will)
    this.uint8(messageExpirySeconds === undefined ? 0 : 1)
    this.uint32(messageExpirySeconds ?? 0)
    this.uint32(delaySeconds)
    this.#publication(publication)
  }

  #publication({ topic, payload, qos, retain, properties, expiresAtMs, publisher, id }: Publication): void {
    const isAttached = payload.length >= limits.sharedPayloadBytesMin
    this.uint8(
      qos |
        (retain ? 4 : 0) |
        (properties === undefined ? 0 : 8) |
        (expiresAtMs === undefined ? 0 : 16) |
        (id === undefined ? 0 : 32) |
        (isAttached ? 64 : 0),
    )
    if (expiresAtMs !== undefined) this.double(expiresAtMs - this.#nowMs)
    if (id !== undefined) this.#id(id)
    this.text(topic)
    this.text(publisher)
    if (properties !== undefined) this.data(properties)
    if (!isAttached) return this.data(payload)
    this.attachments.push(payload)
    this.#attachedBytes += payload.length
  }

  #id({ incarnation, number }: MessageId): void {
    this.double(incarnation)
    this.double(number)
  }
}
