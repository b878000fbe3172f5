/**
 * Lets the workers of a machine share the retained index of the first one (PROTOCOL 10.11). It decides this member's `RetainedRole`, and
 * connects its `IndexSource` and `IndexReader` to routing and to the MQTT core.
 *
 * The roles form a cycle: none (own index), `leaving`, `reader`, `loading`, none. `leaving` can also end without a role.
 */
import type { NodeId } from '../../../core/ids.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { Member, RetainedRole } from '../../../core/ports/membership.ts'
import type { AddedInterest } from '../../../core/ports/remote-node-interest.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type {
  RemoteCursor,
  RemoteCursorListener,
  RetainedSharing,
  RetainedUsage,
  SharedIndexView,
} from '../../../core/ports/retained-sharing.ts'
import type { LocalSubscription } from '../../../core/ports/routing.ts'
import type { Publication } from '../../../core/publication.ts'
import { isTombstone } from '../../../core/retained/retained-entry.ts'
import type { SharingFrame } from '../../wire/retained-frame-codec.ts'
import type { BatchSender } from '../batch-sender.ts'
import { RetainedLinks } from '../retained-links.ts'
import { ClockSteps } from './clock-steps.ts'
import { complete } from './entry-payloads.ts'
import { ForwardBarrier, type BarrierComponents } from './forward-barrier.ts'
import { Handover } from './handover.ts'
import { IndexReader } from './index-reader.ts'
import { IndexSource } from './index-source.ts'
import { MemberRoles } from './member-roles.ts'
import { SHARING_TICK_MS, type SharingContext } from './sharing-context.ts'
import { SharingPolicy, type PolicyOptions } from './sharing-policy.ts'
import { QUERY_CURSOR, TopicQueries } from './topic-queries.ts'

export interface SharingComponents
  extends Omit<SharingContext, 'links' | 'barrier' | 'role'>, BarrierComponents {
  readonly batches: Pick<BatchSender, 'distribute' | 'flushMatching'>
  /** Publishes the role in the member record. */
  readonly announce: (role: RetainedRole | undefined) => void
}

export interface SharingOptions extends PolicyOptions {
  readonly nodeId: NodeId
  /** `retiring` is a former worker that only migrates its sessions. It keeps the role that it had. */
  readonly worker: 'first' | 'additional' | 'retiring' | 'promoted'
}

/** Time for the other members to learn of a role and act on it, and for the batches from before to arrive. */
const ROLE_SETTLE_MS = 4000
/** How long the confirmation of a reader's interest waits for its first worker, which may have failed. */
const FLUSH_TIMEOUT_MS = 2000

export class SharedIndex implements RetainedSharing {
  readonly source: IndexSource
  readonly #context: SharingContext & SharingComponents
  readonly #options: SharingOptions
  readonly #policy: SharingPolicy
  readonly #handover: Handover
  readonly #clockSteps: ClockSteps
  readonly #queries: TopicQueries
  readonly #listeners: (() => void)[] = []
  role: RetainedRole | undefined
  #roles: MemberRoles
  /** Exists while this member has a role, and until the cursors from that time have ended. */
  #reader: IndexReader | undefined
  /** Monotonic time at which the member list first showed the current role. */
  #announcedAtMs = Infinity
  /** Unfinished replays of this member's own index. */
  #ownReplays = 0
  #isRunning = false
  /** Never started in a cluster without workers. */
  #timer: Timer | undefined

  constructor(components: SharingComponents, options: SharingOptions) {
    this.#context = {
      ...components,
      links: new RetainedLinks(components.transport),
      barrier: new ForwardBarrier(components),
      role: () => this.role,
    }
    this.#options = options
    this.#roles = new MemberRoles(options.nodeId, [])
    this.#policy = new SharingPolicy(components, options)
    this.source = new IndexSource(this.#context)
    this.#handover = new Handover(this.#context, entry => this.#reader?.late.deliveredFromOwnIndex(entry))
    this.#clockSteps = new ClockSteps(components)
    this.#queries = new TopicQueries(this.#context)
    components.transport.addPeerListener({
      onPeerUp: () => this.update(),
      onPeerDown: ({ nodeId }) => {
        this.source.detach(nodeId)
        this.update()
      },
    })
  }

