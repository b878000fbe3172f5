/** Keeps a broker's share of the disk current, and reports the backlogs that approach it. */
import type { DiskShare } from '../../../core/disk-share.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { Feature } from '../../../core/ports/feature.ts'
import type { Metric } from '../../../core/ports/operator/node-status.ts'
import type { ClusterParts } from '../assembly/cluster-parts.ts'
import { BacklogWarnings } from './backlog-warnings.ts'
import { SpareSpace } from './spare-space.ts'

const CHECK_INTERVAL_MS = 1000

export class BrokerBacklogs implements Feature {
  readonly warnings: BacklogWarnings
  readonly #context: ClusterParts['context']
  readonly #diskShare: DiskShare
  readonly #spareSpace: SpareSpace
  #timer: Timer | undefined

  constructor({ context, coordinator, diskShare }: ClusterParts) {
    this.#context = context
    this.#diskShare = diskShare
    this.warnings = new BacklogWarnings(context, diskShare)
    this.#spareSpace = new SpareSpace({
      ...context,
      diskShare,
      members: () => coordinator.members,
      describe: change => coordinator.presence.describe(change),
    })
  }

  start(): void {
    this.#spareSpace.update()
    this.#timer = this.#context.clock.repeat(CHECK_INTERVAL_MS, () => {
      this.#spareSpace.update()
      this.warnings.check()
    })
  }

  stop(): void {
    this.#timer?.cancel()
    this.#diskShare.stop()
  }

  metrics(): readonly Metric[] {
    return this.warnings.metrics
  }
}
