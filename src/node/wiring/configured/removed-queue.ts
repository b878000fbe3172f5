/** A queue or connector that this node's file had at the previous start, and has no longer. Only the operator deletes it. */
import type { QueueRecords } from '../../../queues/queue-records.ts'
import type { Attempt, ConfiguredSetting } from './configured-setting.ts'
import { ABSENT, versionOf, versionsAfter } from './file-merge.ts'
import { withDefaults } from './queue-definitions.ts'

export class RemovedQueue implements ConfiguredSetting {
  readonly name: string
  readonly version = ABSENT
  readonly #records: QueueRecords

  constructor(name: string, records: QueueRecords) {
    this.name = name
    this.#records = records
  }

  /** Stores the removal as a version, so that older files do not create the queue again after its deletion. */
  async apply({ previous = '' }: Attempt): Promise<'settled'> {
    await this.#records.updateHistory(this.name, record => {
      const known = record.id === undefined ? previous : previous || versionOf([withDefaults(record)])
      const { versions, applied } = record.fileHistory ?? { versions: [known], applied: [] }
      return { versions: versionsAfter(ABSENT, previous, versions), applied }
    })
    return 'settled'
  }

  differences(): readonly string[] {
    return this.#records.get(this.name) === undefined ? [] : ['removed']
  }

  explain(): string {
    const kind = this.#records.get(this.name)?.connector === undefined ? 'queue' : 'connector'
    return `${kind} ${this.name} was removed from this node's configuration, but is still active in the cluster; to remove it, run grapevine ${kind}s delete ${this.name}`
  }
}