  get hasCompleteIndex(): boolean {
    return this.role === undefined || this.role === 'leaving'
  }

  /** True if this member can serve retained messages, and the cluster has those from its earlier incarnations. */
  get isSynchronized(): boolean {
    if (this.hasCompleteIndex) return this.#context.sync.isSynchronized
    return this.usage !== undefined && (this.role === 'loading' || this.#handover.hasCompletedRound)
  }

  get usage(): RetainedUsage | undefined {
    return this.hasCompleteIndex ? undefined : this.#reader?.usage
  }

  get view(): SharedIndexView | undefined {
    return this.hasCompleteIndex ? undefined : this.#reader?.view
  }

  get agreedAgoMs(): number {
    return this.#context.clock.wallNow() - this.#context.sync.allAgreedUntilMs
  }

  get hasSpace(): boolean | undefined {
    if (this.role !== 'reader' || this.#roles.sources.length === 0) return undefined
    return this.#roles.sources.some(({ health }) => health === undefined)
  }

  /** Calls back when `hasCompleteIndex` or `isSynchronized` may have changed. */
  onChanged(listener: () => void): void {
    this.#listeners.push(listener)
  }

  /** Call when the journal is loaded, before joining. */
  restore(): void {
    const { coverage } = this.#context.replica
    if (!coverage.isOfReader) return
    if (this.#options.worker === 'first') return coverage.reset(false)
    this.role = 'reader'
    this.#reader = new IndexReader(this.#context)
  }

  start(): void {
    this.#isRunning = true
  }

  stop(): void {
    this.#timer?.cancel()
    this.#isRunning = false
    this.#handover.update(undefined)
    this.source.stop()
    this.#context.barrier.stop()
  }

  /** Replaces the members, including this one, and passes them on to anti-entropy. */
  setMembers(members: readonly Member[]): void {
    this.#roles = new MemberRoles(this.#options.nodeId, members)
    this.#context.barrier.peers = this.#roles.peers
    this.update()
    this.#updateSyncPartners()
  }

  /** Reconsiders the role and the source. */
  update(): void {
    const { worker, messagesMin } = this.#options
    const mayHaveRole = (worker === 'additional' && messagesMin !== undefined) || this.#reader !== undefined
    if (!this.#isRunning || !(mayHaveRole || this.#roles.isShared)) return
    this.#timer ??= this.#context.clock.repeat(SHARING_TICK_MS, () => this.#tick())
    if (!mayHaveRole) return
    if (this.#roles.self?.retainedRole === this.role)
      this.#announcedAtMs = Math.min(this.#announcedAtMs, this.#context.clock.now())
    const obstacle = this.#policy.obstacle(this.#reader?.usage)
    const role = this.#nextRole(obstacle === undefined)
    if (role !== this.role) this.#changeRole(role, obstacle)
    this.#reader?.chooseSource(this.#roles)
    this.#handover.update(this.role === 'reader' ? this.#reader?.source : undefined)
  }

  #nextRole(mayShare: boolean): RetainedRole | undefined {
    const { sources, ownSource } = this.#roles
    switch (this.role) {
      case undefined:
        return mayShare && this.#options.worker === 'additional'
          ? this.#policy.firstRole(this.#roles)
          : undefined
      case 'leaving': {
        if (!mayShare) return undefined
        const source = this.#reader?.source?.nodeId
        const isUnused = this.#ownReplays === 0 && source !== undefined && source === ownSource
        return isUnused && this.#agreesWith(source) ? 'reader' : 'leaving'
      }
      case 'reader':
        return mayShare ? 'reader' : 'loading'
      case 'loading':
        return sources.some(({ nodeId }) => this.#agreesWith(nodeId)) ? undefined : 'loading'
    }
  }

  /** True if both indexes were equal as of a time at which all members knew this member's role. */
  #agreesWith(nodeId: NodeId): boolean {
    const { clock, sync } = this.#context
    return clock.wallNow() - sync.agreedUntilMs(nodeId) <= this.#settledForMs
  }

  /** Negative until the role has settled. */
  get #settledForMs(): number {
    return this.#context.clock.now() - this.#announcedAtMs - ROLE_SETTLE_MS
  }

  #changeRole(role: RetainedRole | undefined, reason: string | undefined): void {
    const { replica, sync, logger, announce } = this.#context
    const source = this.#reader?.source
    if (role === 'reader' && source !== undefined)
      this.#handover.agreed(source, sync.agreedUntilMs(source.nodeId))
    this.role = role
    this.#announcedAtMs = Infinity
    this.#reader ??= new IndexReader(this.#context)
    // The coverage is erased before any entry, or peers would take the missing messages for deleted ones.
    if (!this.hasCompleteIndex) replica.coverage.reset(role === 'reader')
    logger.info(ROLE_MESSAGES[role ?? 'none'], {
      event: 'retained.role-changed',
      role: role ?? 'none',
      reason,
    })
    announce(role)
    this.#updateSyncPartners()
    this.#changed()
  }

  #updateSyncPartners(): void {
    const partners = this.#options.worker === 'promoted' ? [] : this.#roles.syncPartners(this.role)
    this.#context.sync.setMembers(partners, this.#roles.peers)
  }

  #tick(): void {
    const { links, replica, barrier } = this.#context
    if (this.role === undefined && this.#reader?.isIdle === true && this.#settledForMs > 0) {
      this.#reader.stop()
      this.#reader = undefined
    }
    barrier.tick()
    this.source.tick()
    this.#reader?.tick()
    this.update()
    if (!this.#roles.isShared) return this.#clockSteps.reset()
    this.#clockSteps.tick()
    if (this.#reader !== undefined) return
    // Readers get no batches, so they follow the other members' clocks through their source.
    for (const { nodeId } of this.#roles.sources)
      links.get(nodeId)?.send({ type: 'time', time: replica.hybridClock.next() })
  }

  /** Returns false if the frame is invalid. */
  handle(from: NodeId, frame: SharingFrame): boolean {
    const link = this.#context.links.get(from)
    if (link === undefined || !this.#isRunning) return true
    if ((frame.type === 'read' || frame.type === 'found') && frame.cursor === QUERY_CURSOR)
      return this.#queries.handle(link, frame)
    switch (frame.type) {
      case 'time':
        this.#context.replica.hybridClock.follow(frame.time)
        return true
      case 'status':
        this.#reader?.handle(link, frame)
        this.update()
        this.#changed()
        return true
      case 'changes':
      case 'found':
      case 'sizes':
      case 'usage':
      case 'absent':
        return this.#reader?.handle(link, frame) ?? true
      case 'stored': {
        const isValid = this.#handover.onStored(link, frame)
        this.#changed()
        return isValid
      }
      default:
        return this.role === undefined && this.source.handle(link, frame)
    }
  }

  /**
   * Like `BatchSender.distribute`. The first worker of an interested reader gets the message at once too, because SUBSCRIBE reads it there.
   */
  distribute(entry: RetainedEntry, interested: readonly NodeId[]): readonly NodeId[] {
    const { batches } = this.#context
    const { isShared, firstWorkerOf, readers } = this.#roles
    this.#reader?.view.published(entry)
    this.#reader?.routed(entry)
    this.source.changed(entry)
    if (!isShared) return batches.distribute(entry, interested)
    const firstWorkers = interested.flatMap(nodeId => firstWorkerOf.get(nodeId) ?? [])
    const observers = this.#clockSteps.isUnexpected(entry.stamp) ? readers : []
    return batches.distribute(entry, [...new Set([...interested, ...firstWorkers, ...observers])])
  }

  /** Like `BatchSender.flushMatching`, for the index that the member's subscriptions read. */
  flushMatching(nodeId: NodeId, onStored: () => void, added: AddedInterest): boolean {
    const { batches, clock } = this.#context
    const firstWorker = this.#roles.firstWorkerOf.get(nodeId)
    if (firstWorker === undefined) return batches.flushMatching(nodeId, onStored, added)
    // A member that is changing its role still gets batches, and may read either index.
    let pending = 0
    const settle = (count = 1): void => {
      if (pending === 0 || (pending -= count) > 0) return
      timeout.cancel()
      onStored()
    }
    for (const storedOn of [nodeId, firstWorker])
      if (!batches.flushMatching(nodeId, settle, added, storedOn)) pending++
    if (pending === 0) return true
    const timeout = clock.schedule(FLUSH_TIMEOUT_MS, () => settle(pending))
    return false
  }

  /** Takes a forwarded message. Returns true if its acceptance must wait for the journal. */
  apply(entry: RetainedEntry): boolean {
    const { replica, sync } = this.#context
    this.#reader?.routed(entry)
    if (this.role === 'reader') {
      replica.hybridClock.observe(entry.stamp.time)
      return false
    }
    const isNew = replica.applyForwarded(entry, sync)
    if (isNew) this.source.changed(entry)
    // A reader or source may have sent the same message a moment ago, in which case it is not committed yet.
    return isNew || this.source.readerCount > 0 || this.#reader !== undefined
  }

  latestOf(entry: RetainedEntry): RetainedEntry | undefined {
    return this.#reader?.recent.atLeast(entry) ?? this.#context.replica.entryOf(entry.topic)
  }

  recentOf(topic: string): RetainedEntry | undefined {
    return this.#reader?.recent.get(topic)
  }

  hasDeliveredNewer(entry: RetainedEntry): boolean {
    return this.#reader?.late.isSuperseded(entry) === true
  }

  findForgotten(entry: RetainedEntry): Promise<RetainedEntry | undefined> | undefined {
    if (this.#reader?.mayHaveForgottenNewer(entry) !== true) return undefined
    return this.findElsewhere(entry.topic)?.then(found => {
      if (found === undefined || found.stamp.time <= entry.stamp.time) return undefined
      return new Promise(resolve =>
        this.complete(found, whole => resolve(whole && { ...whole, stamp: found.stamp })),
      )
    })
  }

  mayBeAhead({ stamp }: RetainedEntry): boolean {
    const { replica, sync } = this.#context
    return replica.hybridClock.isAhead(stamp.time) || sync.clockComplaints.length > 0
  }

  ageMs({ stamp }: RetainedEntry): number {
    return this.#context.replica.hybridClock.ageMs(stamp.time)
  }

  findElsewhere(topic: string): Promise<RetainedEntry | undefined> | undefined {
    const isComplete = this.hasCompleteIndex && this.#options.worker !== 'promoted'
    return isComplete ? undefined : this.#query(topic).then(([entry]) => entry)
  }

  async matchElsewhere(filter: string): Promise<readonly RetainedEntry[]> {
    return (await this.#query(filter)).filter(entry => !isTombstone(entry))
  }

  #query(filter: string): Promise<readonly RetainedEntry[]> {
    const { sources, peers } = this.#roles
    return this.#queries.ask(filter, this.role === undefined ? peers : [...sources, ...peers])
  }

  storedUnrouted(entry: RetainedEntry): boolean {
    this.source.changed(entry)
    this.#reader?.storedUnrouted(entry)
    return this.#reader !== undefined
  }

  beginReplay(subscription: LocalSubscription, listener: RemoteCursorListener): RemoteCursor | undefined {
    // Until the other members know the role, their confirmations say nothing about the first worker's index.
    const isOwn = this.role === undefined || (this.role === 'leaving' && this.#settledForMs < 0)
    if (isOwn) this.#ownReplays++
    return isOwn ? undefined : this.#reader?.open(subscription, listener)
  }

  replayEnded(cursor: RemoteCursor | undefined): void {
    if (cursor === undefined) this.#ownReplays--
  }

  complete(entry: RetainedEntry, done: (whole: Publication | undefined) => void): void {
    complete(this.#context, entry, done)
  }

  #changed(): void {
    for (const listener of this.#listeners) listener()
  }
}

const ROLE_MESSAGES = {
  leaving: 'this worker is switching to the retained index of its first worker',
  reader: 'this worker uses the retained index of its first worker, and deletes its own',
  loading: 'this worker can no longer share a retained index, and is loading its own',
  none: 'this worker uses its own retained index',
} as const
