/** Makes one queue or connector follow its entry in the configuration. `BrokerQueues` creates it, and nothing here deletes messages. */
import { isSameJson } from '../../../../core/json-value.ts'
import type { Logger } from '../../../../core/ports/logger.ts'
import type { QueueChanges, QueueDeclaration, QueueOptions } from '../../../../core/ports/queues.ts'
import { partsOf } from '../../../../core/queues/queue-partitions.ts'
import { overflowOf } from '../../../admin/routes/queue-views.ts'
import { withDefinition } from '../../../connectors/broker-connectors.ts'
import type { BrokerQueues } from '../../../queues/broker-queues.ts'
import { updatedDeclaration } from '../../../queues/queue-update.ts'
import { queueOptions } from '../../../schemas/queue-schema.ts'
import {
  CHANGED_THROUGH_API,
  causeAndRemedy,
  SUPERSEDED,
  type Attempt,
  type ConfiguredSetting,
  type PartitionReport,
} from './configured-setting.ts'
import { ABSENT, fingerprintsOf, mergeFile, versionOf, versionsAfter } from './file-merge.ts'
import { definitionOf, differingKeys, remedyFor, withDefaults } from './queue-definitions.ts'

const DELETED = 'deleted'

interface Plan {
  /** The declaration to store. */
  readonly declaration: QueueDeclaration
  /** Why the file's definition is not applied. */
  readonly obstacle?: string
  /** What must happen before the edit is complete. */
  readonly needs?: 'sizes' | 'resize' | 'earlier-resize'
}

export class QueueFollower implements ConfiguredSetting {
  readonly name: string
  readonly version: string
  readonly #options: QueueOptions
  readonly #queues: BrokerQueues
  readonly #logger: Logger
  #obstacle: string | undefined
  /** True if this start has brought an edit, which this node or another may have stored. */
  #isEdited = false

  constructor(options: QueueOptions, queues: BrokerQueues, logger: Logger) {
    this.name = options.name
    this.version = versionOf([definitionOf(options)])
    this.#options = options
    this.#queues = queues
    this.#logger = logger
  }

  /** Keeps an outdated file from creating a deleted queue again. Call it before `BrokerQueues` starts. */
  checkTombstone(previous: string | undefined): void {
    const history = this.#queues.records.historyOfDeleted(this.name)
    if (
      history !== undefined &&
      versionsAfter(this.version, previous, history.versions).at(-1) !== this.version
    )
      this.#queues.superseded.add(this.name)
  }

