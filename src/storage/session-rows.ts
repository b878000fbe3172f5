import type { ClientId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import { PositionSet } from '../../core/collections/position-set.ts'
import { StringSlots } from '../../core/collections/string-slots.ts'
import type { FilterSource } from '../../core/ports/storage/session-journal.ts'
import type { StoreOperation } from '../../core/ports/storage/store.ts'
import { listSize } from '../../core/subscription-list.ts'
import { clientPrefix, queuedKey, receivedKey, sessionKey, willKey, type Slot } from './session-keys.ts'
import { SubscriptionRows } from './subscription-rows.ts'

/**
 * An in-memory index of the rows that one session has in the store, without their values.
 *
 * Invariant, maintained by the journal: these are the session's keys once every appended batch is applied.
 */
export class SessionRows {
  readonly slot: Slot
  readonly clientId: ClientId
  #prefix: string | undefined
  subscriptions: SubscriptionRows
  // Collections are created on first use, since most sessions have few kinds of rows.
  positions: PositionSet | undefined
  received: Set<number> | undefined
  /** Keys of the rows that record delivered message ids, for deduplication. */
  known: Set<string> | undefined
  hasWill = false

  constructor(clientId: ClientId, slot: Slot, subscriptions = new SubscriptionRows()) {
    this.subscriptions = subscriptions
    this.slot = slot
    this.clientId = clientId
  }

  /** Common prefix of all the session's keys. */
  get prefix(): string {
    return (this.#prefix ??= clientPrefix(this.clientId, this.slot))
  }

  /** Frees the cached prefix. Returns the source of the subscriptions if `RowsByClient` can recreate this object from that alone. */
  compact(): FilterSource | undefined {
    this.#prefix = undefined
    return this.isPlain ? this.subscriptions.source : undefined
  }

  /** True if the session is in the first slot and has no rows but its record and a subscription list. */
  get isPlain(): boolean {
    const others = (this.positions?.size ?? 0) + (this.received?.size ?? 0) + (this.known?.size ?? 0)
    return this.subscriptions.isList && others === 0 && !this.hasWill && this.slot === ''
  }

  /** Records a row at this queue position. Returns false if the position already has one. */
  addPosition(position: number): boolean {
    return (this.positions ??= new PositionSet()).add(position)
  }

  addReceived(packetId: number): void {
    this.received ??= new Set()
    this.received.add(packetId)
  }

  addKnown(key: string): void {
    this.known ??= new Set()
    this.known.add(key)
  }

  /** Removes and returns the oldest eighth of `known` if it is over its limit. A tail stays open for as long as any node is down. */
  evictKnown(): readonly string[] {
    const { known } = this
    if (known === undefined || known.size <= limits.tailIdsMax) return []
    const evicted = [...known].slice(0, known.size / 8)
    for (const key of evicted) known.delete(key)
    return evicted
  }

  /** Returns the operations that delete all rows, starting with the session record. For a long queue, see `DeletedQueues`. */
  deletes(): StoreOperation[] {
    const { prefix, positions } = this
    const batch: StoreOperation[] = [{ type: 'del', key: sessionKey(prefix) }, ...this.deletesBesideQueue()]
    for (const position of positions ?? []) batch.push({ type: 'del', key: queuedKey(prefix, position) })
    return batch
  }

  /** Returns the operations that delete all rows except the session record and the queued messages. */
  deletesBesideQueue(): StoreOperation[] {
    const { prefix, received, known } = this
    const batch = this.subscriptions.deletes(prefix)
    for (const packetId of received ?? []) batch.push({ type: 'del', key: receivedKey(prefix, packetId) })
    for (const key of known ?? []) batch.push({ type: 'del', key })
    if (this.hasWill) batch.push({ type: 'del', key: willKey(prefix) })
    return batch
  }
}

/**
 * The rows of each session, except staged ones. For an offline session with nothing but a subscription list it may hold just that list or
 * its `FilterSource`, until the next lookup.
 */
export class RowsByClient {
  readonly #held = new Map<ClientId, SessionRows | FilterSource>()
  /** The sessions of `addList` that have not been looked up since, with their position in `#lists`. */
  readonly #untouched: StringSlots
  #lists: string[] = []

  /** For `secret`, see `StringSlots`. */
  constructor(secret: number) {
    this.#untouched = new StringSlots(secret)
  }

  has(clientId: ClientId): boolean {
    return this.#held.has(clientId) || this.#untouched.find(clientId) !== -1
  }

  /** A faster `set` for a loaded session in the first slot whose only other row is this subscription list. */
  addList(clientId: ClientId, list: string): void {
    this.#untouched.add(clientId, this.#lists.push(list) - 1)
  }

  get(clientId: ClientId): SessionRows | undefined {
    const held = this.#held.get(clientId) ?? this.#takeList(clientId)
    if (held === undefined || held instanceof SessionRows) return held
    const size = typeof held === 'string' ? listSize(held) : held.size
    const rows = new SessionRows(clientId, '', new SubscriptionRows(held, size, true))
    this.#held.set(clientId, rows)
    return rows
  }

  #takeList(clientId: ClientId): string | undefined {
    const at = this.#untouched.find(clientId)
    if (at === -1) return undefined
    const list = this.#lists[at]
    this.#untouched.delete(at)
    if (this.#untouched.size === 0) this.#lists = []
    else this.#lists[at] = ''
    return list
  }

  /** Like `get`, but undefined for a session that is held in compact form, which it leaves so. */
  peek(clientId: ClientId): SessionRows | undefined {
    const held = this.#held.get(clientId)
    return held instanceof SessionRows ? held : undefined
  }

  /** Like `delete`, it must follow a `get` of the same session. */
  set(clientId: ClientId, rows: SessionRows): void {
    this.#held.set(clientId, rows)
  }

  delete(clientId: ClientId): void {
    this.#held.delete(clientId)
  }

  /** Like `set`, in as little memory as possible. */
  setCompact(clientId: ClientId, rows: SessionRows): void {
    this.#held.set(clientId, rows.compact() ?? rows)
  }

  /** A live view of the sessions for which `SubscriptionRows.isConvertible` holds. */
  *convertible(): Iterable<readonly [ClientId, SessionRows]> {
    for (const [clientId, held] of this.#held)
      if (held instanceof SessionRows && held.subscriptions.isConvertible) yield [clientId, held]
  }
}
