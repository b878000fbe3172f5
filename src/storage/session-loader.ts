/** Assembles the sessions of a journal from its rows, which must arrive in key order (session-keys.ts). */
import { PositionSet } from '../../core/collections/position-set.ts'
import { ExpiryIndex } from '../../core/expiry/expiry-index.ts'
import type { ClientId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type {
  KnownRecord,
  QueuedId,
  QueuedRecord,
  ReceivedRecord,
  StoredQueueEntry,
  StoredSession,
  SubscriptionRecord,
  WillRecord,
} from '../../core/ports/storage/session-journal.ts'
import type { StorePage } from '../../core/ports/storage/store.ts'
import { queuedBytes, type MessageId, type Publication } from '../../core/publication.ts'
import { SharedSpans } from '../../core/shared-spans.ts'
import { corrupt } from './record-seal.ts'
import {
  clientOfPlainKey,
  clientPrefix,
  filterOfKey,
  LIST_FILTER,
  parseKey,
  type SessionKey,
  type Slot,
} from './session-keys.ts'
import {
  checkKnown,
  decodeQueueEntry,
  decodeReceived,
  decodeSession,
  decodeSubscription,
  decodeSubscriptionList,
  decodeWill,
  isTombstone,
  type QueueRow,
  type ReferringRow,
} from './session-record-codec.ts'
import { SessionRows } from './session-rows.ts'
import { isPlainList, listSize, parseList } from '../../core/subscription-list.ts'
import { SubscriptionRows } from './subscription-rows.ts'
import { TailOverlap } from './tail-overlap.ts'

interface PartialSession extends StoredSession {
  subscriptions: SubscriptionRecord[]
  subscriptionList?: string
  readonly queue: StoredQueueEntry[]
  rest?: {
    readonly positions: PositionSet
    bytes: number
    readonly ids: MessageId[]
    shared: SharedSpans | undefined
    expiries?: ExpiryIndex
    last?: Publication
    overlap?: QueuedId[]
  }
  readonly received: ReceivedRecord[]
  readonly known: KnownRecord[]
  will: WillRecord | undefined
}

export interface LoadedSession {
  readonly stored: PartialSession
  readonly rows: SessionRows
  /** True if these rows are a set of orphaned shared-subscription messages, which is stored like a session. */
  readonly isOver: boolean
}

/** Registers a message that refers to a shared payload, and returns it with that payload if `isNeeded`. Throws STORE_CORRUPT. */
export type ResolveReference = (rows: SessionRows, row: ReferringRow, isNeeded: boolean) => StoredQueueEntry

export class SessionLoader {
  readonly #resolve: ResolveReference
  readonly #onLoaded: (loaded: LoadedSession) => void
  readonly #queuedMax: number
  readonly #keepsLists: boolean
  /** The session that the last row belongs to. */
  #last: LoadedSession | undefined
  /** The key prefix of that session. */
  #prefix = ''
  /** The total size of that session's messages so far. */
  #queueBytes = 0
  /** Set if that session has pending tails. */
  #overlap: TailOverlap | undefined

  /** See `SessionJournal.load` for the arguments. */
  constructor(
    onLoaded: (loaded: LoadedSession) => void,
    resolve: ResolveReference,
    queuedMax: number,
    keepsLists: boolean,
  ) {
    this.#resolve = resolve
    this.#onLoaded = onLoaded
    this.#keepsLists = keepsLists
    this.#queuedMax = queuedMax
  }

  /** Reports the sessions that the page completes, which excludes its final one. Throws STORE_CORRUPT. */
  take(page: StorePage): void {
    for (const { 0: key, 1: value } of page) {
      // Two fast paths avoid `parseKey` for sessions and their subscriptions, which are often nearly all rows.
      const clientId = clientOfPlainKey(key)
      if (clientId !== undefined) {
        this.#begin(clientId, '', key, value)
        this.#prefix = key.slice(0, -1)
        continue
      }
      const last = this.#last
      const filter = last && filterOfKey(this.#prefix, key)
      if (last !== undefined && filter !== undefined) {
        this.#addSubscriptions(last, key, filter, value)
        continue
      }
      const parsed = parseKey(key)
      if (parsed.type === 'session') {
        this.#begin(parsed.clientId, parsed.slot, key, value)
        this.#prefix = clientPrefix(parsed.clientId, parsed.slot)
      } else if (last?.stored.session.clientId === parsed.clientId && last.rows.slot === parsed.slot)
        this.#addRow(last, parsed, key, value)
      else throw corrupt(key, 'its session is missing')
    }
  }

  /** Reports the session of the last row, if any. Call after the last page. */
  finish(): void {
    const rest = this.#last?.stored.rest
    if (rest !== undefined && this.#overlap !== undefined) rest.overlap = this.#overlap.list()
    if (this.#last !== undefined) this.#onLoaded(completed(this.#last))
    this.#last = undefined
  }

  #begin(clientId: ClientId, slot: Slot, key: string, value: Uint8Array): void {
    this.finish()
    const { session, staged, isOver } = decodeSession(key, value, clientId)
    const stored: PartialSession = {
      session,
      subscriptions: [],
      queue: [],
      received: [],
      known: [],
      will: undefined,
    }
    const rows = new SessionRows(clientId, slot)
    this.#queueBytes = 0
    this.#overlap = session.tails && new TailOverlap()
    this.#last = { stored: staged === undefined || isOver ? stored : { ...stored, staged }, rows, isOver }
  }

  #addSubscriptions({ stored, rows }: LoadedSession, key: string, filter: string, value: Uint8Array): void {
    if (filter === LIST_FILTER ? stored.subscriptions.length > 0 : rows.subscriptions.isList)
      throw corrupt(key, 'the subscriptions of its session are stored twice')
    if (filter !== LIST_FILTER) {
      stored.subscriptions.push(decodeSubscription(key, filter, value))
      return
    }
    const list = decodeSubscriptionList(key, value)
    rows.subscriptions = new SubscriptionRows(list, listSize(list), true)
    if (this.#keepsLists && stored.staged === undefined && isPlainList(list)) stored.subscriptionList = list
    else stored.subscriptions = parseList(list)
  }

  /** True if the session's next message belongs to the part of its queue that is loaded. */
  #isInHead({ staged, session, queue, rest }: PartialSession): boolean {
    if (staged !== undefined || queue.length < Math.max(this.#queuedMax, session.inflightWindow ?? 0))
      return true
    if (rest !== undefined || (session.departure ?? session.tails) === undefined) return false
    return queue.length < limits.mergeMessagesMax && this.#queueBytes < limits.mergeBytesMax
  }

  #addRow({ stored, rows, isOver }: LoadedSession, parsed: SessionKey, key: string, value: Uint8Array): void {
    switch (parsed.type) {
      case 'subscription':
        throw corrupt(key, 'its client id is not encoded as the journal encodes it')
      case 'queued': {
        if (isOver || isTombstone(stored))
          return this.#addUnloaded(rows, decodeQueueEntry(key, value, parsed.position))
        const row = decodeQueueEntry(key, value, parsed.position)
        const isHead = this.#isInHead(stored)
        if (!('isReleased' in row)) this.#queueBytes += bytesOf(row)
        const isWhole = isHead || 'isReleased' in row
        const entry = 'reference' in row ? this.#resolve(rows, row, isWhole) : row
        if (isWhole) stored.queue.push(entry)
        else {
          addToRest(stored, row)
          this.#overlap?.add(row)
        }
        rows.addPosition(parsed.position)
        break
      }
      case 'received':
        stored.received.push({ packetId: parsed.packetId, ...decodeReceived(key, value) })
        rows.addReceived(parsed.packetId)
        break
      case 'known':
        checkKnown(key, value)
        stored.known.push({ id: parsed.id })
        rows.addKnown(key)
        break
      case 'will':
        stored.will = decodeWill(key, value)
        rows.hasWill = true
    }
  }

  /** Only indexes a message of an orphan set or a tombstone. */
  #addUnloaded(rows: SessionRows, row: QueueRow): void {
    if ('reference' in row) this.#resolve(rows, row, false)
    rows.addPosition(row.position)
  }
}

function completed(loaded: LoadedSession): LoadedSession {
  const { subscriptions } = loaded.stored
  const size = subscriptions.length
  if (size > 0 && !loaded.rows.subscriptions.isList)
    loaded.rows.subscriptions = new SubscriptionRows({ size, records: () => subscriptions }, size)
  return loaded
}

function bytesOf(row: QueuedRecord | ReferringRow): number {
  return queuedBytes(row.publication) + ('reference' in row ? row.reference.length : 0)
}

function addToRest(loaded: PartialSession, row: QueuedRecord | ReferringRow): void {
  const { position, publication, target } = row
  const rest = (loaded.rest ??= { positions: new PositionSet(), bytes: 0, ids: [], shared: undefined })
  rest.positions.add(position)
  if (publication.expiresAtMs !== undefined)
    (rest.expiries ??= new ExpiryIndex()).add(position, publication.expiresAtMs)
  rest.bytes += bytesOf(row)
  if (loaded.session.queue !== undefined) rest.last = publication
  if (target !== undefined) (rest.shared ??= new SharedSpans()).add(target, publication.topic, position)
  // The id of a shared subscription's copy must not mark the copy for the ordinary subscriptions as received.
  if (publication.id === undefined || target !== undefined) return
  const hasMoved = (loaded.session.watermarks ?? loaded.session.watermarkGroup) !== undefined
  if (loaded.session.queue !== undefined) {
    rest.ids.push(publication.id)
    if (rest.ids.length >= 2 * limits.queueIdsMax) rest.ids.splice(0, limits.queueIdsMax)
  } else if (hasMoved && rest.ids.length < limits.tailIdsMax) rest.ids.push(publication.id)
}