  async apply(attempt: Attempt): ReturnType<ConfiguredSetting['apply']> {
    const { previous = this.version } = attempt
    this.#isEdited ||= ![this.version, ABSENT, ''].includes(previous)
    const cached = this.#queues.records.get(this.name)
    if (cached === undefined) return this.#isEdited && !this.#isSuperseded ? 'missing' : 'settled'
    // `BrokerQueues` reports a queue that has the name of a connector, and the reverse.
    if (this.#isOtherKind(cached)) return 'settled'

    const needsSizes = this.#plan(cached, attempt.previous, []).needs === 'sizes'
    const reports = needsSizes ? await attempt.partitions() : []
    const { obstacle, needs } = await this.#store(cached, attempt.previous, reports)
    this.#obstacle = obstacle
    if (needs === 'resize') await this.#queues.resize(this.name, this.#options.partitions ?? 1)
    if (needs !== undefined) return 'pending'
    if (obstacle !== undefined || !this.#isEdited || !attempt.awaitsRoutes) return 'settled'
    return this.#isRouted(await attempt.partitions()) ? 'settled' : 'pending'
  }

  differences(): readonly string[] | undefined {
    const stored = this.#queues.records.get(this.name)
    if (stored === undefined) return this.#isSuperseded ? [DELETED] : undefined
    return this.#isOtherKind(stored) ? [] : differingKeys(this.#options, stored)
  }

  explain(keys: readonly string[]): string {
    const kind = this.#options.connector === undefined ? 'queue' : 'connector'
    if (keys.includes(DELETED)) {
      const command =
        kind === 'queue' ? `queues create ${this.name}` : `connectors apply ${this.name} --file FILE`
      return `${kind} ${this.name} was deleted, and is not created again because ${SUPERSEDED}; correct the configuration, or run grapevine ${command}`
    }
    return (
      `${kind} ${this.name} differs between this node's configuration and the cluster (${keys.join(', ')}), ` +
      `and the cluster's definition stays in use${causeAndRemedy(this.#obstacle, remedyFor(this.#options, keys))}`
    )
  }

  get #isSuperseded(): boolean {
    return this.#queues.superseded.has(this.name)
  }

  #isOtherKind({ connector }: QueueDeclaration): boolean {
    return (connector === undefined) !== (this.#options.connector === undefined)
  }

  async #store(
    cached: QueueDeclaration,
    previous: string | undefined,
    reports: readonly PartitionReport[],
  ): Promise<Plan> {
    let replaced = cached
    let plan = this.#plan(cached, previous, reports)
    if (plan.declaration === cached) return plan
    await this.#queues.change(this.name, current => {
      replaced = current
      plan = this.#plan(current, previous, reports)
      return plan.declaration
    })
    if (plan.declaration.revision !== replaced.revision || plan.needs === 'resize') {
      this.#isEdited = true
      const keys = differingKeys(this.#options, replaced)
      this.#logger.info('applied an edit of the configuration', {
        event: 'config.applied',
        queue: this.name,
        keys,
      })
    }
    return plan
  }

  #plan(current: QueueDeclaration, previous: string | undefined, reports: readonly PartitionReport[]): Plan {
    const [file, stored] = [definitionOf(this.#options), definitionOf(current)]
    const before = current.fileHistory ?? this.#inferredHistory(current, previous)
    if (before === undefined) return { declaration: current, obstacle: CHANGED_THROUGH_API }
    const merged = mergeFile([file], previous, [stored], before)
    if (merged === undefined) return { declaration: current, obstacle: SUPERSEDED }

    const isSame = differingKeys(this.#options, current).length === 0
    const followsFile = isSame || merged.definitions[0] === file
    const unchanged = { declaration: current, ...(!isSame && { obstacle: CHANGED_THROUGH_API }) }
    const plan = followsFile && !isSame ? this.#edit(current, reports) : unchanged
    // After a refusal, or ahead of a resize, the stored definition is not the file's, but must go on following it.
    const applied = followsFile ? fingerprintsOf([definitionOf(plan.declaration)]) : merged.history.applied
    const fileHistory = { versions: merged.history.versions, applied }
    if (plan.declaration === current && isSameJson(fileHistory, current.fileHistory)) return plan
    return { ...plan, declaration: { ...plan.declaration, fileHistory } }
  }

  /** For a declaration that the admin API or release 0.7.0 has created. Returns undefined unless it evidently stems from a file. */
  #inferredHistory(current: QueueDeclaration, previous: string | undefined): QueueDeclaration['fileHistory'] {
    const { revision, resizeNumber, former } = current
    const version = versionOf([withDefaults(current)])
    const isAsConfigured = previous === '' && (revision ?? resizeNumber ?? former) === undefined
    if (!isAsConfigured && version !== this.version && version !== previous) return undefined
    return { versions: [version], applied: fingerprintsOf([definitionOf(current)]) }
  }

  /** Changes everything but the number of partitions, or nothing. */
  #edit(current: QueueDeclaration, reports: readonly PartitionReport[]): Plan {
    const { connector, maxBytes, partitions = 1 } = this.#options
    const needsResize = partitions !== (current.partitions ?? 1)
    if (needsResize && current.older !== undefined)
      return { declaration: current, obstacle: 'an earlier resize is not complete', needs: 'earlier-resize' }

    const changed = connector
      ? withDefinition(current, connector, undefined, undefined)
      : updatedDeclaration(current, changesOf(this.#options))
    if ('refusal' in changed)
      return { declaration: current, obstacle: 'only deleting it with its messages could apply the edit' }

    const own = reports.filter(({ name }) => name === this.name)
    const overflow = overflowOf(current, maxBytes, { partitions: own })
    if (overflow === undefined) return { declaration: changed, ...(needsResize && { needs: 'resize' }) }
    if (!partsOf(current).every(part => reportOf(part, own)))
      return { declaration: current, obstacle: overflow, needs: 'sizes' }
    const advice = 'restart the node when the messages fit, or add --force to the command to drop the oldest'
    return { declaration: current, obstacle: `${overflow} (${advice})` }
  }

  /** True if the owners have applied the stored declaration, and every member routes by its filters. */
  #isRouted(reports: readonly PartitionReport[]): boolean {
    const own = reports.filter(({ name }) => name === this.name)
    return this.#queues.records.partsOf(this.name).every(part => {
      const report = reportOf(part, own)
      return report?.isRouted === true && (report.revision ?? 0) >= (part.revision ?? 0)
    })
  }
}

function reportOf(
  { part }: QueueDeclaration,
  reports: readonly PartitionReport[],
): PartitionReport | undefined {
  return reports.find(({ partition }) => partition === part?.label)
}

/** An option that the file omits is removed. */
function changesOf(options: QueueOptions): QueueChanges {
  const keys = Object.keys(queueOptions).filter(key => key !== 'partitions') as (keyof QueueChanges)[]
  return Object.fromEntries(keys.map(key => [key, options[key] ?? null]))
}
