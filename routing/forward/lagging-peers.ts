/**
 * Detects lagging peers, which leave a publication unaccepted for `acceptTimeoutMs`, logs them and moves their queues
 * to disk.
 *
 * A peer that was warned about is logged again when it catches up. A peer is warned about at most once per
 * `WARNING_INTERVAL_MS`; repeats are counted and logged at `debug`.
 */
import type { ForwardPeer } from './forward-peer.ts'
import type { ForwardContext } from './forward-context.ts'

export const MEMBER_LAGGING =
  'a member is lagging: its messages are spooled to an on-disk outbox until it catches up'
const WARNING_INTERVAL_MS = 60_000

export class LaggingPeers {
  readonly #context: ForwardContext
  readonly #acceptTimeoutMs: number
  readonly #makeDurable: (peer: ForwardPeer) => void
  /** Peers that were warned about and have not caught up, with the monotonic time of the warning. */
  readonly #warnedAtMs = new WeakMap<ForwardPeer, number>()
  readonly #nextWarningAtMs = new WeakMap<ForwardPeer, number>()

  /** `makeDurable` moves a peer's queue to disk. */
  constructor(context: ForwardContext, acceptTimeoutMs: number, makeDurable: (peer: ForwardPeer) => void) {
    this.#context = context
    this.#acceptTimeoutMs = acceptTimeoutMs
    this.#makeDurable = makeDurable
  }

  /** Starts the peer's lag timer, unless it is running or the queue is empty or in durable mode. Call after adding to the queue. */
  watch(peer: ForwardPeer): void {
    peer.watchLag(this.#context.clock, this.#onLagging)
  }

  /** Call when the peer accepts publications. Logs its recovery if it was warned about and has left durable mode. */
  accepted(peer: ForwardPeer): void {
    const sinceMs = this.#warnedAtMs.get(peer)
    if (sinceMs === undefined || peer.queue.isDurable) return
    this.#warnedAtMs.delete(peer)
    const { clock, logger } = this.#context
    logger.info('a lagging member has caught up', {
      event: 'member.caught-up',
      peer: peer.nodeId,
      lateMs: Math.round(clock.now() - sinceMs),
    })
  }

  readonly #onLagging = (peer: ForwardPeer): void => {
    const { clock, logger, stats } = this.#context
    const { nodeId, queue } = peer
    stats.lateness++
    const nowMs = clock.now()
    const details = { peer: nodeId, acceptTimeoutMs: this.#acceptTimeoutMs, waiting: queue.count }
    if (nowMs >= (this.#nextWarningAtMs.get(peer) ?? 0)) {
      this.#nextWarningAtMs.set(peer, nowMs + WARNING_INTERVAL_MS)
      this.#warnedAtMs.set(peer, nowMs)
      logger.warn(MEMBER_LAGGING, { event: 'member.lagging', ...details })
    } else logger.debug(MEMBER_LAGGING, { event: 'member.lagging', ...details })
    this.#makeDurable(peer)
  }
}
