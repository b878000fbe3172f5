import { pause } from '../../../core/backoff.ts'
import { errorMessage } from '../../../core/errors.ts'
import type { NodeId } from '../../../core/ids.ts'
import type { ClockAndLogger } from '../../../core/ports/base-ports.ts'
import type { Member } from '../../../core/ports/membership.ts'
import type { ReplicaArchive } from '../../../core/ports/replication/replica-stores.ts'
import type { HostedReplica } from '../../../core/ports/replication/store-replication.ts'
import { holdsLostWrites, isAhead, type StorePosition } from '../../../core/store-position.ts'

interface NewerReplicasContext extends ClockAndLogger {
  readonly archive: ReplicaArchive
  held(): readonly HostedReplica[]
}

const RETRY_MS = 5000

/**
 * Sets aside the hosted replicas that have writes which their running owners lack, before they are resynced or deleted (PROTOCOL 16.15).
 */
export class NewerReplicas {
  readonly #context: NewerReplicasContext
  readonly #copying = new Map<NodeId, Promise<void>>()
  /** The names under which this process has set replicas aside. */
  readonly #done = new Set<string>()
  #isStopped = false

  constructor(context: NewerReplicasContext) {
    this.#context = context
  }

  setMembers(members: readonly Member[]): void {
    for (const { nodeId, ownerPosition: position } of this.#context.held()) {
      const owner = members.find(member => member.nodeId === nodeId)
      if (owner !== undefined && position !== undefined && holdsLostWrites(position, owner))
        this.#begin(nodeId, position)
    }
  }

  /** Sets the replica aside if it predates the position at which its owner gave up damaged rows (PROTOCOL 18.5). */
  onLoss(nodeId: NodeId, loss: StorePosition): void {
    const position = this.#context.held().find(replica => replica.nodeId === nodeId)?.position
    if (position !== undefined && !isAhead(position, loss)) this.#begin(nodeId, position)
  }

  #begin(nodeId: NodeId, position: StorePosition): void {
    const name = `${nodeId}-${position.incarnation}-${position.number}`
    if (this.#done.has(name) || this.#copying.has(nodeId)) return
    const copying = this.#setAside(nodeId, name).finally(() => this.#copying.delete(nodeId))
    this.#copying.set(nodeId, copying)
  }

  /** Returns a promise while that node's replica must not be changed. It never rejects. */
  pending(nodeId: NodeId): Promise<void> | undefined {
    return this.#copying.get(nodeId)
  }

  stop(): void {
    this.#isStopped = true
  }

  /** Retries until the replica is copied, or is no longer hosted because it was promoted. */
  async #setAside(nodeId: NodeId, name: string): Promise<void> {
    const { archive, clock, logger } = this.#context
    let lastReason: string | undefined
    while (!this.#isStopped && this.#context.held().some(replica => replica.nodeId === nodeId)) {
      try {
        const path = await archive.add(nodeId, name)
        this.#done.add(name)
        logger.error(
          'the disk of a node lacks data that its replica here has, so acknowledged messages may be missing; the replica was set aside',
          { event: 'replica.set-aside', of: nodeId, path },
        )
        return
      } catch (error) {
        const reason = errorMessage(error)
        if (reason !== lastReason)
          logger.error(
            'cannot set aside a replica that is newer than its node, so it is not resynced; check the free space and health of this disk',
            { event: 'replica.set-aside-failed', of: nodeId, reason },
          )
        lastReason = reason
      }
      await pause(clock, RETRY_MS)
    }
  }
}
