/**
 * One anti-entropy pass that this node requested from a peer (WIRE.md). When it ends, each node has the other's newer entries.
 *
 * It compares the buckets whose checksums differ. If it finds that this node lacks a large part of the peer's entries, it first copies
 * the peer's journal in key order, which costs both nodes far less per entry.
 */
import type { Clock } from '../../core/ports/clock.ts'
import type { RetainedEntry } from '../../core/ports/retained.ts'
import { compareStamps, isTombstone } from '../../core/retained/retained-entry.ts'
import type { FramePump } from '../wire/frame-pump.ts'
import {
  encodeRetainedFrame,
  markStep,
  type RetainedFrame,
  type RetainedVersion,
} from '../wire/retained-frame-codec.ts'
import { BucketComparison } from './bucket-comparison.ts'
import { entryFrames, type EntrySource } from './entry-frames.ts'
import type { PeerCoverage } from './peer-coverage.ts'

/** The position of a bulk transfer. All nodes order their journals alike, so another peer can continue an interrupted transfer. */
export interface BulkPosition {
  /** The last topic received; empty if no transfer has begun. */
  after: string
  count: number
}

export interface PassContext extends EntrySource {
  readonly clock: Clock
  readonly bulk: BulkPosition
  /** Calls back, possibly synchronously, when the journal can take more writes. */
  readonly whenWritable: (task: () => void) => void
}

export interface PassPeer {
  readonly pump: FramePump
  readonly coverage: PeerCoverage
  /** The number of entries in the peer's last digest. */
  readonly entryCount: number
  /** Entries discarded since the last pass ended, because the peer knows better. */
  discarded: number
}

/** A bulk transfer begins if this node is estimated to lack this many entries, and this fraction of the peer's. */
const BULK_ENTRIES_MIN = 10_000
const BULK_FRACTION_MIN = 0.2

export class SyncPass {
  /** The pass finds all differences that are stamped before this wall clock time. */
  readonly untilMs: number
  /** Monotonic time of the peer's last response. */
  respondedAtMs: number
  readonly #context: PassContext
  readonly #peer: PassPeer
  readonly #id: number
  readonly #second: number
  /** Topics that the peer has listed so far for the current bucket. */
  readonly #named = new Set<string>()
  #phase: 'checksums' | 'listing' | 'bulk' | 'ending' | 'cancelled' = 'checksums'
  #comparison: BucketComparison | undefined
  #wantedCount = 0
  #hasCopied = false

  /** `id` tells responses from those to an abandoned pass. `second` selects settled checksums; 0 selects the current ones. */
  constructor(context: PassContext, peer: PassPeer, id: number, second: number) {
    this.#context = context
    this.#peer = peer
    this.#id = id
    this.#second = second
    this.untilMs = second === 0 ? context.clock.wallNow() : second * 1000
    this.respondedAtMs = context.clock.now()
  }

  /** True if only the peer's confirmation is outstanding. */
  get isEnding(): boolean {
    return this.#phase === 'ending'
  }

  /** Describes the progress for operators. */
  get progress(): string {
    const { count } = this.#context.bulk
    return this.#phase === 'bulk'
      ? `${count} of ${Math.max(count, this.#peer.entryCount)} copied`
      : `${Math.floor(100 * (this.#comparison?.progress ?? 0))} % compared`
  }

  begin(): void {
    this.#phase = 'checksums'
    this.#comparison = undefined
    this.#send({ type: 'compare', pass: this.#id, second: this.#comparedSecond })
  }

  cancel(): void {
    this.#phase = 'cancelled'
  }

