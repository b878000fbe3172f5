import type { Incarnation, NodeId } from '../core/ids.ts'
import { TopicHasher } from '../core/interest-hash.ts'
import { areSiblings, type PeerAddress } from '../core/ports/peer-transport.ts'
import type { AddedInterest } from '../core/ports/remote-node-interest.ts'
import type {
  AppliedLevel,
  InterestListener,
  RemoteInterestStatus,
  RouteBarrier,
} from '../core/ports/routing.ts'
import { AppliedReports } from './applied-reports.ts'
import { AppliedTracker } from './applied-tracker.ts'
import type { InterestDelta } from './wire/delta-codec.ts'
import { DeltaBacklog } from './deltas/delta-backlog.ts'
import { DeltaSender } from './deltas/delta-spreader.ts'
import { DigestTimer } from './digest-timer.ts'
import type {
  ExchangeContext,
  InterestExchangeComponents,
  InterestExchangeOptions,
} from './exchange-options.ts'
import { OfflineInterest } from './offline-interest.ts'
import { InterestFeeds } from './feeds/interest-feeds.ts'
import { encodeApplied, encodeDigest, encodePull } from './wire/interest-frame-codec.ts'
import { InterestInput, type OtherFrame } from './interest-input.ts'
import { createInterestStats } from './interest-stats.ts'
import { LocalInterest } from './local-interest.ts'
import { MemberInterest } from './member-interest.ts'
import { groupPatterns } from './wire/pattern-codec.ts'
import { MachineRelay } from './relay/machine-relay.ts'
import { RemoteInterest, type DeltaPath } from './remote-interest.ts'
import { RepairSender } from './repair-sender.ts'
import { FilterSharing } from './sharing/filter-sharing.ts'

/**
 * Synchronizes the remote index with the other members' subscriptions, and their indexes with this node's (PROTOCOL 8,
 * WIRE.md).
 *
 * Changes travel as numbered deltas, mostly by gossip, which is lossy. Digests, pulls and repairs travel over the links
 * and fix any loss.
 */
export class InterestExchange implements InterestListener, RouteBarrier {
  readonly stats = createInterestStats()
  /** Selects whether interest changes travel by gossip (the default), through the coordination store, or both. */
  readonly feeds: InterestFeeds
  /** The last interest of offline nodes that may return. */
  readonly offline: OfflineInterest
  readonly relay: MachineRelay
  /** Undefined without shared memory. */
  readonly sharing: FilterSharing | undefined
  /**
   * Asked before a member's interest is confirmed. To postpone the confirmation, it returns false, and calls `confirm` later unless the
   * link goes down.
   */
  mayConfirm: (nodeId: NodeId, confirm: () => void, added: AddedInterest) => boolean = () => true
  readonly #context: ExchangeContext
  readonly #options: InterestExchangeOptions
  readonly #local: LocalInterest
  readonly #spreader: DeltaSender
  readonly #sender: RepairSender
  readonly #tracker: AppliedTracker
  readonly #reports: AppliedReports
  /** Relayed acknowledgements share one write anyway, so they are not delayed. */
  readonly #relayedReports: AppliedReports
  readonly #backlog: DeltaBacklog
  readonly #members = new Map<NodeId, MemberInterest>()
  readonly #input: InterestInput
  /** Incarnations whose link is up, including those not yet known as members. */
  readonly #linked = new Map<NodeId, Incarnation>()
  readonly #listeners: (() => void)[] = []
  #self: { readonly nodeId: NodeId; readonly incarnation: Incarnation } | undefined
  #isStopped = false
  #membersMade = 0

