/**
 * Applies the edits in this node's `queues.declared`, `connectors` and `rules` when it starts (PROTOCOL 22).
 *
 * The first attempt precedes serving, so that a connector sends nothing to its former destination. Every worker makes the same attempts,
 * with a record of its own, and holds back its publishers until the edits are routed.
 */
import type { ClockAndLogger } from '../../../../core/ports/base-ports.ts'
import type { Timer } from '../../../../core/ports/clock.ts'
import type { Feature } from '../../../../core/ports/feature.ts'
import type { NoteFile } from '../../../../core/ports/note-file.ts'
import type { QueueOptions } from '../../../../core/ports/queues.ts'
import type { RuleDefinition } from '../../../../core/ports/rules.ts'
import type { Features } from '../../assembly/features.ts'
import { ConfigDrift } from './config-drift.ts'
import type { Attempt, ConfiguredSetting } from './configured-setting.ts'
import { ABSENT } from './file-merge.ts'
import { QueueFollower } from './queue-follower.ts'
import { RemovedQueue } from './removed-queue.ts'
import { RULES_NAME, RulesFollower } from './rules-follower.ts'

const RETRY_MS = 50
const RETRY_WHEN_READY_MS = 5000

interface FollowerPorts extends ClockAndLogger {
  readonly features: Pick<Features, 'queues' | 'rules' | 'configuredQueues'>
  /** Has a line `NAME VERSION` for each setting, as this node's file last had it. Release 0.7.0 wrote only the names. */
  readonly record: NoteFile
  readonly partitions: Attempt['partitions']
}

interface FollowerOptions {
  readonly queues: readonly QueueOptions[]
  readonly rules: readonly RuleDefinition[]
  /** False on all workers but the first, which reports for the node. */
  readonly reportsDrift: boolean
}

export class ConfigFollower implements Feature {
  /** `load` reads the tombstones, which `BrokerQueues` loads in this step. */
  readonly loadBefore = 'links'
  readonly #ports: FollowerPorts
  readonly #reportsDrift: boolean
  readonly #queues: readonly QueueFollower[]
  readonly #unsettled: Set<ConfiguredSetting>
  /** The contents of `record`, by name. */
  readonly #versions = new Map<string, string>()
  #savedRecord: string | undefined
  #drift: ConfigDrift | undefined
  #hasAttempted = false
  #retryTimer: Timer | undefined
  #isStopped = false

  constructor({ queues, rules, reportsDrift }: FollowerOptions, ports: FollowerPorts) {
    const { features, logger } = ports
    this.#ports = ports
    this.#reportsDrift = reportsDrift
    this.#queues = queues.map(options => new QueueFollower(options, features.queues, logger))
    this.#unsettled = new Set<ConfiguredSetting>([
      ...(features.rules ? [new RulesFollower(rules, features.rules, logger)] : []),
      ...this.#queues,
    ])
    features.configuredQueues.pendingEdits = () => [...this.#unsettled].map(({ name }) => name)
  }

  async load(): Promise<void> {
    this.#savedRecord = await this.#ports.record.read()
    for (const line of this.#savedRecord?.split('\n') ?? []) {
      const [name = '', version = ''] = line.split(' ')
      this.#versions.set(name, version)
    }
    const configured = new Set([...this.#unsettled].map(({ name }) => name))
    const { records } = this.#ports.features.queues
    for (const name of this.#versions.keys())
      if (!configured.has(name)) this.#unsettled.add(new RemovedQueue(name, records))
    for (const queue of this.#queues) {
      if (this.#savedRecord !== undefined) this.#versions.getOrInsert(queue.name, ABSENT)
      queue.checkTombstone(this.#versions.get(queue.name))
    }
  }

  start(onReady: () => void): void {
    const { features, logger } = this.#ports
    if (this.#reportsDrift) this.#drift = new ConfigDrift(logger)
    features.queues.onKnown(() => this.#drift?.check())
    void this.#attempt().then(() => {
      this.#hasAttempted = true
      onReady()
    })
  }

  mayServe(): boolean {
    return this.#hasAttempted
  }

  stop(): void {
    this.#isStopped = true
    this.#retryTimer?.cancel()
  }

  /** The differences between the configuration and the cluster, for `grapevine status`. */
  warnings(): ReturnType<ConfigDrift['check']> {
    return this.#drift?.check() ?? []
  }

  async #attempt(): Promise<void> {
    const { clock, features } = this.#ports
    const { isReady } = features.configuredQueues
    let reports: ReturnType<Attempt['partitions']> | undefined
    const shared = { awaitsRoutes: !isReady, partitions: () => (reports ??= this.#ports.partitions()) }
    for (const setting of this.#unsettled) {
      const { name, version } = setting
      // A rejection means that the coordination store is unavailable. The difference is reported meanwhile.
      const outcome = await setting
        .apply({ ...shared, previous: this.#versions.get(name) })
        .catch(() => undefined)
      if (this.#isStopped) return
      if (outcome === 'settled' || outcome === 'pending') this.#versions.set(name, version)
      if (outcome === 'settled') this.#unsettled.delete(setting)
      if (outcome === 'settled' || isReady) this.#drift?.watch(setting)
    }
    this.#drift?.check()
    await this.#saveRecord()
    if (this.#unsettled.size === 0 || this.#isStopped) return
    this.#retryTimer = clock.schedule(isReady ? RETRY_WHEN_READY_MS : RETRY_MS, () => void this.#attempt())
  }

  async #saveRecord(): Promise<void> {
    // The line of the rules stays, so that a file without definitions has a record too.
    const lines = [...this.#versions].filter(([name, version]) => version !== ABSENT || name === RULES_NAME)
    const text = lines.map(line => line.join(' ')).join('\n')
    if (text === this.#savedRecord) return
    this.#savedRecord = text
    // An outdated record undoes no edit, because the cluster knows the order of the versions.
    await this.#ports.record.write(text).catch(() => undefined)
  }
}
