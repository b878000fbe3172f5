import type { NodeId } from '../../../core/ids.ts'
import type { Clock, Timer } from '../../../core/ports/clock.ts'
import type { ReplicaLedger, NamedReplica } from '../../../core/ports/replication/replica-ledger.ts'
import type { LoadShedding } from '../../../core/ports/load-shedding.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import type { PeerTransport } from '../../../core/ports/peer-transport.ts'
import type { ChangeGroup, ReplicatedStore, ReplicationTarget } from './replicated-store.ts'
import { ReplicaFeed, type EncodedGroup } from './replica-feed.ts'
import { type ReplicaOrigin, type ReplicaState, encodeBeat, encodeOperations } from './replication-frames.ts'

export interface ReplicaSetContext {
  readonly store: ReplicatedStore
  readonly transport: PeerTransport
  readonly clock: Clock
  readonly logger: Logger
  readonly shedding?: Pick<LoadShedding, 'backgroundTurn'> | undefined
  readonly ledger: ReplicaLedger
  /** This node's persistent monotonic time, which heartbeats carry to the replica hosts. */
  readonly timeline: { now(): number }
}

export interface ReplicaSetOptions {
  readonly incarnation: number
  /** A replica that lags by more than this is out of sync. Unless `isRequired`, commits stop waiting for it once the ledger omits it. */
  readonly lagMs: number
  /** True if commits require a replica. A lagging one is then waited for until it catches up or another replaces it. */
  readonly isRequired?: boolean
  /** Maximum size of the groups kept for a lagging replica. Beyond it they are dropped, and a replica that misses any needs a resync. */
  readonly backlogBytesMax: number
}

/** Interval between heartbeats to replica hosts, which use them for failure detection. */
const HEARTBEAT_MS = 1000

/**
 * Tracks the replicas of this node's store and which of them are in sync.
 *
 * The ledger is the coordination store's record of in-sync replicas. A batch is committed only once its replicated rows are on every
 * replica that the ledger may name. Invariant: a replica is added to the ledger only after it has caught up, and is waited for until the
 * ledger is known not to name it.
 */
export class ReplicaSet implements ReplicationTarget {
  readonly #context: ReplicaSetContext
  readonly #options: ReplicaSetOptions
  readonly #feeds = new Map<NodeId, ReplicaFeed>()
  readonly #up = new Set<NodeId>()
  /** When the link to each replica host failed. Unless `isRequired`, the replica's lag counts from that time. */
  readonly #downSinceMs = new Map<NodeId, number>()
  /** The last write group confirmed by each replica, by replica name. A replica without an entry has confirmed nothing yet. */
  readonly #confirmed = new Map<string, number>()
  readonly #beats: Timer
  readonly #beganAt: number
  #lastGroup: number
  /** Groups up to `#due` are at least half of `lagMs` old. */
  #due: number
  #mark: number
  #markedAtMs = 0
  #hostId: NodeId | undefined
  /** A replica that is not in the ledger yet, although commits already wait for it. It is added once it confirms batches up to `from`. */
  #joining: { readonly replica: NamedReplica; readonly from: number } | undefined
  #lagCheck: Timer | undefined
  /** True from when a lagging replica's removal from the ledger is requested until a replica rejoins (`#join`). */
  #isRemoving = false
  /**
   * The last confirmation from a replica whose removal from the ledger was still being recorded. It is kept so that the replica can rejoin
   * afterwards, even if no further write prompts another confirmation.
   */
  #confirmedDuringRemoval: { readonly nodeId: NodeId; readonly state: ReplicaState } | undefined
  /** The last group that a required replica failed to confirm in time. */
  #overdue = 0

  /** From construction on, commits wait for replicas. */
  constructor(context: ReplicaSetContext, options: ReplicaSetOptions) {
    const { store, ledger, transport, clock, timeline } = context
    this.#context = context
    this.#options = options
    this.#beganAt = this.#lastGroup = this.#due = this.#mark = store.appended
    ledger.onChanged(() => this.#ledgerChanged())
    transport.onDrain((nodeId, channel) => {
      if (channel === 'copies') this.#feeds.get(nodeId)?.drained()
    })
    store.replicateTo(this)
    this.#beats = clock.repeat(HEARTBEAT_MS, () => {
      const beat = encodeBeat(timeline.now())
      for (const feed of this.#feeds.values()) feed.beat(beat)
    })
  }

