/**
 * Keeps the payload of each large retained message on its two or three holders, and fetches it on demand.
 *
 * Every node has every entry and computes the holders with `RetainedHolders`. A holder fetches a payload that it lacks,
 * and other nodes release theirs. Messages are forwarded with their payload, so a holder normally fetches only after a missed
 * forward or a membership change. Invariant: a stored payload is released only after all holders have confirmed that it is committed to
 * their journals.
 */
import type { NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import type { Timer } from '../../core/ports/clock.ts'
import { machineOf } from '../../core/ports/membership.ts'
import type { PeerTransport } from '../../core/ports/peer-transport.ts'
import type {
  LatestRetained,
  RetainedEntry,
  RetainedPayloads,
  RetainedReplica,
  TopicSet,
} from '../../core/ports/retained.ts'
import type { SessionJournal } from '../../core/ports/storage/session-journal.ts'
import { compareStamps, isAbsent, isTombstone, payloadBytesOf } from '../../core/retained/retained-entry.ts'
import { LastCopies } from './last-copies.ts'
import { PayloadCache } from './payload-cache.ts'
import { RetainedFetches, type FetchDone } from './retained-fetches.ts'
import {
  encodeRetainedFrame,
  type RetainedFrame,
  type RetainedVersion,
} from '../wire/retained-frame-codec.ts'
import {
  eligibleHolders,
  holderCountOf,
  HOLDERS_MIN,
  RetainedHolders,
  withOwnIndex,
  type Holder,
} from './retained-holders.ts'

export interface PlacementComponents extends ClockAndLogger {
  readonly transport: PeerTransport
  readonly journal: Pick<SessionJournal, 'appended' | 'committed' | 'onCommitted'>
}

export interface PlacementOptions {
  readonly nodeId: NodeId
  readonly cluster: string
  /** Payloads larger than this belong on their topic's holders only. Other nodes release a stored payload once all holders have it. */
  readonly inlineBytesMax: number
  readonly intervalMs: number
}

export class RetainedPlacement implements RetainedPayloads {
  readonly fetches: RetainedFetches
  readonly lastCopies: LastCopies
  readonly cache = new PayloadCache(limits.retainedCacheBytesMax)
  readonly #components: PlacementComponents
  readonly #options: PlacementOptions
  readonly #holders: RetainedHolders
  /** Includes the workers without an index, which have the payloads of their own messages, and at first those that they held. */
  readonly #possibleHolders: RetainedHolders
  /**
   * Topics whose large payload this node stores without being a holder (surplus), or lacks although it is one. Deletions and membership
   * changes are reflected only after a delay.
   */
  #misplaced!: TopicSet
  /** For each payload that this node wants to release: the holders that have already confirmed storing it. */
  readonly #confirmedBy = new Map<string, readonly NodeId[]>()
  /** Unsent HELD frames, which confirm that this node stores payloads. Each is sent once the journal has committed `sequence`. */
  #confirmations: { readonly to: NodeId; readonly frame: Uint8Array; readonly sequence: number }[] = []
  /** This node's retained messages. Set by `serve`, because they are constructed after this object. */
  #replica!: RetainedReplica
  #latest!: Pick<LatestRetained, 'latestOf'>
  #timer: Timer | undefined
  /** Time of the last membership change; undefined once the complete scan for misplaced payloads that follows it has begun. */
  #membersChangedMs: number | undefined
  #bucket: number | undefined
  #round: Iterator<string> | undefined
  #isRoundDue = false
  #roundBegunMs = 0
  /** True if the current round over `#misplaced` has stored a missing payload. */
  #hasRepaired = false
  #nextRoundMs = 0
  #repairs = 0
  #isWaitingForRepairs = false
  /** Undefined unless this node is draining. False if it remains a holder, for lack of other machines. */
  #isReplaced: boolean | undefined
  /** The members on other machines that are not draining. */
  #staying: readonly NodeId[] = []

  constructor(components: PlacementComponents, options: PlacementOptions) {
    this.#components = components
    this.#options = options
    this.#holders = new RetainedHolders(options.nodeId, options.cluster)
    this.#possibleHolders = new RetainedHolders(options.nodeId, options.cluster)
    this.fetches = new RetainedFetches(components, {
      candidatesFor: topic =>
        [...new Set([...this.#holders.of(topic), ...this.#possibleHolders.ranked(topic)])].filter(
          nodeId => nodeId !== options.nodeId,
        ),
      isSuperseded: entry => compareStamps((this.#latest.latestOf(entry) ?? entry).stamp, entry.stamp) > 0,
    })
    this.lastCopies = new LastCopies({
      clock: components.clock,
      inlineBytesMax: options.inlineBytesMax,
      replica: () => this.#replica,
      stayingHoldersOf: topic => this.#holders.of(topic).filter(nodeId => this.#staying.includes(nodeId)),
      offer: (nodeId, versions) => this.#sendOffers(nodeId, versions),
    })
    components.journal.onCommitted(() => this.#confirm())
    components.transport.addPeerListener({
      onPeerUp: () => undefined,
      onPeerDown: ({ nodeId }) => this.fetches.linkDown(nodeId),
    })
  }

  /** Sets the retained messages whose payloads are placed. Call before any other method. */
  serve(replica: RetainedReplica, latest: Pick<LatestRetained, 'latestOf'>): void {
    this.#replica = replica
    this.#latest = latest
    this.#misplaced = replica.newTopicSet()
  }

  start(): void {
    this.#timer = this.#components.clock.repeat(this.#options.intervalMs, () => this.#onInterval())
  }

  stop(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    this.fetches.stop()
    this.lastCopies.setDraining(false)
  }

  /** Number of large payloads that this node stores without being a holder, or lacks although it is one. It may be out of date. */
  get misplacedCount(): number {
    return this.#misplaced.size
  }

  /** During a drain: true until other nodes store the large payloads that they can take from this one. */
  get hasPayloadsToMove(): boolean {
    if (this.#isReplaced === undefined) return true
    return this.#isReplaced && (this.#bucket !== undefined || this.#misplaced.size > 0)
  }

  /** Replaces the members, including this node. */
  setMembers(members: readonly Holder[]): void {
    const count = holderCountOf(members)
    this.#possibleHolders.setNodes(eligibleHolders(members, count))
    const eligible = eligibleHolders(withOwnIndex(members), count)
    const self = members.find(({ nodeId }) => nodeId === this.#options.nodeId)
    this.#isReplaced = self?.state === 'draining' ? !eligible.includes(self) : undefined
    const haveHoldersChanged = this.#holders.setNodes(eligible, count)
    const stayed = this.#staying
    this.#staying = eligible
      .filter(member => member.state !== 'draining' && machineOf(member) !== (self && machineOf(self)))
      .map(({ nodeId }) => nodeId)
    if (this.#staying.join() !== stayed.join()) this.lastCopies.restart()
    if (!haveHoldersChanged) return
    this.#confirmedBy.clear()
    this.#membersChangedMs = this.#components.clock.now()
    this.#nextRoundMs = 0
    this.#bucket = 0
    this.#scanBuckets()
  }

  /** True if the payload exceeds `inlineBytesMax`, so that anti-entropy sends the entry without it. */
  isLarge(entry: RetainedEntry): boolean {
    return payloadBytesOf(entry) > this.#options.inlineBytesMax
  }

  holdersOf(topic: string): readonly NodeId[] {
    return this.#holders.of(topic)
  }

  keepsHere(topic: string, payloadBytes: number): boolean {
    return payloadBytes <= this.#options.inlineBytesMax || this.#holders.isHolder(topic)
  }

  lacksHolders(topic: string): boolean {
    const holders = this.#holders.of(topic)
    const reachable = holders.filter(nodeId => this.#components.transport.isUp(nodeId))
    return reachable.length < Math.min(holders.length, HOLDERS_MIN)
  }

  changed(entry: RetainedEntry): void {
    const { topic } = entry
    this.#confirmedBy.delete(topic)
    this.cache.delete(topic)
    if (!this.#isMisplaced(entry)) return void this.#misplaced.delete(topic)
    if (isAbsent(entry)) this.#repairSoon(topic)
    else this.#misplaced.add(topic)
  }

  /** A missing payload may be on one disk only, so its repair does not wait for the interval. */
  #repairSoon(topic: string): void {
    this.#misplaced.add(topic)
    if (this.#isRoundDue) return
    this.#isRoundDue = true
    this.#components.clock.schedule(REPAIR_DELAY_MS, () => {
      this.#isRoundDue = false
      if (this.#timer !== undefined) this.#beginRound()
    })
  }

  passing({ topic, stamp, payload }: RetainedEntry): void {
    this.cache.set(topic, stamp, payload)
  }

  fetch(entry: RetainedEntry, done: FetchDone): void {
    const { topic, stamp } = entry
    const cached = this.cache.get(topic, stamp)
    if (cached !== undefined) {
      done(cached)
      return
    }
    this.fetches.fetch(entry, true, payload => {
      if (payload !== undefined) this.cache.set(topic, stamp, payload)
      done(payload)
    })
  }

  /** Handles a FETCH, PAYLOAD, OFFER or HELD frame of the "retained" channel. Returns false if it is invalid. */
  handle(from: NodeId, frame: PayloadFrame): boolean {
    switch (frame.type) {
      case 'fetch':
        this.#answer(from, frame)
        return true
      case 'payload':
        return this.fetches.answered(from, frame.topic, frame.stamp, frame.payload)
      case 'offer':
        if (frame.versions.length > VERSIONS_PER_OFFER) return false
        this.#onOffer(from, frame.versions)
        return true
      case 'held':
        if (frame.versions.length > VERSIONS_PER_OFFER) return false
        this.lastCopies.onHeld(from, frame.versions)
        this.#onHeld(from, frame.versions)
        return true
    }
  }

  /** Answers FETCH. If the link's queue is full the response is dropped, and the requester tries another node. */
  #answer(to: NodeId, { topic, stamp }: RetainedVersion): void {
    const entry = this.#entryAt(topic, stamp)
    const answer = (payload: Uint8Array | undefined): void => {
      const frame = encodeRetainedFrame({ type: 'payload', topic, stamp, payload })
      this.#components.transport.send(to, 'retained', frame)
    }
    if (entry === undefined || isAbsent(entry) || isTombstone(entry)) answer(this.cache.get(topic, stamp))
    else this.#replica.read(entry, whole => answer(whole?.payload))
  }

  /** Returns the topic's entry if its stamp equals `stamp`. */
  #entryAt(topic: string, stamp: RetainedVersion['stamp']): RetainedEntry | undefined {
    const entry = this.#replica.entryOf(topic)
    return entry !== undefined && compareStamps(entry.stamp, stamp) === 0 ? entry : undefined
  }

  /** Confirms which offered payloads this node holds, so that the sender can release them, and fetches the ones that it lacks. */
  #onOffer(from: NodeId, offered: readonly RetainedVersion[]): void {
    const versions = offered.filter(({ topic, stamp }) => {
      const entry = this.#entryAt(topic, stamp)
      if (entry === undefined || !this.keepsHere(topic, payloadBytesOf(entry))) return false
      if (isAbsent(entry)) this.#repairSoon(topic)
      return !isAbsent(entry)
    })
    if (versions.length === 0) return
    const frame = encodeRetainedFrame({ type: 'held', versions })
    this.#confirmations.push({ to: from, frame, sequence: this.#components.journal.appended })
    this.#confirm()
  }

  #confirm(): void {
    const { transport, journal } = this.#components
    if (this.#confirmations.length === 0) return
    const { committed } = journal
    for (const { to, frame, sequence } of this.#confirmations) {
      if (sequence <= committed) transport.send(to, 'retained', frame)
    }
    this.#confirmations = this.#confirmations.filter(({ sequence }) => sequence > committed)
  }

  #onHeld(from: NodeId, versions: readonly RetainedVersion[]): void {
    if (this.#confirmedBy.size >= CONFIRMATIONS_MAX) this.#confirmedBy.clear()
    for (const { topic, stamp } of versions) {
      const entry = this.#entryAt(topic, stamp)
      if (entry === undefined || !this.#isSurplus(entry)) continue
      const holders = this.#holders.of(topic)
      const earlier = this.#confirmedBy.get(topic) ?? []
      const confirmed = holders.filter(nodeId => nodeId === from || earlier.includes(nodeId))
      // With a single holder, this node has the only second copy.
      if (confirmed.length < Math.max(holders.length, HOLDERS_MIN)) this.#confirmedBy.set(topic, confirmed)
      else this.#replica.release(topic, stamp)
    }
  }

  #isMisplaced(entry: RetainedEntry): boolean {
    return isAbsent(entry) ? this.keepsHere(entry.topic, entry.absentBytes) : this.#isSurplus(entry)
  }

  #isSurplus(entry: RetainedEntry): boolean {
    return !isAbsent(entry) && !isTombstone(entry) && !this.keepsHere(entry.topic, payloadBytesOf(entry))
  }

  #onInterval(): void {
    const { clock } = this.#components
    // Scan for older payloads only after membership has settled, so that a quick restart does not move them.
    if (
      this.#membersChangedMs !== undefined &&
      clock.now() - this.#membersChangedMs >= limits.retainedSettleMs
    ) {
      this.#membersChangedMs = undefined
      this.#bucket = 0
      this.#scanBuckets()
    }
    this.#beginRound()
  }

  #beginRound(): void {
    const { clock } = this.#components
    if (this.#round !== undefined || clock.now() < this.#nextRoundMs) return
    this.#round = this.#misplaced[Symbol.iterator]()
    this.#roundBegunMs = clock.now()
    this.#hasRepaired = false
    this.#continueRound()
  }

  /** Finds misplaced payloads after a membership change, examining about `ENTRIES_PER_TURN` entries at a time. */
  #scanBuckets(): void {
    const replica = this.#replica
    // A drain must know at once whether it has payloads to wait for.
    const isComplete = this.#membersChangedMs === undefined || this.#isReplaced === true
    const sinceMs = isComplete ? 0 : this.#components.clock.wallNow() - limits.retainedRecentMs
    let looked = 0
    while (this.#bucket !== undefined && looked < ENTRIES_PER_TURN) {
      looked += (SKIPPED_ENTRY_COST * replica.entryCount) / replica.bucketCount
      for (const topic of replica.topicsOf(this.#bucket, {
        sinceMs,
        largerThan: this.#options.inlineBytesMax,
      })) {
        looked++
        const entry = replica.entryOf(topic)
        if (entry !== undefined && this.#isMisplaced(entry)) this.#repairSoon(topic)
      }
      this.#bucket = this.#bucket + 1 < replica.bucketCount ? this.#bucket + 1 : undefined
    }
    if (this.#bucket !== undefined) this.#later(() => this.#scanBuckets())
  }

  /** Continues the iteration over `#misplaced`: fetches missing payloads, and offers surplus ones to the nodes that should hold them. */
  #continueRound(): void {
    const replica = this.#replica
    const offers = new Map<NodeId, RetainedVersion[]>()
    for (let looked = 0; this.#round !== undefined && looked < ENTRIES_PER_TURN; looked++) {
      if (this.#repairs >= REPAIRS_MAX) {
        this.#isWaitingForRepairs = true
        break
      }
      const next = this.#round.next()
      if (next.done === true) {
        this.#endRound()
        break
      }
      const topic = next.value
      const entry = replica.entryOf(topic)
      if (entry === undefined || !this.#isMisplaced(entry)) {
        this.#misplaced.delete(topic)
        this.#confirmedBy.delete(topic)
      } else if (isAbsent(entry)) this.#repair(entry)
      else this.#offer(offers, entry)
    }
    for (const [nodeId, versions] of offers) this.#sendOffers(nodeId, versions)
    if (this.#round !== undefined && !this.#isWaitingForRepairs) this.#later(() => this.#continueRound())
  }

  /** Backs off if the round stored no payload, so that payloads on offline nodes are not requested constantly. */
  #endRound(): void {
    this.#round = undefined
    if (this.#misplaced.size === 0) this.#misplaced.clear()
    if (this.#hasRepaired) return
    const nowMs = this.#components.clock.now()
    this.#nextRoundMs = nowMs + Math.min(BACKOFF_FACTOR * (nowMs - this.#roundBegunMs), BACKOFF_MS_MAX)
  }

  #repair(entry: RetainedEntry): void {
    const { topic, stamp } = entry
    const settle = (payload: Uint8Array | undefined): void => {
      this.#repairs--
      if (payload !== undefined && this.#replica.hold(topic, stamp, payload)) this.#hasRepaired = true
      if (!this.#isWaitingForRepairs) return
      this.#isWaitingForRepairs = false
      this.#later(() => this.#continueRound())
    }
    this.#repairs++
    const cached = this.cache.get(topic, stamp)
    if (cached === undefined) this.fetches.fetch(entry, false, settle)
    else settle(cached)
  }

  #offer(offers: Map<NodeId, RetainedVersion[]>, { topic, stamp }: RetainedEntry): void {
    for (const nodeId of this.#holders.of(topic)) {
      if (this.#confirmedBy.get(topic)?.includes(nodeId) === true) continue
      const versions = offers.get(nodeId)
      if (versions === undefined) offers.set(nodeId, [{ topic, stamp }])
      else versions.push({ topic, stamp })
    }
  }

  #sendOffers(nodeId: NodeId, offered: readonly RetainedVersion[]): void {
    for (let first = 0; first < offered.length; first += VERSIONS_PER_OFFER) {
      const versions = offered.slice(first, first + VERSIONS_PER_OFFER)
      this.#components.transport.send(nodeId, 'retained', encodeRetainedFrame({ type: 'offer', versions }))
    }
  }

  #later(task: () => void): void {
    this.#components.clock.schedule(PAUSE_MS, () => {
      if (this.#timer !== undefined) task()
    })
  }
}

export type PayloadFrame = Extract<RetainedFrame, { readonly type: 'fetch' | 'payload' | 'offer' | 'held' }>

export function isPayloadFrame(frame: RetainedFrame): frame is PayloadFrame {
  return frame.type === 'fetch' || frame.type === 'payload' || frame.type === 'offer' || frame.type === 'held'
}

/** Retained entries examined before yielding to the event loop for `PAUSE_MS`. */
const ENTRIES_PER_TURN = 2000
const PAUSE_MS = 5
/** Missing payloads are collected for this long before a round fetches them. */
const REPAIR_DELAY_MS = 50
/** The cost of passing over a small message in the index, relative to examining a large one. */
const SKIPPED_ENTRY_COST = 0.05
/** After a round over `#misplaced` that stored no payload, wait this multiple of that round's duration, up to `BACKOFF_MS_MAX`. */
const BACKOFF_FACTOR = 10
const BACKOFF_MS_MAX = 300_000
/** Maximum concurrent repair fetches. Fetches for subscribers are not counted. */
const REPAIRS_MAX = 32
/** Confirmations pile up while another holder is catching up. Those that are forgotten are requested again in the next round. */
const CONFIRMATIONS_MAX = 100_000
const VERSIONS_PER_OFFER = 256