  /** Asks the peer to confirm that it has sent everything. */
  #end(): void {
    this.#phase = 'ending'
    this.#send({ type: 'mark', step: markStep.areYouDone })
  }

  onChecksums(id: number, theirs: Uint32Array): void {
    if (id !== this.#id || this.#phase !== 'checksums') return
    const { replica, clock } = this.#context
    const own = replica.checksums.ofBuckets(this.#comparedSecond)
    const buckets = [...own.keys()].filter(bucket => own[bucket] !== theirs[bucket])
    const { periods } = replica.coverage.current()
    const coveredMs = (this.#hasCopied ? undefined : periods.at(-1)?.[1]) ?? clock.wallNow()
    const entryCount = Math.max(replica.entryCount, this.#peer.entryCount)
    this.#comparison = new BucketComparison(replica, buckets, entryCount, coveredMs)
    this.#phase = 'listing'
    this.#nextRound(this.#comparison)
  }

  onHave(versions: readonly RetainedVersion[]): void {
    if (this.#phase !== 'listing') return
    const { replica } = this.#context
    const { coverage } = this.#peer
    const wanted: string[] = []
    const newerHere: string[] = []
    for (const { topic, stamp } of versions) {
      this.#named.add(topic)
      const mine = replica.entryOf(topic)
      const difference = mine ? compareStamps(stamp, mine.stamp) : 1
      if (difference < 0) newerHere.push(topic)
      if (difference <= 0) continue
      wanted.push(topic)
      // The peer may drop its expired tombstone before it is asked for it.
      if (mine && isInDoubt(coverage, mine) && !coverage.isDeletedIfUnknownHere(stamp))
        replica.discardOutdated(mine)
    }
    this.#wantedCount += wanted.length
    if (wanted.length > 0) this.#send({ type: 'want', topics: wanted })
    this.#sendEntries(newerHere)
  }

  /** Returns false if the bucket was not requested. */
  onRest(bucket: number, checksum: number): boolean {
    const comparison = this.#comparison
    if (comparison === undefined || this.#phase !== 'listing') return true
    const topics = comparison.listed(bucket, this.#named, checksum)
    if (topics === undefined) return false
    this.#endBucket(topics)
    if (comparison.isRoundOver) this.#context.whenWritable(() => this.#nextRound(comparison))
    return true
  }

  /** Call after the page's entries were applied. */
  onPage(id: number, entries: readonly RetainedEntry[]): void {
    if (id !== this.#id || this.#phase !== 'bulk') return
    const { bulk, replica, whenWritable } = this.#context
    bulk.after = replica.limits.isShort ? '' : (entries.at(-1)?.topic ?? '')
    bulk.count = bulk.after === '' ? 0 : bulk.count + entries.length
    // The pages are not one snapshot, so a comparison follows.
    if (bulk.after === '') this.begin()
    else whenWritable(() => this.#send({ type: 'scan', pass: this.#id, after: bulk.after }))
  }

  get #comparedSecond(): number {
    return this.#hasCopied ? 0 : this.#second
  }

  #nextRound(comparison: BucketComparison): void {
    if (this.#phase !== 'listing') return
    if (!this.#hasCopied && this.#lacksMuch(comparison.progress)) {
      this.#phase = 'bulk'
      this.#hasCopied = true
      this.#send({ type: 'scan', pass: this.#id, after: this.#context.bulk.after })
      return
    }
    const requests = comparison.nextRound()
    for (const request of requests) this.#send(request)
    if (requests.length === 0) this.#end()
  }

  /** Extrapolates from the entries that were missing in the buckets compared so far. An interrupted transfer is continued. */
  #lacksMuch(progress: number): boolean {
    if (progress === 0) return false
    if (this.#context.bulk.after !== '') return this.#wantedCount > 0
    const missing = (this.#wantedCount * (1 - progress)) / progress
    return missing >= Math.max(BULK_ENTRIES_MIN, BULK_FRACTION_MIN * this.#peer.entryCount)
  }

  /** Sends or discards those of `topics` that the peer did not list. */
  #endBucket(topics: Iterable<string>): void {
    const { replica } = this.#context
    const lacking: string[] = []
    for (const topic of topics) {
      if (this.#named.has(topic)) continue
      const mine = replica.entryOf(topic)
      if (mine && isInDoubt(this.#peer.coverage, mine)) {
        replica.discardOutdated(mine)
        this.#peer.discarded++
      } else if (mine === undefined || !replica.dropIfExpiredTombstone(mine)) lacking.push(topic)
    }
    this.#named.clear()
    this.#sendEntries(lacking)
  }

  #sendEntries(topics: readonly string[]): void {
    if (topics.length === 0) return
    const { pump } = this.#peer
    const frames = entryFrames(this.#context, topics, () => pump.pump())
    pump.add(frames, 8 * topics.length) // one pointer per topic, not counting the strings
  }

  #send(frame: RetainedFrame): void {
    if (this.#phase === 'cancelled') return
    const bytes = encodeRetainedFrame(frame)
    this.#peer.pump.add([bytes], bytes.length)
  }
}

/** True if this node's entry is a message that was deleted, provided that the peer lacks it. */
export function isInDoubt(coverage: PeerCoverage, entry: RetainedEntry | undefined): boolean {
  if (!coverage.knowsBetter || entry === undefined) return false
  return !isTombstone(entry) && coverage.isDeletedIfPeerLacks(entry.stamp)
}
