/** Decides when acknowledgements must wait for an in-sync replica, instead of continuing on this node's disk alone (PROTOCOL 16.4). */
import type { ClockAndLogger } from '../../../core/ports/base-ports.ts'
import type { Timer } from '../../../core/ports/clock.ts'

/**
 * A node without a listed replica waits this long for its first. A large store takes longer to copy, and is on one disk meanwhile anyway.
 */
export const FIRST_REPLICA_WAIT_MS = 2000

interface ReplicaProspects {
  /** True if another machine holds a replica, or can be expected to catch up. */
  readonly hasHost: boolean
  /** True if the replica record lists a replica. */
  readonly isListed: boolean
}

export class ReplicaRequirement {
  isRequired = false
  readonly #ports: ClockAndLogger
  readonly #onWaitEnded: () => void
  /** Set from when a host appears until its replica is listed, also after the timer has fired. */
  #firstReplicaWait: Timer | undefined

  /** `onWaitEnded` is called when `isRequired` has changed without a call of `update`. */
  constructor(ports: ClockAndLogger, onWaitEnded: () => void) {
    this.#ports = ports
    this.#onWaitEnded = onWaitEnded
  }

  update({ hasHost, isListed }: ReplicaProspects): void {
    if (hasHost && !isListed) return this.#awaitFirstReplica()
    this.stop()
    if (hasHost) this.isRequired = true
    else this.#continueAlone('no other machine can hold a replica')
  }

  stop(): void {
    this.#firstReplicaWait?.cancel()
    this.#firstReplicaWait = undefined
  }

  #awaitFirstReplica(): void {
    if (this.#firstReplicaWait !== undefined) return
    this.isRequired = true
    this.#firstReplicaWait = this.#ports.clock.schedule(FIRST_REPLICA_WAIT_MS, () => {
      this.#continueAlone('the first replica is still being filled')
      this.#onWaitEnded()
    })
  }

  #continueAlone(reason: string): void {
    if (this.isRequired)
      this.#ports.logger.warn('acknowledging on this disk alone until a replica is in sync', {
        event: 'replica.not-awaited',
        reason,
      })
    this.isRequired = false
  }
}
