/** Decides when an anti-entropy pass begins with a peer whose digest differed, and as of which second it compares. */
import type { Incarnation, NodeId } from '../../core/ids.ts'
import { RateLimit } from '../../core/rate-limit.ts'
import { SyncPass, type PassContext } from './sync-pass.ts'
import { isServing, type Digest, type SyncPeer } from './sync-peer.ts'

/** A pass without progress for this long no longer keeps others from starting. */
const PASS_STALLED_MS = 3000
/** Messages in transit can hide a loss, so a node runs one pass per interval without `LossEvidence`. */
const UNEXPLAINED_PASS_INTERVAL_S = 60
const UNEXPLAINED_PASS_BURST = 3

interface SyncState {
  readonly isSynchronized: boolean
  readonly stats: { passes: number; postponed: number }
}

export class PassScheduler {
  readonly #context: PassContext
  readonly #peers: ReadonlyMap<NodeId, SyncPeer>
  readonly #sync: SyncState
  readonly #unexplainedPasses: RateLimit

  constructor(context: PassContext, peers: ReadonlyMap<NodeId, SyncPeer>, sync: SyncState) {
    this.#context = context
    this.#peers = peers
    this.#sync = sync
    this.#unexplainedPasses = new RateLimit(
      context.clock,
      1 / UNEXPLAINED_PASS_INTERVAL_S,
      UNEXPLAINED_PASS_BURST,
    )
  }

  /** Returns the second as of which to compare with the peer, or 0 if this node may also have missed the latest changes. */
  settledSecond(peer: SyncPeer, { settled }: Digest): number {
    const isCurrent = peer.isCompared || (peer.isLarge && this.#sync.isSynchronized)
    return isCurrent && settled !== undefined && this.#context.replica.checksums.hasChangesOf(settled.second)
      ? settled.second
      : 0
  }

  agreesBefore(second: number, { settled }: Digest): boolean {
    return second > 0 && settled?.checksum === this.#context.replica.checksums.before(second)
  }

  /** Begins passes with the peers whose digests differed, oldest digest first, unless they have to wait. */
  beginDue(): void {
    const peers = [...this.#peers.values()]
    const due = peers.flatMap(peer =>
      peer.differing === undefined ? [] : [{ peer, digest: peer.differing }],
    )
    for (const { peer, digest } of due.sort((a, b) => a.digest.wallMs - b.digest.wallMs)) {
      if (peer.isLarge && this.#mustWait(peer, peers)) continue
      peer.differing = undefined
      const second = this.settledSecond(peer, digest)
      // A pass with another peer may have removed the difference.
      if (this.agreesBefore(second, digest)) continue
      if (needsPass(peer, second, peers) || this.#unexplainedPasses.take(1)) this.#begin(peer, second)
      else this.#sync.stats.postponed++
    }
  }

  #mustWait(peer: SyncPeer, peers: readonly SyncPeer[]): boolean {
    if (peer.member.state === 'joining' && !peer.coverage.knowsBetter && peers.some(isServing)) return true
    return peers.some(other => other.hasRunningPass(PASS_STALLED_MS))
  }

  #begin(peer: SyncPeer, second: number): void {
    if (!peer.asked.take(1)) return // a later digest retries
    peer.pass?.cancel()
    peer.pass = new SyncPass(this.#context, peer, ++this.#sync.stats.passes, second)
    peer.coverage.beginPass(second === 0 ? Infinity : peer.pass.untilMs - 1)
    peer.pump.add(peer.coverageFrames())
    peer.pass.begin()
  }
}

/** False if messages in transit can explain why the peer's digest differs. */
function needsPass(peer: SyncPeer, second: number, peers: readonly SyncPeer[]): boolean {
  if (!peer.isCompared || peer.coverage.knowsBetter) return true
  // A member that is linked again has all messages that its link has lost, so the pass with that member suffices.
  const canResend = (member: Incarnation): boolean =>
    peers.some(other => other !== peer && other.isLinkUp && other.member.incarnation === member)
  return peer.loss.exists(second === 0 ? Infinity : second * 1000, canResend)
}
