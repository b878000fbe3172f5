import { Backoff, pause } from '../../../../core/backoff.ts'
import { errorMessage, systemErrorCode } from '../../../../core/errors.ts'
import type { Incarnation, NodeId } from '../../../../core/ids.ts'
import type { BasePorts } from '../../../../core/ports/base-ports.ts'
import type { HostedReplica, PromotedReplicas } from '../../../../core/ports/replication/store-replication.ts'
import type { Store } from '../../../../core/ports/storage/store.ts'
import { isListening } from '../../../mesh/is-listening.ts'
import type { GuardedReplicaStores } from '../../../storage/replication/guarded-replica-stores.ts'
import type { Promotion } from './promoted-broker.ts'

interface PromotedReplicasContext extends BasePorts {
  readonly places: Pick<GuardedReplicaStores, 'empty'>
  /** The host node's mesh addresses. */
  addresses(): readonly string[]
  /** Starts one attempt to run the promoted replica, in this process or in a child process. */
  promote(replica: HostedReplica): Promotion
  /** Called when a promotion has been superseded. Its store is kept, and is then an ordinary, stale replica again. */
  onSuperseded(): void
}

type Retire = Parameters<PromotedReplicas['start']>[2]

const RETRY_MS_MIN = 1000
const RETRY_MS_MAX = 15_000
/** Retry delay if the replica did not fit in memory. It is long because each attempt fills a heap. */
const TOO_LARGE_RETRY_MS = 60_000

/** Supervises the promoted replicas that this member hosts: retries failed attempts, and deletes each store after its failover. */
export class LocalPromotedReplicas implements PromotedReplicas {
  readonly #context: PromotedReplicasContext
  /** The latest attempt for each failed node; undefined before the first. */
  readonly #promotions = new Map<NodeId, Promotion | undefined>()
  #isClosed = false

  constructor(context: PromotedReplicasContext) {
    this.#context = context
  }

  get nodes(): readonly NodeId[] {
    return [...this.#promotions.keys()]
  }

  /** Sessions that have not migrated yet. */
  get sessionCount(): number {
    let count = 0
    for (const promotion of this.#promotions.values()) count += promotion?.sessionCount ?? 0
    return count
  }

  isOwnerRunning({ addresses = [] }: HostedReplica): Promise<boolean> {
    return isListening(addresses, this.#context.addresses())
  }

  start(replica: HostedReplica, store: Store, retire: Retire, isGivenUp: () => boolean): void {
    void this.#supervise(replica, store, retire, isGivenUp)
  }

  async close(): Promise<void> {
    this.#isClosed = true
    const promotions = [...this.#promotions.values()].filter(promotion => promotion !== undefined)
    for (const promotion of promotions) promotion.stop()
    await Promise.allSettled(promotions.map(({ ended }) => ended))
  }

  /** Runs the promoted replica, and deletes its store once its sessions have migrated or the failover is given up. Never rejects. */
  async #supervise(
    replica: HostedReplica,
    store: Store,
    retire: Retire,
    isGivenUp: () => boolean,
  ): Promise<void> {
    const { places, logger } = this.#context
    const { nodeId } = replica
    this.#promotions.set(nodeId, undefined)
    let last: Incarnation | undefined
    let isDeleted = true
    try {
      // Until `empty` is done, this node cannot reopen the directory as a replica, even between attempts or if the failed node returns.
      isDeleted = await places.empty(nodeId, store, async () => {
        last = await this.#evacuate(replica, isGivenUp)
        if (last !== undefined) await retire(last)
        return last !== undefined || (!this.#isClosed && isGivenUp())
      })
    } catch (error) {
      logger.warn('cannot delete the store of a promoted replica', {
        event: 'failover.cleanup-failed',
        standsInFor: nodeId,
        reason: errorMessage(error),
      })
    }
    this.#promotions.delete(nodeId)
    if (!isDeleted && !this.#isClosed) this.#context.onSuperseded()
    if (last !== undefined)
      logger.info('failover complete: all sessions of the failed node have migrated', {
        event: 'failover.complete',
        standsInFor: nodeId,
      })
  }

  /** Retries the promotion and resolves with the incarnation that completed it; undefined if superseded, given up or closed. */
  async #evacuate(replica: HostedReplica, isGivenUp: () => boolean): Promise<Incarnation | undefined> {
    const { clock, random, logger } = this.#context
    const backoff = new Backoff(clock, random, RETRY_MS_MIN, RETRY_MS_MAX)
    while (!this.#isClosed) {
      try {
        const promotion = this.#context.promote(replica)
        this.#promotions.set(replica.nodeId, promotion)
        return await promotion.ended
      } catch (error) {
        if (systemErrorCode(error) === 'REPLICA_SUPERSEDED') {
          logger.info(errorMessage(error), { event: 'failover.superseded', standsInFor: replica.nodeId })
          break
        }
        const isTooLarge = systemErrorCode(error) === 'HEAP_TOO_SMALL'
        if (!this.#isClosed)
          logger.warn('failover attempt failed; retrying', {
            event: 'failover.attempt-failed',
            standsInFor: replica.nodeId,
            reason: isTooLarge
              ? 'the sessions of the failed node do not fit in the heap; nothing is lost: restart this node with more memory or a larger heap (NODE_OPTIONS=--max-old-space-size=MIB)'
              : errorMessage(error),
          })
        await pause(clock, isTooLarge ? TOO_LARGE_RETRY_MS : backoff.next())
      }
      if (isGivenUp()) break
    }
    return undefined
  }
}
