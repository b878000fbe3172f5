import { limits } from '../../core/limits.ts'
import type { Member } from '../../core/ports/membership.ts'
import type { RetainedEntry } from '../../core/ports/retained.ts'
import { RateLimit } from '../../core/rate-limit.ts'
import { compareStamps, isTombstone } from '../../core/retained/retained-entry.ts'
import type { FramePump } from '../wire/frame-pump.ts'
import { encodeRetainedFrame, type RetainedFrame } from '../wire/retained-frame-codec.ts'
import { entryFrames, frameOf } from './entry-frames.ts'
import { LossEvidence } from './loss-evidence.ts'
import { PeerCoverage } from './peer-coverage.ts'
import { isInDoubt, type PassContext, type PassPeer, type SyncPass } from './sync-pass.ts'
import { SyncResponder } from './sync-responder.ts'

export type Digest = Extract<RetainedFrame, { type: 'digest' }>
type Request = Extract<RetainedFrame, { type: 'compare' | 'list' | 'scan' | 'want' }>

/** With more entries than this, a node runs one pass at a time, because several would transfer the same entries. */
const CONCURRENT_ENTRIES_MAX = 10_000
/** The frames that show a pass to be making progress. */
const RESPONSES = new Set<RetainedFrame['type']>(['checksums', 'have', 'rest', 'page', 'entry', 'large'])

/** The state of anti-entropy with one incarnation of a member, and the responses to its requests. */
export class SyncPeer implements PassPeer {
  member: Member
  readonly pump: FramePump
  readonly coverage: PeerCoverage
  readonly loss = new LossEvidence()
  entryCount = 0
  discarded = 0
  /** Rate limit on the anti-entropy passes that the peer requests. */
  readonly passes: RateLimit
  /** Rate limit on the anti-entropy passes that this node requests: half of what the peer allows. */
  readonly asked: RateLimit
  isLinkUp = false
  /** True if, on this link, both nodes' retained messages were found equal or an anti-entropy pass that this node requested completed. */
  isCompared = false
  /** True if a digest has shown all messages to be equal since this node last lost any link. */
  wasEqual = false
  /** The last digest on this link that agreed covered the entries stamped before this wall clock time; 0 if none agreed. */
  agreedUntilMs = 0
  /** The running pass that this node requested. */
  pass: SyncPass | undefined
  /** The peer's latest pass compares the entries stamped before this wall clock time. */
  requestedUntilMs = 0
  /** The peer's last digest, if it differed and no pass has begun since. */
  differing: Digest | undefined
  /** How far this node's clock is ahead of the peer's, as last reported by the peer; 0 if it never reported. */
  clockAheadMs = 0
  complaintAtMs = 0
  readonly #context: PassContext
  readonly #responder: SyncResponder

  constructor(context: PassContext, member: Member, pump: FramePump) {
    const { retainedPassesPerSecondMax: perSecond, retainedPassesBurstMax: burst } = limits
    this.#context = context
    this.member = member
    this.pump = pump
    this.coverage = new PeerCoverage(context.replica.coverage)
    this.passes = new RateLimit(context.clock, perSecond, burst)
    this.asked = new RateLimit(context.clock, perSecond / 2, burst / 2)
    this.#responder = new SyncResponder(context, () => pump.pump())
  }

  /** True if either node has too many entries for concurrent passes. */
  get isLarge(): boolean {
    return Math.max(this.entryCount, this.#context.replica.entryCount) > CONCURRENT_ENTRIES_MAX
  }

  /** True if the peer has the messages that reached this node before it last lost a link, as from a member that then failed. */
  get hasCaughtUp(): boolean {
    return this.isCompared && (this.wasEqual || !this.loss.hasFailed)
  }

  /** Yields the frames to send before any frame from which the peer concludes that this node has or lacks an entry. */
  *coverageFrames(): Iterable<Uint8Array> {
    yield encodeRetainedFrame({ type: 'coverage', coverage: this.#context.replica.coverage.current() })
  }

  /** Records the progress of the running pass, if the frame is a response to it. */
  received(frame: RetainedFrame): void {
    if (this.pass !== undefined && RESPONSES.has(frame.type))
      this.pass.respondedAtMs = this.#context.clock.now()
  }

  /** True if a pass has made progress within `timeoutMs`. */
  hasRunningPass(timeoutMs: number): boolean {
    return this.pass !== undefined && this.#context.clock.now() - this.pass.respondedAtMs < timeoutMs
  }

  /** Forgets the state that belongs to the peer's link. */
  reset(): void {
    this.isLinkUp = this.isCompared = false
    this.agreedUntilMs = this.requestedUntilMs = 0
    this.pass?.cancel()
    this.pass = this.differing = undefined
    this.pump.clear()
  }

  /** Returns true if the peer's message was deleted. The peer is sent the deletion if the coverage cannot show it that, as in a gap. */
  refuseIfDeleted(message: RetainedEntry): boolean {
    const { replica } = this.#context
    if (isTombstone(message) || replica.entryOf(message.topic) !== undefined) return false
    if (this.coverage.isDeletedIfUnknownHere(message.stamp)) return true
    const deletion = replica.tombstones.droppedOf(message.topic)
    if (deletion === undefined || compareStamps(deletion.stamp, message.stamp) <= 0) return false
    const frame = frameOf(this.#context, deletion)
    this.pump.add([frame], frame.length)
    return true
  }

  /** Returns undefined if the request is invalid. */
  responseTo(frame: Request): Iterable<Uint8Array | undefined> | undefined {
    const { replica, clock } = this.#context
    switch (frame.type) {
      case 'compare':
        this.requestedUntilMs = frame.second === 0 ? clock.wallNow() : frame.second * 1000
        return this.#responder.checksums(frame.pass, frame.second)
      case 'list':
        if (frame.bucket >= replica.bucketCount) return undefined
        return this.#responder.list(frame.bucket, frame.sinceMs, frame.topics)
      case 'scan':
        return this.#responder.page(frame.pass, frame.after)
      case 'want': {
        // The peer may lack these because it deleted them. This node's own pass decides that, and sends those that remain.
        const topics = frame.topics.filter(topic => !isInDoubt(this.coverage, replica.entryOf(topic)))
        return entryFrames(this.#context, topics, () => this.pump.pump())
      }
    }
  }
}

export function isServing({ isLinkUp, member }: SyncPeer): boolean {
  return isLinkUp && member.state !== 'joining' && member.promotedReplica === undefined
}
