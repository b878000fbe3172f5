/**
 * Tracks the nodes that have been in this cluster, and which of them are retired. No messages are kept for a retired node (PROTOCOL 7).
 *
 * A node is known by its incarnation key, which outlives it. The key marks it retired if it left holding nothing, its
 * failover has completed or an operator ran `grapevine nodes forget`; registering again clears the mark. Invariant: only the mark
 * retires a node; a missing key (an emptied store) does not. If a restored backup has the key without a mark that this process
 * has seen, this class writes the mark again, unless the node has rejoined. The key of a node that was retired long ago is replaced
 * by the record of a former member, which this class reads only when asked about that id.
 */
import type { FencingToken, Incarnation, NodeId } from '../../core/ids.ts'
import type { CoordinationEntry, CoordinationWatch } from '../../core/ports/coordination-store.ts'
import type { LastIncarnation, Member } from '../../core/ports/membership.ts'
import { readFormerMember } from './former-members.ts'
import { Backoff } from '../../core/backoff.ts'
import type { StartWrites } from '../replication/disk-authority.ts'
import { decodeReplicaRecord, encodeReplicaRecord } from '../records/replica-record.ts'
import {
  decodeIncarnation,
  encodeIncarnation,
  incarnationAt,
  type StoredIncarnation,
} from '../records/incarnation-record.ts'
import { isAbsent, isAtRevision, newNonce, resultOf } from '../store/store-calls.ts'
import type { CoordinationContext } from '../coordination-context.ts'

interface KnownNodesContext extends Pick<CoordinationContext, 'store' | 'clock' | 'random' | 'keys'> {
  readonly epoch: () => number
  readonly memberHorizonMs: number
}

/** A retirement mark as this process saw it. */
interface Retirement {
  readonly incarnation: Incarnation
  readonly overUpTo: Incarnation
  readonly epoch: number
  readonly revision: number
  readonly isForgotten?: boolean
}

/** The result of reading the record of a former member. */
interface Lookup {
  /** The former member's last incarnation; undefined during the read, and if there is no record. */
  last: Incarnation | undefined
  usedAtMs: number
}

/** A lookup that has been unused for this long is dropped when the next node becomes a former member. */
const LOOKUP_IDLE_MS = 120_000

export class KnownNodes {
  readonly #context: KnownNodesContext
  readonly #onChanged: () => void
  #known = new Set<NodeId>()
  #retired = new Set<NodeId>()
  /** The value of each incarnation key; undefined if it is malformed. */
  readonly #incarnations = new Map<NodeId, StoredIncarnation | undefined>()
  /** The marks of the retired nodes, and those that a restored store has lost and that are being written again. */
  readonly #marks = new Map<NodeId, Retirement>()
  /** The ids without an incarnation key that this process was asked about, usually because its disk has data for them. */
  readonly #lookups = new Map<NodeId, Lookup>()
  #watch: CoordinationWatch | undefined
  #isLoaded = false
  #isClosed = false

  /** `onChanged` is called when `retired` may have changed or `known` was reloaded. */
  constructor(context: KnownNodesContext, onChanged: () => void) {
    this.#context = context
    this.#onChanged = onChanged
  }

  /**
   * Unretired nodes, live or dead, as of the last full read (at startup and after every watch reset). Nodes retired
   * since are removed. Nodes that join later, or have only been pending, are not added; callers learn of them as members.
   */
  get known(): ReadonlySet<NodeId> {
    return this.#known
  }

  /** The retired nodes, without the former members. */
  get retired(): ReadonlySet<NodeId> {
    return this.#retired
  }

  /** True for a retired node or a former member. The latter may first have to be read; `onChanged` is called when it has been. */
  isRetired(nodeId: NodeId): boolean {
    return this.#retired.has(nodeId) || this.#lastOfFormerMember(nodeId) !== undefined
  }

  /** True if the node is retired and all its incarnations have ended. A forgotten node that was only cut off can still resume. */
  hasLeftPermanently(nodeId: NodeId): boolean {
    return this.isRetired(nodeId) && this.isOver(nodeId, this.lastOf(nodeId)?.incarnation ?? 0)
  }

