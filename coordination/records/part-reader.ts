/**
 * Decodes the output of a `PartWriter`. WIRE.md has the layout.
 *
 * Pure. `readAll` returns undefined for malformed input, and results never reference the input buffer.
 */
import { ByteReader, malformed } from '../../core/byte-reader.ts'
import { isNodeId, type NodeId } from '../../core/ids.ts'
import type { PendingForward } from '../../core/ports/routing.ts'
import type {
  DepartureMark,
  QueuedRecord,
  SessionPart,
  SessionRecord,
  StoredIdentity,
  SubscriptionRecord,
  TailMark,
  WillRecord,
} from '../../core/ports/storage/session-journal.ts'
import type { IngressGap } from '../../core/ports/storage/watermark-archive.ts'
import type { MessageId, Publication } from '../../core/publication.ts'
import type { QoS } from '../../core/qos.ts'
import { partKind, tailFlag } from './part-kinds.ts'

const NO_IDENTIFIERS: readonly number[] = []

/** Reads values in the order a `PartWriter` wrote them. Throws on malformed input, which `readAll` catches. */
export class PartReader extends ByteReader {
  readonly #nowMs: number
  readonly #attachments: readonly Uint8Array[]
  #nextAttachment = 0
  // Messages of one session often have the same topic and publisher, so the last strings are reused.
  readonly #topic = { text: '', start: 0, end: 0 }
  readonly #publisher = { text: '', start: 0, end: 0 }

  constructor(bytes: Uint8Array, nowMs: number, attachments: readonly Uint8Array[] = []) {
    super(bytes)
    this.#attachments = attachments
    this.#nowMs = nowMs
  }

