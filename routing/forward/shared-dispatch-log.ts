/**
 * Records which node was chosen for each QoS 2 publication of a shared subscription, except wills, so that the publisher's
 * retransmission is routed to the same node instead of a second member, even after this node restarts (PROTOCOL 12.2).
 * It also records the new id of each QoS 2 message that moves to another member, so that a restart repeats the same move (12.7).
 *
 * Invariant: if the first choice of node is persisted, it is committed together with the session's record of receiving the PUBLISH. A
 * later choice (redispatch), if persisted, is written separately. The oldest entries are evicted. A record holds only the digest of a
 * long group name and filter (`recordedAs`).
 */
import type { NodeId } from '../../core/ids.ts'
import { evictOldest } from '../../core/collections/evict-oldest.ts'
import { TopicHasher } from '../../core/interest-hash.ts'
import { limits } from '../../core/limits.ts'
import type { SharedTarget } from '../../core/ports/routing.ts'
import type { SeenJournal } from '../../core/ports/storage/seen-journal.ts'
import type { MessageId } from '../../core/publication.ts'
import { isSame } from '../index/find-group.ts'

export interface SharedDispatch {
  readonly target: SharedTarget
  readonly nodeId: NodeId
}

/** A separator that neither a group nor a filter can contain [MQTT-1.5.4-2]. */
const SEPARATOR = '\0'
/** No group name contains this [MQTT-4.8.2-2]. */
const DIGEST_MARK = '#'
/** Up to this length a list grows by copying, because `push` would reserve as many slots again. */
const COPIED_MAX = 16
/** A message has a record for each of its groups, and records that are not interned take about 100 bytes each. */
const RECORDS_MAX = 16 * limits.seenIdsKeptMax
const INTERNED_MAX = 256
const VERBATIM_LENGTH_MAX = 256

export class SharedDispatchLog {
  readonly #journal: Pick<SeenJournal, 'rememberShared'>
  /**
   * The dispatch records of each publication, keyed by its message id (see `nameOf`). A group's last record counts. A single record has no
   * array, to save memory.
   */
  readonly #shares = new Map<string, SharedDispatch | SharedDispatch[]>()
  /** Recent records by content. Publications that went to the same group and node share one record, to save memory. */
  readonly #interned = new Map<string, SharedDispatch>()
  /** The new ids of the messages that earlier incarnations moved, by `moveKey`. */
  readonly #restoredMoves = new Map<string, MessageId>()
  #recordCount = 0

  constructor(journal: Pick<SeenJournal, 'rememberShared'>) {
    this.#journal = journal
  }

  /** Restores an entry that an earlier incarnation persisted. Returns false if the key is of another kind. */
  restore(key: string): boolean {
    const [name, group, filter, nodeId, movedFrom] = key.split(SEPARATOR)
    if (name === undefined || group === undefined || filter === undefined || nodeId === undefined)
      return false
    const target = recordedAs({ group, filter })
    this.#put(name, this.#intern(target, nodeId))
    if (movedFrom !== undefined) this.#restoredMoves.set(moveKey(movedFrom, target), idOf(name))
    return true
  }

  /**
   * Records that the publication was dispatched to `nodeId` for this group. With `isKept`, the entry survives a restart. `movedFrom` is the
   * id that the publication had in its previous member's session.
   */
  note(id: MessageId, target: SharedTarget, nodeId: NodeId, isKept: boolean, movedFrom?: MessageId): void {
    const name = nameOf(id)
    const recorded = recordedAs(target)
    this.#put(name, this.#intern(recorded, nodeId))
    if (!isKept) return
    const fields = [name, recorded.group, recorded.filter, nodeId]
    if (movedFrom !== undefined) fields.push(nameOf(movedFrom))
    this.#journal.rememberShared(fields.join(SEPARATOR))
  }

  /** Returns the new id and the latest node of a message that an earlier incarnation began to move. */
  restoredMove(
    movedFrom: MessageId,
    target: SharedTarget,
  ): (SharedDispatch & { readonly id: MessageId }) | undefined {
    const id = this.#restoredMoves.get(moveKey(nameOf(movedFrom), recordedAs(target)))
    if (id === undefined) return undefined
    const dispatch = this.of(id, [target]).find(found => isSame(found.target, target))
    return dispatch && { ...dispatch, id }
  }

  /** Returns the publication's records. One that has only a digest is omitted, unless its group is in `known`. */
  of(id: MessageId, known: readonly SharedTarget[]): readonly SharedDispatch[] {
    const shares = this.#shares.get(nameOf(id))
    if (shares === undefined) return []
    const latest = new Map([shares].flat().map(share => [keyOf(share.target), share]))
    let byRecordedKey: Map<string, SharedTarget> | undefined
    return [...latest].flatMap(([key, share]) => {
      if (!share.target.group.startsWith(DIGEST_MARK)) return share
      byRecordedKey ??= new Map(known.map(target => [keyOf(recordedAs(target)), target]))
      const target = byRecordedKey.get(key)
      return target === undefined ? [] : { target, nodeId: share.nodeId }
    })
  }

  #intern({ group, filter }: SharedTarget, nodeId: NodeId): SharedDispatch {
    const key = [group, filter, nodeId].join(SEPARATOR)
    const share = this.#interned.get(key) ?? { target: { group, filter }, nodeId }
    evictOldest(this.#interned.set(key, share), INTERNED_MAX)
    return share
  }

  #put(name: string, share: SharedDispatch): void {
    const earlier = this.#shares.get(name)
    if (earlier === undefined) this.#shares.set(name, share)
    else if (!Array.isArray(earlier)) this.#shares.set(name, [earlier, share])
    else if (earlier.length < COPIED_MAX) this.#shares.set(name, earlier.concat(share))
    else earlier.push(share)
    this.#recordCount++
    if (this.#fullness > 1) this.#evict()
  }

  /** The used share of the limit that is closer. */
  get #fullness(): number {
    return Math.max(this.#shares.size / limits.seenIdsKeptMax, this.#recordCount / RECORDS_MAX)
  }

  /** Evicts in batches, as `evictOldest` does. */
  #evict(): void {
    for (const [name, shares] of this.#shares) {
      if (this.#fullness <= 255 / 256) return
      this.#shares.delete(name)
      this.#recordCount -= Array.isArray(shares) ? shares.length : 1
    }
  }
}

const hasher = new TopicHasher('shared keys')

/** A client chooses its group name and filter, and could fill the heap and the disk if they were recorded in full for each message. */
export function digestIfLong(text: string): string | undefined {
  if (text.length <= VERBATIM_LENGTH_MAX) return undefined
  hasher.hash(text)
  return [hasher.high, hasher.low].join(':')
}

function recordedAs(target: SharedTarget): SharedTarget {
  const digest = digestIfLong(keyOf(target))
  return digest === undefined ? target : { group: DIGEST_MARK + digest, filter: '' }
}

function keyOf({ group, filter }: SharedTarget): string {
  return group + SEPARATOR + filter
}

function nameOf({ incarnation, number }: MessageId): string {
  return [incarnation, number].join('/') // one flat string; a template would also keep its parts
}

function idOf(name: string): MessageId {
  const [incarnation = 0, number = 0] = name.split('/').map(Number)
  return { incarnation, number }
}

function moveKey(name: string, { group, filter }: SharedTarget): string {
  return [name, group, filter].join(SEPARATOR)
}