  /**
   * True if the node's data from the time of `token` will not return: since then, the node has left permanently, or started on an empty
   * directory and kept it for the member horizon. False for a former member.
   */
  hasLostDataOf(nodeId: NodeId, { epoch, revision }: FencingToken): boolean {
    if ((this.#marks.get(nodeId)?.revision ?? 0) > revision && this.hasLeftPermanently(nodeId)) return true
    const last = this.#incarnations.get(nodeId)
    if (last?.wasDirEmpty !== true || last.sameDirSinceMs === undefined) return false
    if (last.sameDirSince <= incarnationAt(epoch, revision)) return false
    return this.#context.clock.wallNow() - last.sameDirSinceMs >= this.#context.memberHorizonMs
  }

  retirementOf(nodeId: NodeId): Pick<Retirement, 'revision' | 'isForgotten'> | undefined {
    return this.#marks.get(nodeId)
  }

  /** Returns the node's latest incarnation, live or dead; undefined if its key is missing or malformed. */
  lastOf(nodeId: NodeId): LastIncarnation | undefined {
    return this.#incarnations.get(nodeId)
  }

  /** True if the node's incarnation key records that incarnation as ended; see `IncarnationRecord.overUpTo`. */
  isOver(nodeId: NodeId, incarnation: Incarnation): boolean {
    if (this.#incarnations.has(nodeId)) return incarnation <= (this.#incarnations.get(nodeId)?.overUpTo ?? 0)
    return incarnation <= (this.#lastOfFormerMember(nodeId) ?? -Infinity)
  }

  /** Resolves once the nodes are loaded. */
  start(): Promise<void> {
    const { store, keys } = this.#context
    return new Promise(resolve => {
      this.#watch = store.watch(keys.incarnations, {
        onReset: entries => {
          const marks = new Map(this.#marks)
          const retired = new Set<NodeId>()
          const known = new Set<NodeId>()
          this.#marks.clear()
          this.#incarnations.clear()
          this.#lookups.clear()
          for (const entry of entries) {
            const nodeId = keys.parseIncarnation(entry.key)
            if (nodeId === undefined) continue
            if (isRetired(entry)) retired.add(nodeId)
            else if (decodeIncarnation(entry, 1)?.isNew !== true) known.add(nodeId)
            this.#learn(nodeId, entry)
            const mark = marks.get(nodeId)
            // A key written after the mark means that the node rejoined while the watch was down. An older key comes from a backup.
            if (mark === undefined || retired.has(nodeId) || entry.modRevision >= mark.revision) continue
            if ((this.lastOf(nodeId)?.incarnation ?? Infinity) <= mark.incarnation)
              void this.#retireAgain(nodeId, { ...mark })
          }
          this.#known = known
          this.#retired = retired
          this.#isLoaded = true
          resolve()
          this.#onChanged()
        },
        onEvents: events => {
          for (const event of events) {
            if (event.type === 'put') this.#put(event.entry)
            else this.#onDeleted(event.key)
          }
          this.#onChanged()
        },
      })
    })
  }

  /**
   * Called when a member key was written at `revision`. A registration after the mark ends the node's retirement, even if the watch of the
   * incarnation keys is behind. A drained incarnation does not count: it writes its own mark while it is still a member.
   */
  onRegistered({ nodeId, incarnation, claimedEpoch = 0 }: Member, revision: number): void {
    this.#lookups.delete(nodeId)
    const mark = this.#marks.get(nodeId)
    if (mark === undefined || incarnation <= mark.overUpTo) return
    if (revision < mark.revision && claimedEpoch <= mark.epoch) return
    this.#marks.delete(nodeId)
    this.#retired.delete(nodeId)
    this.#known.add(nodeId)
  }

  /**
   * Marks a node as retired in the store. Writes nothing and returns `member` if the node is registered or a concurrent write
   * conflicts, or `over` if an incarnation later than `last` has started. Rejects with COORDINATION_UNAVAILABLE; the write may then
   * have been applied, and is safe to retry. Without `last`, it also marks the node as forgotten by an operator.
   */
  async retire(nodeId: NodeId, last: Incarnation = Infinity): Promise<'retired' | 'member' | 'over'> {
    const { store, keys, clock, random } = this.#context
    const key = keys.incarnation(nodeId)
    const { entry } = await store.get(key)
    const before = entry && decodeIncarnation(entry, 1)
    // Write the incarnation number explicitly. One derived from the key's new revision would be higher, so a node that was only cut off
    // from the store could not re-register.
    const { incarnation = 0, dataDirId, sameDirSince, overUpTo, protocolLevel } = before ?? {}
    if (incarnation > last) return 'over'
    if ((await store.range(keys.membersOf(nodeId))).entries.length > 0) return 'member'
    const hasEnded = last !== Infinity
    const isKeyOutdated = hasEnded && incarnation < last
    const value = encodeIncarnation({
      nonce: newNonce(random),
      ...(isKeyOutdated ? { incarnation: last } : { incarnation, dataDirId, sameDirSince }),
      overUpTo: hasEnded ? last : overUpTo,
      isRetired: true,
      endedAtMs: clock.wallNow(),
      protocolLevel,
      ...((!hasEnded || before?.isForgotten === true) && { isForgotten: true }),
    })
    const invalidation = isKeyOutdated ? await this.#invalidateDisks(nodeId) : { compare: [], operations: [] }
    const { succeeded } = resultOf(
      await store.transact({
        compare: [
          isAtRevision(key, entry?.modRevision ?? 0),
          isAbsent(keys.member(nodeId, incarnation)),
          ...invalidation.compare,
        ],
        success: [{ type: 'put', key, value }, ...invalidation.operations],
        failure: [],
      }),
    )
    return succeeded ? 'retired' : 'member'
  }

  /** Retires, in the background, an id whose incarnations up to `last` have all ended, although a restored store does not say so. */
  retireFormerId(nodeId: NodeId, last: Incarnation): void {
    void this.#retireAgain(nodeId, {
      incarnation: last,
      overUpTo: last,
      epoch: this.#context.epoch(),
      revision: 0,
    })
  }

  close(): void {
    this.#isClosed = true
    this.#watch?.close()
  }

  /** Returns a write that clears the disks and replicas that a restored store still lists as current for the node. */
  async #invalidateDisks(nodeId: NodeId): Promise<StartWrites> {
    const { store, keys, random } = this.#context
    const key = keys.replicaRecord(nodeId)
    const { entry } = await store.get(key)
    const record = entry && decodeReplicaRecord(entry)
    const compare = [isAtRevision(key, entry?.modRevision ?? 0)]
    if (record === undefined) return { compare, operations: [] }
    const epoch = Math.max(record.epoch, this.#context.epoch())
    const generation = record.generation + 1
    const next = { nonce: newNonce(random), epoch, generation, disks: [], replicas: [] }
    return { compare, operations: [{ type: 'put', key, value: encodeReplicaRecord(next) }] }
  }

  /** Writes a mark that a restored store has lost. Gives up when the node rejoins or the watch is reset again. Never rejects. */
  async #retireAgain(nodeId: NodeId, mark: Retirement): Promise<void> {
    const { clock, random } = this.#context
    const backoff = new Backoff(clock, random, 200, 5000)
    this.#marks.set(nodeId, mark)
    while (!this.#isClosed && this.#marks.get(nodeId) === mark) {
      const answer = await this.retire(nodeId, mark.incarnation).catch(() => undefined)
      // Retry on `member`: the restored store may list the node as a member until its lease expires.
      if (answer === 'retired' || answer === 'over') return
      await backoff.pause()
    }
  }

