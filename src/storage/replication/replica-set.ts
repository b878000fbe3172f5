import type { NodeId } from '../../../core/ids.ts'
import type { ClockAndLogger } from '../../../core/ports/base-ports.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { InSyncRecord, NamedReplica } from '../../../core/ports/replication/in-sync-record.ts'
import type { LoadShedding } from '../../../core/ports/load-shedding.ts'
import type { PeerTransport } from '../../../core/ports/peer-transport.ts'
import { PAUSE_MS_MIN } from '../../../core/pause-detector.ts'
import type { StorePosition } from '../../../core/store-position.ts'
import type { ChangeGroup, ReplicatedStore, ReplicationTarget } from './replicated-store.ts'
import type { EncodedGroup } from './group-backlog.ts'
import { ReplicaFeed } from './replica-feed.ts'
import {
  type ReplicaState,
  encodeControl,
  encodeOperations,
  WRITTEN_NOTICE_MS,
} from './replication-frames.ts'
import type { OwnerIntegrity } from '../integrity/owner-integrity.ts'

export interface ReplicaSetContext extends ClockAndLogger {
  readonly store: ReplicatedStore
  readonly integrity: OwnerIntegrity
  readonly transport: PeerTransport
  readonly shedding?: Pick<LoadShedding, 'backgroundTurn'> | undefined
  readonly replicaRecord: InSyncRecord
  /** This node's persistent monotonic time, which heartbeats carry to the replica hosts. */
  readonly timeline: { now(): number }
}

export interface ReplicaSetOptions {
  readonly incarnation: number
  readonly replicaCount: number
  /** A replica that lags by more than this is out of sync. Commits stop waiting for it once the replica record omits it. */
  readonly lagMs: number
  /** True if commits require a replica. A lagging one then stays in the replica record, and is waited for, until another is in sync. */
  readonly isRequired?: boolean
  /** Maximum size of the groups kept for a lagging replica. Beyond it they are dropped, and a replica that misses any needs a resync. */
  readonly backlogBytesMax: number
}

/** The state of one of the store's replicas, which may be moving from one host to another. */
interface Slot {
  /** The chosen host. */
  host: NodeId | undefined
  /** The replica that the replica record should list. During a move, it is the one on the former host. */
  listed: NamedReplica | undefined
  /**
   * A replica that is not in the replica record yet, although commits already wait for it. It is added once it confirms batches up to
   * `from`.
   */
  joining: { readonly replica: NamedReplica; readonly from: number } | undefined
  /**
   * The last confirmation from a replica whose removal from the replica record was still being recorded. It is kept so that the replica can
   * rejoin afterwards, even if no further write prompts another confirmation.
   */
  confirmedDuringRemoval: { readonly nodeId: NodeId; readonly state: ReplicaState } | undefined
}

/** Interval between heartbeats to replica hosts, which use them for failure detection. */
const HEARTBEAT_MS = 1000
/** A probe deletes this key, which has a replicated prefix and is never put. */
const PROBE_KEY = 'retained-alive/probe'

/**
 * Tracks the replicas of this node's store and which of them are in sync.
 *
 * The replica record in the coordination store lists the in-sync replicas. A batch is committed only once its replicated rows are on every
 * replica that the replica record may name. Invariant: a replica is added to the replica record only after it has caught up, and is waited
 * for until the replica record is known not to name it.
 */
export class ReplicaSet implements ReplicationTarget {
  readonly #context: ReplicaSetContext
  readonly #options: ReplicaSetOptions
  readonly #feeds = new Map<NodeId, ReplicaFeed>()
  readonly #up = new Set<NodeId>()
  /** When the link to each replica host failed. The replica's lag counts from that time, unless it is the last one and required. */
  readonly #downSinceMs = new Map<NodeId, number>()
  /** The last write group confirmed by each replica, by replica name. A replica without an entry has confirmed nothing yet. */
  readonly #confirmed = new Map<string, number>()
  readonly #beats: Timer
  readonly #beganAt: number
  #lastGroup: number
  /** The last group that the local disk has committed, and when; 0 before the first. A replica lags only if it is behind that disk. */
  #written = 0
  #writtenAtMs = 0
  #writtenNotice: Timer | undefined
  /** Groups up to `#due` are at least half of `lagMs` old. */
  #due: number
  #mark: number
  #markedAtMs = 0
  readonly #slots: readonly Slot[]
  /** Names of the lagging replicas whose removal from the replica record is not confirmed yet. */
  readonly #removing = new Set<string>()
  #isRequired: boolean
  #lagCheck: Timer | undefined
  #isStopped = false
  /** The last group that a required replica failed to confirm in time. */
  #overdue = 0
  #lastProbe = 0