  get isInSync(): boolean {
    const { possible } = this.#context.ledger
    return (
      !this.#isRemoving &&
      this.confirmed >= this.#overdue &&
      this.#joining === undefined &&
      possible.some(({ name }) => this.#confirmed.has(name))
    )
  }

  get rowsCompared(): number {
    return this.#feeds.get(this.#hostId ?? '')?.rowsCompared ?? 0
  }

  /** Sets the node that is to host the replica (undefined: none), and starts replicating to it. */
  follow(nodeId: NodeId | undefined): void {
    if (nodeId === this.#hostId) return
    this.#hostId = nodeId
    if (nodeId !== undefined) this.#feedTo(nodeId)
    this.#dropFeeds()
  }

  linkUp(nodeId: NodeId): void {
    this.#up.add(nodeId)
    this.#downSinceMs.delete(nodeId)
    this.#feeds.get(nodeId)?.linkUp()
  }

  linkDown(nodeId: NodeId): void {
    if (this.#up.delete(nodeId) && this.#feeds.has(nodeId))
      this.#downSinceMs.set(nodeId, this.#context.clock.now())
    this.#feeds.get(nodeId)?.linkDown()
  }

  /** Handles a `state` frame from a replica host. */
  onState(nodeId: NodeId, state: ReplicaState, origin: ReplicaOrigin | undefined): void {
    this.#feeds.get(nodeId)?.onState(state, origin)
  }

  onNeed(nodeId: NodeId, keys: readonly string[]): void {
    this.#feeds.get(nodeId)?.onNeed(keys)
  }

  take({ number, operations }: ChangeGroup): void {
    this.#lastGroup = number
    this.#noteTime()
    if (this.#feeds.size > 0) {
      const frames = encodeOperations('group', number, operations)
      const group: EncodedGroup = {
        number,
        frames,
        bytes: frames.reduce((sum, { length }) => sum + length, 0),
      }
      for (const feed of this.#feeds.values()) feed.take(group)
    }
    this.#watchLag()
  }

  get confirmed(): number {
    const { ledger, store } = this.#context
    let least = this.#joining === undefined ? Infinity : this.#confirmedBy(this.#joining.replica.name)
    if (this.#options.isRequired === true && !ledger.hasInSyncReplica)
      least = Math.min(least, Math.max(this.#beganAt, store.committed))
    for (const { name } of ledger.possible) least = Math.min(least, this.#confirmedBy(name))
    return least >= this.#lastGroup ? Infinity : least
  }

  get takesGroup(): boolean {
    const { confirmed } = this
    // The wait for a required replica is unbounded, so stop accumulating changes once it is overdue.
    return confirmed === Infinity || confirmed < this.#overdue
  }

  stop(): void {
    this.#beats.cancel()
    this.#lagCheck?.cancel()
  }

  #noteTime(): void {
    const nowMs = this.#context.clock.now()
    if (nowMs - this.#markedAtMs < this.#options.lagMs / 2) return
    this.#due = this.#mark
    this.#mark = this.#lastGroup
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
      onConfirmed: (id, state) => this.#onConfirmed(id, state),
    })
    this.#feeds.set(nodeId, feed)
    if (this.#up.has(nodeId)) feed.linkUp()
  }

  #onConfirmed(nodeId: NodeId, state: ReplicaState): void {
    const { name, number } = state
    const { ledger, store } = this.#context
    this.#confirmed.set(name, number)
    const isNamed = ledger.possible.some(replica => replica.name === name)
    if (nodeId === this.#hostId)
      this.#confirmedDuringRemoval = isNamed && this.#isRemoving ? { nodeId, state } : undefined
    if (!isNamed && nodeId === this.#hostId && number >= this.#due) {
      // Committed batches after the last group have no replicated rows, so they are never sent to a replica.
      const from = Math.min(store.committed, this.#lastGroup)
      if (this.#joining?.replica.name !== name) this.#joining = { replica: { nodeId, name }, from }
      if (number >= this.#joining.from) this.#join(this.#joining.replica)
    }
    store.settle()
  }

  #join(replica: NamedReplica): void {
    this.#joining = undefined
    this.#isRemoving = false
    this.#confirmedDuringRemoval = undefined
    this.#context.ledger.want(replica)
  }

  #ledgerChanged(): void {
    const last = this.#confirmedDuringRemoval
    if (last !== undefined && last.state.number >= this.#lastGroup) this.#onConfirmed(last.nodeId, last.state)
    this.#dropFeeds()
    this.#watchLag()
    this.#context.store.settle()
  }

  /** Stops replicating to nodes that are neither the chosen replica host nor possibly listed as in sync. */
  #dropFeeds(): void {
    const { possible } = this.#context.ledger
    for (const [nodeId, feed] of this.#feeds) {
      if (nodeId === this.#hostId || possible.some(replica => replica.nodeId === nodeId)) continue
      feed.linkDown()
      this.#feeds.delete(nodeId)
      this.#downSinceMs.delete(nodeId)
    }
  }

  /** If a group awaits confirmation and no lag check is pending, schedules one for the last group, due in at most `lagMs`. */
  #watchLag(): void {
    if (this.#lagCheck !== undefined || this.confirmed === Infinity) return
    const { clock, store } = this.#context
    const number = this.#lastGroup
    this.#lagCheck = clock.schedule(this.#lagTimeoutMs(), () => {
      this.#lagCheck = undefined
      if (this.#joining !== undefined && this.#confirmedBy(this.#joining.replica.name) < number)
        this.#joining = undefined
      if (this.#options.isRequired === true) this.#noteOverdue(number)
      else this.#removeLagging(number)
      store.settle()
      this.#watchLag()
    })
  }

  #lagTimeoutMs(): number {
    const { lagMs, isRequired = false } = this.#options
    if (isRequired || this.#isRemoving) return lagMs
    const nowMs = this.#context.clock.now()
    const downSince = this.#context.ledger.possible.map(
      ({ nodeId }) => this.#downSinceMs.get(nodeId) ?? nowMs,
    )
    return Math.max(1, Math.min(nowMs, ...downSince) + lagMs - nowMs)
  }

  #noteOverdue(number: number): void {
    const { confirmed } = this
    if (confirmed >= number) return
    if (confirmed >= this.#overdue)
      this.#context.logger.warn(
        'replica is lagging; acknowledgements are blocked until it catches up, as required by sessions.inSyncReplicasMin',
        { event: 'replica.blocking', at: this.#hostId },
      )
    this.#overdue = number
  }

  #removeLagging(number: number): void {
    const { ledger, logger } = this.#context
    const lagging = ledger.possible.filter(({ name }) => this.#confirmedBy(name) < number)
    if (lagging.length === 0 || this.#isRemoving) return
    this.#isRemoving = true
    logger.warn('replica is lagging and is not eligible for failover until it catches up', {
      event: 'replica.lagging',
      at: lagging.map(({ nodeId }) => nodeId),
      lagMs: this.#options.lagMs,
    })
    ledger.want(undefined)
  }
}