  constructor(components: InterestExchangeComponents, options: InterestExchangeOptions) {
    const { gossip, transport, local, clock } = components
    const { stats } = this
    const context = {
      ...components,
      index: components.remote,
      hasher: new TopicHasher(options.cluster),
      stats,
    }
    this.#context = context
    this.#options = options
    this.#tracker = new AppliedTracker(
      clock,
      stats,
      () => this.#spreader.acknowledgementDelayMsMax,
      () => this.#local.removeUnhashed(),
    )
    this.#sender = new RepairSender(transport, clock, stats)
    const members = this.#members
    const relay = new MachineRelay(
      {
        ...context,
        isClusterBusy: () => this.#spreader.isClusterBusy,
        onAcknowledged: ({ nodeId }, sequence) =>
          this.#onApplied(members.get(nodeId) as MemberInterest, sequence, 'relay'),
        cover: envelope => this.sharing?.cover(envelope),
      },
      options.alwaysRelays,
    )
    this.relay = relay
    this.#spreader = new DeltaSender({ ...context, relay, members: () => this.#members })
    this.#backlog = new DeltaBacklog(transport, stats)
    this.#reports = new AppliedReports(clock, () =>
      this.#spreader.acknowledgementDelayMs(this.#local.batchChanges),
    )
    this.#relayedReports = new AppliedReports(clock, () => 0)
    this.#local = new LocalInterest(
      {
        local,
        clock,
        publish: (messages, sequence, changedAtMs) => this.#publish(messages, sequence, changedAtMs),
        appliedByAll: () => this.#tracker.appliedBy('all'),
        onIdle: () => this.#tracker.numberWaits(this.#local.sequence),
        onNewGeneration: () => {
          this.feeds.onNewGeneration()
          this.sharing?.onNewGeneration()
          this.#wakeDigests()
          for (const member of this.#members.values()) if (member.isLinkUp) this.#sendDigest(member)
        },
        batchIntervalMs: () =>
          this.#spreader.nextIntervalMs(options.batchIntervalMs, this.#local.batchChanges),
      },
      options.cluster,
      options.verbatimWildcardsPerShapeMax,
    )
    this.feeds = new InterestFeeds({
      ...context,
      nodeId: () => this.#self?.nodeId,
      local: this.#local,
      batchIntervalMs: options.batchIntervalMs,
      take: (nodeId, delta) => {
        this.#tracker.noteActivity()
        this.#members.get(nodeId)?.remote.onDelta(delta)
      },
      remoteOf: nodeId => members.get(nodeId)?.remote,
      onComparing: () => this.sharing?.reviewSoon(),
      onPaused: () => this.#members.forEach(member => this.#backlog.resend(member)),
    })
    this.offline = new OfflineInterest({
      ...context,
      sender: this.#sender,
      onHeld: () => this.#wakeDigests(),
    })
    const needsChecksums = (nodeId: NodeId): boolean => this.feeds.needsChecksums(nodeId)
    this.sharing =
      components.shared &&
      new FilterSharing({
        ...context,
        ...components.shared,
        local: this.#local,
        relay,
        members,
        needsChecksums,
      })
    this.#input = new InterestInput({
      ...context,
      members,
      isStarted: () => this.#self !== undefined,
      onDelta: (member, delta, via) => this.#onDelta(member, delta, via),
      onFrame: (member, frame, via) => this.#onFrame(member, frame, via),
    })
    gossip.onMessage((message, from) => this.#input.onGossip(message, from))
    transport.onFrame('interest', (from, frame) => this.#input.onFrame(from, frame, 'link'))
    relay.onFrame('interest', (from, frame) => this.#input.onFrame(from, frame, 'relay'))
    transport.addPeerListener({
      onPeerUp: peer => this.#onPeerUp(peer),
      onPeerDown: peer => this.#onPeerDown(peer),
    })
  }

  /** Builds the initial interest without blocking the event loop; see `LocalInterest.load`. */
  load(peerCount?: number): Promise<void> {
    return this.#local.load(peerCount)
  }

  /** Starts this node's incarnation with the current filters. Nothing is sent before this call. */
  start(nodeId: NodeId, incarnation: Incarnation): void {
    if (this.#self !== undefined) throw new Error('the interest exchange was started twice')
    this.#self = { nodeId, incarnation }
    this.relay.start(nodeId, incarnation)
    this.#local.start(nodeId, incarnation)
    this.sharing?.start()
    this.#tracker.numberWaits(this.#local.sequence)
  }

  added(filter: string): void {
    this.#local.change(filter, true)
  }

  addedExact(prefix: string, suffixes: readonly string[]): boolean {
    return this.#local.addInitial(prefix, suffixes)
  }

  removed(filter: string, mayReturn = false): void {
    if (mayReturn) this.#local.removeLater(filter)
    else this.#local.change(filter, false)
  }

  setDraining(isDraining: boolean): void {
    this.#local.setDraining(isDraining)
  }

  groupChanged(group: string, filter: string, members: number, connected: number, isStalled?: boolean): void {
    for (const pattern of groupPatterns({ group, filter, members, connected, isStalled }))
      this.#local.changePattern(pattern.group, pattern.filter, pattern.members)
  }

  exceedsShare(tenant: string, filter: string, group: string | undefined): boolean {
    return this.#local.exceedsShare(tenant, filter, group)
  }

  whenApplied(level: AppliedLevel, timeoutMs: number, done: (isApplied: boolean) => void): void {
    this.#countCovered()
    if (this.#local.hasPending) this.#local.scheduleFlush()
    const sequence = this.#local.hasPending ? undefined : this.#local.sequence
    this.#tracker.wait(level, sequence, timeoutMs, done)
    // Waiting for the batch interval would gather no other change (WIRE.md, Batching).
    if (this.#tracker.isWaitingAlone(this.#spreader.quietMs)) this.#local.endInterval()
  }

  migrating<T>(step: () => T): T {
    return this.#local.migrating(step)
  }

  isAppliedUpTo(timeMs: number, level: AppliedLevel = 'all'): boolean {
    return this.#tracker.isAppliedUpTo(timeMs, level, this.#local.pendingSinceMs)
  }

  /**
   * Replaces the peers (excluding this node). Drops the interest of departed and replaced incarnations, but keeps that of offline nodes.
   * `isCurrent` is false if this node may have missed the departed nodes' last changes; their interest then becomes unknown.
   */
  setMembers(members: readonly PeerAddress[], isCurrent = true): void {
    this.relay.setMembers(members)
    const wanted = new Map(members.map(member => [member.nodeId, member]))
    for (const [nodeId, member] of this.#members) {
      const { remote, digests, heardInRegistration } = member
      if (wanted.get(nodeId)?.incarnation === remote.peer.incarnation) continue
      this.#members.delete(nodeId)
      digests.stop()
      this.#sender.cancel(nodeId)
      this.#tracker.memberLeft(nodeId)
      if (!isCurrent || remote.isBehind) remote.markStale()
      this.sharing?.onLeaving(member)
      const { summary } = remote
      remote.dispose(wanted.has(nodeId))
      if (summary !== undefined && !wanted.has(nodeId))
        this.offline.left(nodeId, summary, heardInRegistration)
    }
    for (const member of members) {
      if (this.#members.has(member.nodeId)) continue
      this.#members.set(member.nodeId, this.#newMember(member, this.offline.joined(member.nodeId)))
      this.#tracker.memberJoined(member.nodeId)
      if (this.#linked.get(member.nodeId) === member.incarnation) this.#onPeerUp(member)
    }
    this.#input.setMembers(members)
    this.#local.setPeerCount(members.length)
    this.feeds.setMembers(members)
    this.#changed()
  }

  /** Sets how many non-member incarnations may still be routing. `quorum` and `all` barriers count them as applying nothing. */
  setUnseen(count: number): void {
    this.#tracker.setUnseen(count)
  }

  /** Call when this node is suspended, and when it resumes. See `AppliedTracker.expectLinks`. */
  expectLinks(): void {
    this.#tracker.expectLinks()
  }

  /** Treats every member's interest as unknown until it is pulled again. Used when the cluster may have continued without this node. */
  markStale(): void {
    for (const { remote } of this.#members.values()) remote.markStale()
  }

  /** Number of changes that this node has announced. */
  get sequence(): number {
    return this.#local.sequence
  }

  /** Members whose interest is unknown here. They match every topic, except a returning node that keeps its old routes until linked. */
  get missing(): readonly NodeId[] {
    return this.#nodesWhere(({ remote }) => !remote.isKnown)
  }

  /** Members that have not confirmed on their current link that they have this node's interest. */
  get unheard(): readonly NodeId[] {
    return this.#nodesWhere(({ hasConfirmed }) => !hasConfirmed)
  }

  /** True if the member has confirmed on its current link that it has this node's interest. */
  isKnownTo(nodeId: NodeId): boolean {
    return this.#members.get(nodeId)?.hasConfirmed === true
  }

  isSibling(nodeId: NodeId): boolean {
    return this.#members.get(nodeId)?.isSibling === true
  }

  /** Adds a listener that is called whenever `missing` or `unheard` may have changed. */
  onSynchronizedChanged(listener: () => void): void {
    this.#listeners.push(listener)
  }

  status(): readonly RemoteInterestStatus[] {
    return [...this.#members.values()].map(({ remote }) => remote.status)
  }

  stop(): void {
    this.#isStopped = true
    for (const { digests } of this.#members.values()) digests.stop()
    this.feeds.stop()
    this.#local.stop()
    this.#tracker.stop()
    this.#reports.stop()
    this.relay.stop()
    this.sharing?.stop()
    for (const nodeId of this.#members.keys()) this.#sender.cancel(nodeId)
  }

  #publish(messages: readonly Uint8Array[], lastSequence: number, changedAtMs: number): void {
    const { writesGossip, isEtcdPaused } = this.feeds
    const changes = this.#local.batchChanges
    this.sharing?.onPublished(messages)
    this.#countCovered()
    if (writesGossip || isEtcdPaused) this.#spreader.spread(messages, changes, lastSequence, isEtcdPaused)
    this.feeds.spread(messages, this.#tracker.isWaitingAlone(this.#spreader.quietMs))
    this.#tracker.batchSent(lastSequence, changedAtMs)
    this.feeds.forecast.add(messages, changes, changedAtMs)
    if (this.feeds.dependsOnEtcd) this.#backlog.add(messages, lastSequence)
    this.#reports.sendNow()
    this.#wakeDigests()
  }

  /**
   * Treats the deltas that the relay has covered like received ones. Their origins send digests, so this runs about once per second at
   * least.
   */
  #countCovered(): void {
    const covered = this.sharing?.borrower.takeCovered()
    if (covered === undefined || covered.deltas === 0) return
    this.#spreader.countCovered(covered)
    this.#tracker.noteActivity(this.#spreader.isClusterBusy)
  }

  #newMember(peer: PeerAddress, inheritsRoutes: boolean): MemberInterest {
    const { transport, clock } = this.#context
    const { nodeId, incarnation } = peer
    const remote: RemoteInterest = new RemoteInterest(
      peer,
      {
        ...this.#context,
        sendPull: pull => transport.send(nodeId, 'interest', encodePull(pull)),
        sendApplied: (sequence, isRelayed) => {
          const { count } = remote.added
          const confirm = (): boolean => {
            remote.added.confirmed(count)
            remote.confirmed(sequence)
            if (isRelayed) return this.relay.acknowledge(peer, sequence)
            return transport.send(nodeId, 'interest', encodeApplied(incarnation, sequence))
          }
          return this.mayConfirm(nodeId, confirm, remote.added) && confirm()
        },
        whenToSendApplied: (send, isRelayed) => (isRelayed ? this.#relayedReports : this.#reports).soon(send),
        onKnownChanged: () => this.#changed(),
        onNewSummary: () => this.sharing?.deferred.markAll(),
        onApplied: (sequence, delta) => {
          this.sharing?.onApplied(remote, delta)
          this.feeds.onIndexed(nodeId)
          this.#context.onApplied?.(peer, sequence)
        },
      },
      inheritsRoutes,
    )
    const digests = new DigestTimer(clock, this.#options.digestIntervalMs, this.#membersMade++, () => {
      this.#sendDigest(member)
      // Peers do not acknowledge the digests of offline nodes.
      return member.isAt(this.#local.sequence) && this.offline.isEmpty
    })
    const member: MemberInterest = new MemberInterest(
      remote,
      areSiblings(peer, transport.self),
      digests,
      clock,
    )
    return member
  }

  #onPeerUp({ nodeId, incarnation }: PeerAddress): void {
    this.#linked.set(nodeId, incarnation)
    const member = this.#members.get(nodeId)
    if (member?.remote.peer.incarnation !== incarnation) return
    member.linkUp(this.#local.sequence)
    this.#tracker.linkUp(nodeId)
    this.#sendDigest(member)
    this.sharing?.reviewSoon()
    if (this.#isStopped) member.digests.stop()
  }

  #onPeerDown({ nodeId, incarnation }: PeerAddress): void {
    if (this.#linked.get(nodeId) === incarnation) this.#linked.delete(nodeId)
    const member = this.#members.get(nodeId)
    if (member?.remote.peer.incarnation !== incarnation) return
    member.linkDown()
    this.#tracker.linkDown(nodeId)
    this.offline.linkDown(nodeId)
    this.sharing?.onLinkDown(member)
    this.#sender.cancel(nodeId)
    this.#changed()
  }

  #onDelta(member: MemberInterest, delta: InterestDelta, via: DeltaPath): void {
    this.stats.deltasReceived++
    this.#spreader.countReceived(delta)
    this.#tracker.noteActivity(this.#spreader.isClusterBusy)
    if (this.feeds.onGossip(delta.nodeId, delta, via === 'gossip' ? via : 'link'))
      member.remote.onDelta(delta, via)
  }

  #onFrame(member: MemberInterest, frame: OtherFrame, via: DeltaPath): string | undefined {
    const { remote } = member
    switch (frame.type) {
      case 'digest':
        this.#countCovered()
        member.heardInRegistration = this.#context.registration?.() ?? member.heardInRegistration
        return remote.onDigest(frame)
      case 'pull':
        member.pulled()
        this.#sender.send(remote.peer.nodeId, this.#local.repairFor(frame))
        return undefined
      case 'repair-begin':
      case 'segments':
      case 'patterns':
      case 'repair-end':
        return remote.onRepair(frame)
      case 'applied':
        if (frame.incarnation !== this.#self?.incarnation) return 'an acknowledgement for another incarnation'
        this.#onApplied(member, frame.sequence, via)
        return undefined
      case 'offers':
        if (!member.isSibling) return 'an offer of shared memory from another machine'
        this.sharing?.onOffers(member, frame.regionId)
        return undefined
      case 'about':
        return this.offline.onFrame(remote.peer.nodeId, frame.nodeId, frame.frame)
      case 'envelopes':
        for (const envelope of frame.envelopes) this.relay.receive(remote.peer.nodeId, envelope)
        return undefined
    }
  }

  #onApplied(member: MemberInterest, sequence: number, via: DeltaPath): void {
    if (via === 'relay' && !member.mayRelay) return
    if (via === 'relay') this.#spreader.retryDelay.acknowledged(sequence, this.#members.size)
    member.digests.wake()
    if (sequence > this.#local.sequence) {
      // The peer acknowledged a sequence that was never announced. A later digest makes it pull this node's interest again.
      this.stats.rejected++
      return
    }
    this.#tracker.memberApplied(member.remote.peer.nodeId, sequence)
    if (member.applied(sequence)) this.#changed()
  }

  #wakeDigests(): void {
    for (const { digests } of this.#members.values()) digests.wake()
  }

  #sendDigest(member: MemberInterest): void {
    if (this.#self === undefined) return
    const { nodeId } = member.remote.peer
    this.#backlog.resendOverdue(member)
    member.digestSequence = this.#local.sequence
    this.#context.transport.send(nodeId, 'interest', encodeDigest(this.#local.summary()))
    this.offline.sendDigests(nodeId)
  }

  #nodesWhere(condition: (member: MemberInterest) => boolean): readonly NodeId[] {
    return [...this.#members.values()].filter(condition).map(({ remote }) => remote.peer.nodeId)
  }

  #changed(): void {
    this.sharing?.reviewSoon()
    for (const listener of this.#listeners) listener()
  }
}
