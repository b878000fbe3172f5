/**
 * Stored sessions that are routed, but have no `Session` object yet (PROTOCOL 7.2). A node serves without waiting to create them.
 *
 * A cold session is only a record and a subscription list in the routing index. It is *loaded* synchronously when something needs it, such
 * as a lookup of its client id or a matching message, so callers never see the difference. Invariant: a session is cold or loaded, never
 * both, and a cold one has not changed since the node started.
 */
import { StringSlots } from '../../../core/collections/string-slots.ts'
import type { ClientId, Incarnation } from '../../../core/ids.ts'
import type { SessionRecord, StoredSession } from '../../../core/ports/storage/session-journal.ts'
import { queueNameOf } from '../../../core/queues/queue-names.ts'
import { listSize } from '../../../core/subscription-list.ts'
import type { MqttServices } from '../mqtt-services.ts'
import { Session } from './session.ts'

/** The fields of a record that every session has. They are stored as numbers; a record with further fields is kept as it is. */
const BASIC_FIELDS = 4
/** A session's numbers begin at `slot * STRIDE`, and have these offsets. */
const STRIDE = 5
const EPOCH = 0
const REVISION = 1
const EXPIRY = 2
/** NaN if the client was connected. */
const DISCONNECTED_AT = 3
const SUBSCRIPTIONS = 4

interface ColdSession {
  readonly record: SessionRecord
  readonly subscriptionCount: number
}

export class ColdSessions {
  readonly #services: MqttServices
  readonly #onLoaded: (session: Session, disconnectedAtMs: number | undefined) => void
  /** The slot of each session's subscriptions in the routing index. The other fields are indexed by it too. */
  #slots: StringSlots | undefined
  #numbers = new Float64Array(0)
  #records: (SessionRecord | undefined)[] = []
  readonly #loadSlot = (slot: number): Session => this.#load(slot)
  /** See `SessionSubscriptions.addedAtMs`. */
  readonly #addedAtMs: number
  /** The disconnect time of the clients that were connected when the previous incarnation ended. */
  disconnectedAtMs: number | undefined
  /** See `Session.outlived`. */
  outlived: readonly Incarnation[] | undefined
  /** No cold session expires earlier. */
  earliestExpiryMs = Infinity

  constructor(
    services: MqttServices,
    onLoaded: (session: Session, disconnectedAtMs: number | undefined) => void,
  ) {
    this.#services = services
    this.#onLoaded = onLoaded
    this.#addedAtMs = Math.ceil(services.clock.now())
  }

  get size(): number {
    return this.#slots?.size ?? 0
  }

  /** Routes a stored session and keeps it cold. Returns false, having done nothing, if it has other state or shares a filter. */
  add(stored: StoredSession): boolean {
    const { session: record, subscriptionList: list } = stored
    if (list === undefined || !hasOnlySubscriptions(stored)) return false
    const { index, interest, random, timeline } = this.#services
    const slot = index.adoptList(this.#loadSlot, list, interest)
    if (slot === -1) return false
    this.#slots ??= new StringSlots(random.uint32())
    this.#slots.add(record.clientId, slot)
    this.#store(slot, record, listSize(list))
    const offlineSinceMs = record.disconnectedAtMs ?? (this.disconnectedAtMs ??= timeline.now())
    const expiryMs = offlineSinceMs + record.expiryIntervalSeconds * 1000
    this.earliestExpiryMs = Math.min(this.earliestExpiryMs, expiryMs)
    return true
  }

  has(clientId: ClientId): boolean {
    return this.#slotOf(clientId) !== -1
  }

  /** Returns a snapshot of the client ids. */
  clientIds(): ClientId[] {
    return this.#slots?.keys() ?? []
  }

  /** Returns the clients whose watermarks are in their record. */
  withWatermarks(): ClientId[] {
    return this.#records
      .filter(record => record !== undefined)
      .filter(({ watermarks, gaps }) => (watermarks ?? gaps) !== undefined)
      .map(({ clientId }) => clientId)
  }

  /** Reads a cold session without loading it. */
  peek(clientId: ClientId): ColdSession | undefined {
    const slot = this.#slotOf(clientId)
    return slot === -1 ? undefined : this.#read(slot, clientId)
  }

  /** Loads the session if it is cold. */
  load(clientId: ClientId): Session | undefined {
    const slot = this.#slotOf(clientId)
    return slot === -1 ? undefined : this.#load(slot)
  }

  #slotOf(clientId: ClientId): number {
    return this.#slots?.find(clientId) ?? -1
  }

  #store(slot: number, record: SessionRecord, subscriptionCount: number): void {
    const at = slot * STRIDE
    if (at >= this.#numbers.length) {
      const grown = new Float64Array(2 * (at + STRIDE))
      grown.set(this.#numbers)
      this.#numbers = grown
    }
    const numbers = this.#numbers
    numbers[at + EPOCH] = record.token.epoch
    numbers[at + REVISION] = record.token.revision
    numbers[at + EXPIRY] = record.expiryIntervalSeconds
    numbers[at + DISCONNECTED_AT] = record.disconnectedAtMs ?? NaN
    numbers[at + SUBSCRIPTIONS] = subscriptionCount
    // A session without messages does not need `unsentFrom`.
    const fieldCount = Object.keys(record).length - (record.unsentFrom === undefined ? 0 : 1)
    this.#records[slot] = fieldCount > BASIC_FIELDS ? record : undefined
  }

  #read(slot: number, clientId: ClientId): ColdSession {
    const numberAt = (offset: number): number => this.#numbers[slot * STRIDE + offset] as number
    const record = this.#records[slot] ?? {
      clientId,
      token: { epoch: numberAt(EPOCH), revision: numberAt(REVISION) },
      expiryIntervalSeconds: numberAt(EXPIRY),
      disconnectedAtMs: Number.isNaN(numberAt(DISCONNECTED_AT)) ? undefined : numberAt(DISCONNECTED_AT),
    }
    return { record, subscriptionCount: numberAt(SUBSCRIPTIONS) }
  }

  #load(slot: number): Session {
    const clientId = (this.#slots as StringSlots).delete(slot)
    const { record, subscriptionCount } = this.#read(slot, clientId)
    const session = new Session(clientId, record.token, false, this.#services)
    session.restore({
      session: record,
      subscriptions: [],
      queue: [],
      received: [],
      known: [],
      will: undefined,
    })
    session.subscriptions.restorePacked(slot, subscriptionCount, this.#addedAtMs)
    session.outlived = this.outlived
    session.mayBeStale = true
    if (this.size > 0) this.#records[slot] = undefined
    else this.#free()
    this.#onLoaded(session, this.disconnectedAtMs)
    return session
  }

  #free(): void {
    this.#numbers = new Float64Array(0)
    this.#records = []
    this.earliestExpiryMs = Infinity
  }
}

/** True for a client's session without messages, a will, a suspended subscription or a migration in progress. */
function hasOnlySubscriptions({ session, queue, rest, received, known, will }: StoredSession): boolean {
  if (queue.length + received.length + known.length > 0 || session.suspended !== undefined) return false
  return (rest ?? will ?? session.departure ?? session.tails ?? queueNameOf(session.clientId)) === undefined
}