  #lastOfFormerMember(nodeId: NodeId): Incarnation | undefined {
    if (!this.#isLoaded || this.#incarnations.has(nodeId)) return undefined
    let lookup = this.#lookups.get(nodeId)
    if (lookup === undefined) void this.#lookUp(nodeId, (lookup = { last: undefined, usedAtMs: 0 }))
    lookup.usedAtMs = this.#context.clock.now()
    return lookup.last
  }

  /** Retries until the record is read, or the lookup is dropped. Never rejects. */
  async #lookUp(nodeId: NodeId, lookup: Lookup): Promise<void> {
    const backoff = new Backoff(this.#context.clock, this.#context.random, 200, 5000)
    this.#lookups.set(nodeId, lookup)
    while (!this.#isClosed && this.#lookups.get(nodeId) === lookup) {
      try {
        lookup.last = (await readFormerMember(this.#context, nodeId))?.incarnation
        break
      } catch {
        await backoff.pause()
      }
    }
    if (lookup.last !== undefined && !this.#isClosed) this.#onChanged()
  }

  /** The leader deletes only the keys of retired nodes. Any other is missing because the store is being emptied, which retires no node. */
  #onDeleted(key: string): void {
    const { keys, clock } = this.#context
    const nodeId = keys.parseIncarnation(key)
    if (nodeId === undefined || !this.#retired.delete(nodeId)) return
    for (const [id, { usedAtMs }] of this.#lookups)
      if (clock.now() - usedAtMs > LOOKUP_IDLE_MS) this.#lookups.delete(id)
    this.#lookups.set(nodeId, { last: this.#incarnations.get(nodeId)?.overUpTo, usedAtMs: clock.now() })
    this.#marks.delete(nodeId)
    this.#incarnations.delete(nodeId)
  }

  #learn(nodeId: NodeId, entry: CoordinationEntry): void {
    this.#lookups.delete(nodeId)
    const record = decodeIncarnation(entry, this.#context.epoch())
    this.#incarnations.set(nodeId, record)
    if (record?.isRetired === true) {
      const { incarnation, overUpTo, isForgotten } = record
      this.#marks.set(nodeId, {
        incarnation,
        overUpTo,
        epoch: this.#context.epoch(),
        revision: entry.modRevision,
        isForgotten,
      })
    } else this.#marks.delete(nodeId)
  }

  #put(entry: CoordinationEntry): void {
    const nodeId = this.#context.keys.parseIncarnation(entry.key)
    if (nodeId === undefined) return
    this.#learn(nodeId, entry)
    if (isRetired(entry)) {
      this.#known.delete(nodeId)
      this.#retired.add(nodeId)
    } else this.#retired.delete(nodeId)
  }
}

/** True if the incarnation key is marked retired. An unreadable key is not: its node may still hold state. */
function isRetired(entry: CoordinationEntry): boolean {
  return decodeIncarnation(entry, 1)?.isRetired === true
}