  /** From construction on, commits wait for replicas. */
  constructor(context: ReplicaSetContext, options: ReplicaSetOptions) {
    const { store, replicaRecord, transport, clock } = context
    this.#context = context
    this.#options = options
    this.#beganAt = this.#lastGroup = this.#due = this.#mark = store.appended
    this.#isRequired = options.isRequired === true
    const { possible } = replicaRecord
    // After the replication factor was lowered, the surplus replica gets no host, and so leaves the replica record as a lagging one.
    this.#slots = Array.from({ length: Math.max(options.replicaCount, possible.length) }, (_, index) => ({
      host: undefined,
      listed: possible[index],
      joining: undefined,
      confirmedDuringRemoval: undefined,
    }))
    replicaRecord.onChanged(() => this.#recordChanged())
    transport.onDrain((nodeId, channel) => {
      if (channel === 'copies') this.#feeds.get(nodeId)?.drained()
    })
    store.replicateTo(this, clock)
    this.#beats = clock.repeat(HEARTBEAT_MS, () => this.#beat())
  }

  #beat(): void {
    this.#writtenNotice?.cancel()
    this.#writtenNotice = undefined
    const beat = encodeControl({ type: 'beat', lineMs: this.#context.timeline.now(), written: this.#written })
    for (const feed of this.#feeds.values()) feed.beat(beat)
  }

  get inSyncHosts(): readonly NodeId[] {
    if (this.confirmed < this.#overdue) return []
    return this.#context.replicaRecord.possible
      .filter(({ name }) => this.#confirmed.has(name) && !this.#removing.has(name))
      .map(({ nodeId }) => nodeId)
  }

  /** See `StoreReplication.checkpoint`. */
  get checkpoint(): StorePosition | undefined {
    const { replicaRecord, store } = this.#context
    const confirmed = replicaRecord.possible.map(({ name }) => this.#confirmed.get(name) ?? -1)
    const number = Math.min(store.committed, this.#lastGroup, ...confirmed)
    return confirmed.length === 0 || number < 0
      ? undefined
      : { incarnation: this.#options.incarnation, number }
  }

  /** The hosts that have a replica or are getting one. */
  get hosts(): readonly NodeId[] {
    return [
      ...new Set([
        ...this.#context.replicaRecord.possible.map(({ nodeId }) => nodeId),
        ...this.#feeds.keys(),
      ]),
    ]
  }

  feedOf(host: NodeId): ReplicaFeed | undefined {
    return this.#feeds.get(host)
  }

  /** Sets the node that is to host each replica (undefined: none), and starts replicating to them. */
  follow(hosts: readonly (NodeId | undefined)[]): void {
    for (const [index, slot] of this.#slots.entries()) {
      const host = (slot.host = hosts[index])
      if (host === undefined) continue
      // The host may still have the replica that another slot is moving away. This slot takes it over, so that no host is listed twice.
      const holder = this.#slots.find(({ listed }) => listed?.nodeId === host)
      if (holder !== undefined) [slot.listed, holder.listed] = [holder.listed, slot.listed]
      this.#feedTo(host)
    }
    // A reachable host that is given up without a successor has no space left. Its replica would never lag by itself.
    const abandoned = this.#slots
      .flatMap(({ host, listed }) => (host === undefined ? (listed ?? []) : []))
      .filter(({ nodeId }) => this.#feeds.has(nodeId) && this.#up.has(nodeId))
    if (abandoned.length > 0 && (!this.#isRequired || abandoned.length < this.#listed().length))
      this.#remove(abandoned)
    this.#dropFeeds()
  }

  setRequired(isRequired: boolean): void {
    const isLifted = this.#isRequired && !isRequired
    this.#isRequired = isRequired
    if (isLifted) this.#context.store.settle()
  }

  /** See `StoreReplication.probeReplicas`. */
  probe(): boolean {
    const { store, replicaRecord } = this.#context
    const isConfirmed = this.#listed().some(
      ({ name }) => (this.#confirmed.get(name) ?? -1) >= this.#lastProbe,
    )
    if (!isConfirmed || !replicaRecord.hasInSyncReplica) return false
    this.#lastProbe = store.append([{ type: 'del', key: PROBE_KEY }])
    store.pass()
    return true
  }

  linkUp(nodeId: NodeId): void {
    this.#up.add(nodeId)
    this.#downSinceMs.delete(nodeId)
    this.#feeds.get(nodeId)?.linkUp()
    if (this.#feeds.has(nodeId)) this.#beat()
  }

  linkDown(nodeId: NodeId): void {
    if (this.#up.delete(nodeId) && this.#feeds.has(nodeId))
      this.#downSinceMs.set(nodeId, this.#context.clock.now())
    this.#feeds.get(nodeId)?.linkDown()
  }

  take({ number, operations }: ChangeGroup): void {
    this.#lastGroup = number
    if (this.#feeds.size > 0) {
      // The hosts store the notice with this group.
      if (this.#writtenNotice !== undefined) this.#beat()
      const frames = encodeOperations('group', number, operations)
      const group: EncodedGroup = {
        number,
        frames,
        bytes: frames.reduce((sum, { length }) => sum + length, 0),
      }
      for (const feed of this.#feeds.values()) feed.take(group)
    }
  }

  onWritten(number: number): void {
    this.#written = number
    this.#noteTime()
    this.#watchLag()
    if (this.#feeds.size > 0 && !this.#isStopped)
      this.#writtenNotice ??= this.#context.clock.schedule(WRITTEN_NOTICE_MS, () => this.#beat())
  }

  get confirmed(): number {
    const { replicaRecord, store } = this.#context
    let least = Infinity
    for (const { joining } of this.#slots)
      if (joining !== undefined) least = Math.min(least, this.#confirmedBy(joining.replica.name))
    if (this.#isRequired && !replicaRecord.hasInSyncReplica)
      least = Math.min(least, Math.max(this.#beganAt, store.committed))
    for (const { name } of replicaRecord.possible) least = Math.min(least, this.#confirmedBy(name))
    return least >= this.#lastGroup ? Infinity : least
  }

  get takesGroup(): boolean {
    const { confirmed } = this
    // The wait for a required replica is unbounded, so stop accumulating changes once it is overdue.
    return confirmed === Infinity || confirmed < this.#overdue
  }

  stop(): void {
    this.#isStopped = true
    this.#beats.cancel()
    this.#writtenNotice?.cancel()
    this.#lagCheck?.cancel()
  }

  #noteTime(): void {
    const nowMs = this.#context.clock.now()
    this.#writtenAtMs = nowMs
    if (nowMs - this.#markedAtMs < this.#options.lagMs / 2) return
    this.#due = this.#mark
    this.#mark = this.#written
    this.#markedAtMs = nowMs
  }

  #confirmedBy(name: string): number {
    return this.#confirmed.get(name) ?? this.#beganAt
  }

  #feedTo(nodeId: NodeId): void {
    if (this.#feeds.has(nodeId)) return
    const feed = new ReplicaFeed(nodeId, {
      ...this.#context,
      ...this.#options,
      isRequired: () => this.#isRequired && this.inSyncHosts.length === 0,
      onConfirmed: (id, state) => this.#onConfirmed(id, state),
    })
    this.#feeds.set(nodeId, feed)
    if (this.#up.has(nodeId)) this.linkUp(nodeId)
  }

  #onConfirmed(nodeId: NodeId, state: ReplicaState): void {
    if (!this.#confirmed.has(state.name)) this.#forgetFormerReplicas()
    this.#confirmed.set(state.name, state.number)
    for (const slot of this.#slots)
      if (slot.host === nodeId && slot.listed?.name !== state.name) this.#tryJoin(slot, nodeId, state)
    this.#context.store.settle()
  }

  #forgetFormerReplicas(): void {
    const used = this.#slots.flatMap(({ listed, joining }) => [listed?.name, joining?.replica.name])
    for (const name of this.#confirmed.keys())
      if (!used.includes(name) && !this.#mayBeListed(name)) this.#confirmed.delete(name)
  }

  /** Adds the replica to the replica record, in place of the slot's earlier one, if it has caught up. */
  #tryJoin(slot: Slot, nodeId: NodeId, state: ReplicaState): void {
    const { name, number } = state
    const isLeaving = this.#mayBeListed(name)
    slot.confirmedDuringRemoval = isLeaving ? { nodeId, state } : undefined
    if (isLeaving || number < this.#due) return
    // Committed batches after the last group have no replicated rows, so they are never sent to a replica.
    const from = Math.min(this.#context.store.committed, this.#lastGroup)
    if (slot.joining?.replica.name !== name) slot.joining = { replica: { nodeId, name }, from }
    if (number < slot.joining.from) return
    slot.listed = slot.joining.replica
    slot.joining = undefined
    this.#context.replicaRecord.want(this.#listed())
  }

  #listed(): NamedReplica[] {
    return this.#slots.flatMap(({ listed }) => listed ?? [])
  }

  #mayBeListed(name: string): boolean {
    return this.#context.replicaRecord.possible.some(replica => replica.name === name)
  }

  #recordChanged(): void {
    for (const name of this.#removing) if (!this.#mayBeListed(name)) this.#removing.delete(name)
    for (const { confirmedDuringRemoval: last } of this.#slots)
      if (last !== undefined && last.state.number >= this.#lastGroup)
        this.#onConfirmed(last.nodeId, last.state)
    this.#dropFeeds()
    this.#watchLag()
    this.#context.store.settle()
  }

  /** Stops replicating to nodes that are neither a chosen replica host nor possibly listed as in sync. */
  #dropFeeds(): void {
    const { possible } = this.#context.replicaRecord
    for (const [nodeId, feed] of this.#feeds) {
      const isChosen = this.#slots.some(({ host }) => host === nodeId)
      if (isChosen || possible.some(replica => replica.nodeId === nodeId)) continue
      feed.linkDown()
      this.#feeds.delete(nodeId)
      this.#downSinceMs.delete(nodeId)
    }
  }

  /** If the last written group awaits confirmation and no lag check is pending, schedules one, due in at most `lagMs`. */
  #watchLag(): void {
    if (this.#lagCheck !== undefined || this.#isStopped || this.confirmed >= this.#written) return
    const { clock, store } = this.#context
    const number = this.#written
    const { sinceMs, unlinked } = this.#lagStart()
    const check = (): void => {
      this.#lagCheck = undefined
      this.#checkLag(number, unlinked)
      store.settle()
      this.#watchLag()
    }
    const dueMs = Math.max(clock.now() + 1, sinceMs + this.#options.lagMs)
    this.#lagCheck = clock.schedule(dueMs - clock.now(), () => {
      // After a pause of this process, the confirmation may be waiting unread.
      if (clock.now() - dueMs > PAUSE_MS_MIN) this.#lagCheck = clock.schedule(this.#options.lagMs, check)
      else check()
    })
  }

  /**
   * Returns the time from which the lag of the last written group counts. If that is when a link failed, it applies only to the host
   * `unlinked`.
   */
  #lagStart(): { readonly sinceMs: number; readonly unlinked?: NodeId } {
    const nowMs = this.#context.clock.now()
    const listed = this.#listed()
    const awaited = listed.filter(({ name }) => this.#confirmedBy(name) < this.#written)
    const canSpareOne = listed.length > 1 && listed.some(({ nodeId }) => this.#up.has(nodeId))
    const isBlocked = this.#isRequired && (!canSpareOne || this.confirmed < this.#overdue)
    if (isBlocked || awaited.length === 0) return { sinceMs: nowMs }
    // A sole replica gets the whole `lagMs` from now, since removing it leaves the data on one disk.
    let start: { sinceMs: number; unlinked?: NodeId } = {
      sinceMs: listed.length > 1 ? this.#writtenAtMs : nowMs,
    }
    for (const { nodeId } of awaited) {
      const sinceMs = this.#downSinceMs.get(nodeId) ?? Infinity
      if (sinceMs < start.sinceMs) start = { sinceMs, unlinked: nodeId }
    }
    return start
  }

  /** Stops waiting for the replicas that have not confirmed group `number`, unless a required replica would then be missing. */
  #checkLag(number: number, onlyHost: NodeId | undefined): void {
    const isLagging = ({ nodeId, name }: NamedReplica): boolean =>
      this.#confirmedBy(name) < number && (onlyHost === undefined || nodeId === onlyHost)
    for (const slot of this.#slots)
      if (slot.joining !== undefined && isLagging(slot.joining.replica)) slot.joining = undefined
    const listed = this.#listed()
    const lagging = listed.filter(isLagging)
    if (lagging.length > 0 && (!this.#isRequired || lagging.length < listed.length)) this.#remove(lagging)
    else if (this.#isRequired && onlyHost === undefined) this.#noteOverdue(number)
  }

  #noteOverdue(number: number): void {
    const { confirmed } = this
    if (confirmed >= number) return
    if (confirmed >= this.#overdue)
      this.#context.logger.warn(
        'no replica is in sync; acknowledgements are blocked until one catches up (sessions.inSyncReplicasMin)',
        { event: 'replica.blocking', at: this.#slots.find(({ host }) => host !== undefined)?.host },
      )
    this.#overdue = number
  }

  #remove(lagging: readonly NamedReplica[]): void {
    const { replicaRecord, logger } = this.#context
    for (const { name } of lagging) this.#removing.add(name)
    for (const slot of this.#slots)
      if (slot.listed !== undefined && lagging.includes(slot.listed)) slot.listed = undefined
    logger.warn('replica is lagging and is not eligible for failover until it catches up', {
      event: 'replica.lagging',
      at: lagging.map(({ nodeId }) => nodeId),
      lagMs: this.#options.lagMs,
    })
    replicaRecord.want(this.#listed())
  }
}