  /** Like `text`, but reuses the previous string if the bytes are equal. */
  #textAs(last: { text: string; start: number; end: number }): string {
    const length = this.uint16()
    const start = this.take(length)
    const bytes = this.buffer
    let at = 0
    if (length === last.end - last.start)
      while (at < length && bytes[start + at] === bytes[last.start + at]) at++
    if (at < length || length !== last.end - last.start)
      last.text = bytes.toString('utf8', start, start + length)
    last.start = start
    last.end = start + length
    return last.text
  }

  data(): Uint8Array {
    return Buffer.from(this.raw(this.uint32()))
  }

  /** Reads a session record without its fencing token, which the caller adds. */
  session(): Omit<SessionRecord, 'token' | 'departure'> & Omit<DepartureMark, 'to'> {
    const clientId = this.text()
    const expiryIntervalSeconds = this.uint32()
    const disconnectedAtMs = this.#nowMs - this.finite()
    const departure = { nextPosition: this.integer(), ...this.#restTo() }
    const tails: TailMark[] = []
    for (let left = this.uint8(); left > 0; left--) {
      const from = this.#node()
      const token = { epoch: this.integer(), revision: this.integer() }
      const position = this.integer()
      const rest = this.#restTo()
      const flags = this.uint8()
      const unflushedNodes = this.nodes()
      tails.push({
        from,
        token,
        position,
        ...rest,
        ...((flags & tailFlag.ignoresWatermarks) > 0 ? { ignoresWatermarks: true } : {}),
        ...((flags & tailFlag.passed) > 0 ? { isPassed: true } : {}),
        ...(unflushedNodes.length > 0 ? { unflushedNodes } : {}),
        ...((flags & tailFlag.held) > 0 ? { heldAt: this.integer() } : {}),
      })
    }
    const watermarks = this.ids()
    const beyond = this.ids()
    const basicGaps = this.#gaps(this.uint8())
    const hadWills = this.ids()
    const gaps = [...this.#extraGaps(), ...basicGaps]
    return {
      clientId,
      expiryIntervalSeconds,
      disconnectedAtMs,
      ...departure,
      ...(tails.length > 0 ? { tails } : {}),
      ...(watermarks.length > 0 ? { watermarks } : {}),
      ...(beyond.length > 0 ? { beyond } : {}),
      ...(gaps.length > 0 ? { gaps } : {}),
      ...(hadWills.length > 0 ? { hadWills } : {}),
    }
  }

  #extraGaps(): IngressGap[] {
    if (this.buffer[this.at] !== partKind.extraGaps) return []
    this.uint8()
    return this.#gaps(this.uint16())
  }

  #gaps(count: number): IngressGap[] {
    return this.list(
      () => ({
        from: this.#node(),
        incarnation: this.integer(),
        above: this.integer(),
        upTo: this.integer(),
      }),
      count,
    )
  }

  /** Reads the identity that may follow a session record. */
  identity(): StoredIdentity {
    if (this.buffer[this.at] !== partKind.identity) return {}
    this.uint8()
    const username = this.text(4)
    const rules = this.text(4)
    const identity = rules === '' ? { username } : { grant: { username, rules } }
    if (this.buffer[this.at] !== partKind.stamp) return identity
    this.uint8()
    return { ...identity, stamp: this.text(4) }
  }

  /** Reads the mark that may follow the identity. */
  announcement(): Pick<SessionRecord, 'isUnannounced'> {
    if (this.buffer[this.at] !== partKind.unannounced) return {}
    this.uint8()
    return { isUnannounced: true }
  }

  /** Reads the access part that may follow that mark. */
  access(): Pick<SessionRecord, 'login' | 'suspended'> {
    if (this.buffer[this.at] !== partKind.access) return {}
    this.uint8()
    const json = this.text(4)
    try {
      const { login, suspended } = JSON.parse(json) as SessionRecord
      return { ...(login && { login }), ...(Array.isArray(suspended) && { suspended }) }
    } catch {
      return malformed()
    }
  }

  ids(): MessageId[] {
    return this.list(() => this.#id(), this.uint16())
  }

  nodes(): NodeId[] {
    return this.list(() => this.#node(), this.uint16())
  }

  part(): SessionPart {
    const kind = this.uint8()
    switch (kind) {
      case partKind.subscription:
        return { type: 'subscription', subscription: this.#subscription() }
      case partKind.message:
        return { type: 'entry', ...this.#message() }
      case partKind.released:
        return { type: 'entry', entry: { position: this.integer(), isReleased: true }, wasSent: true }
      case partKind.received:
        return { type: 'received', packetId: this.uint16(), id: this.uint8() === 0 ? undefined : this.#id() }
      case partKind.will:
        return { type: 'will', will: this.#will() }
      case partKind.known:
        return { type: 'known', id: this.#id() }
      case partKind.pendingForward:
        return { type: 'pending-forward', forward: this.#pendingForward() }
      default:
        return malformed()
    }
  }

  message(): QueuedRecord {
    if (this.uint8() !== partKind.message) malformed()
    return this.#message().entry
  }

  #message(): { readonly entry: QueuedRecord; readonly wasSent: boolean } {
    const flags = this.uint8()
    const position = this.integer()
    const count = this.uint16()
    const subscriptionIdentifiers =
      count === 0 ? NO_IDENTIFIERS : Array.from({ length: count }, () => this.uint32())
    const target = (flags & 16) === 0 ? undefined : { group: this.text(), filter: this.text() }
    const entry = {
      position,
      qos: qosOf(flags),
      retain: (flags & 4) !== 0,
      subscriptionIdentifiers,
      publication: this.#publication(),
      ...(target && { target }),
    }
    return { entry, wasSent: (flags & 8) !== 0 }
  }

  #subscription(): SubscriptionRecord {
    const flags = this.uint8()
    const identifier = this.uint32()
    return {
      filter: this.text(),
      qos: qosOf(flags),
      noLocal: (flags & 4) !== 0,
      retainAsPublished: (flags & 8) !== 0,
      subscriptionIdentifier: (flags & 16) === 0 ? undefined : identifier,
      ...((flags & 32) === 0 ? {} : { fromPosition: this.integer() }),
      ...((flags & 64) === 0 ? {} : { isRetainedPending: true }),
    }
  }

  #node(): NodeId {
    const nodeId = this.text()
    if (!isNodeId(nodeId)) malformed()
    return nodeId
  }

  #pendingForward(): PendingForward {
    const nodeId = this.#node()
    const expiresAtMs = this.uint8() === 0 ? undefined : this.#nowMs + this.finite()
    return { nodeId, expiresAtMs, frame: this.data() }
  }

  #will(): WillRecord {
    const flags = this.uint8()
    const messageExpirySeconds = this.uint32()
    const delaySeconds = this.uint32()
    const publication = this.#publication()
    return { publication, messageExpirySeconds: flags === 0 ? undefined : messageExpirySeconds, delaySeconds }
  }

  #publication(): Publication {
    const flags = this.uint8()
    const expiresAtMs = (flags & 16) === 0 ? undefined : this.#nowMs + this.finite()
    const id = (flags & 32) === 0 ? undefined : this.#id()
    const topic = this.#textAs(this.#topic)
    const publisher = this.#textAs(this.#publisher)
    const properties = (flags & 8) === 0 ? undefined : this.data()
    const payload =
      (flags & 64) === 0 ? this.data() : (this.#attachments[this.#nextAttachment++] ?? malformed())
    const retain = (flags & 4) !== 0
    return {
      topic,
      payload,
      qos: qosOf(flags),
      retain,
      properties,
      expiresAtMs,
      publisher,
      ...(id && { id }),
    }
  }

  #restTo(): { readonly restTo?: number } {
    const restTo = this.integer()
    return restTo === 0 ? {} : { restTo }
  }

  #id(): MessageId {
    return { incarnation: this.integer(), number: this.integer() }
  }
}

function qosOf(flags: number): QoS {
  const qos = flags & 3
  if (qos === 3) malformed()
  return qos as QoS
}
