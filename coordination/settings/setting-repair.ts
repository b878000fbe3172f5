/** Writes back the records that the coordination store has lost because it was emptied or restored (PROTOCOL 14.2). */
import type { Timer } from '../../core/ports/clock.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import { decodeEpoch, type ClusterEpoch } from '../store/cluster-epoch.ts'
import { resultOf } from '../store/store-calls.ts'
import { ifUnchanged, writeBatches, type SettingWrite } from './setting-writes.ts'

const RETRY_MS = 250

export interface SettingContext extends Pick<CoordinationContext, 'store' | 'clock' | 'keys'> {
  /** The node's own epoch. If given, nothing is repaired until the node has adopted the epoch of a replaced store. */
  readonly epoch?: Pick<ClusterEpoch, 'current' | 'isCurrent'>
}

interface MissingRecord extends SettingWrite {
  /** The revision of the deletion, if the watch reported one. */
  readonly deletedAt?: number
  /** Called if the store lost nothing, so that an operator must have made the change. */
  readonly onIntended?: () => void
}

export class SettingRepair {
  /** By key. The follower removes an entry when the store has a newer value for it. */
  readonly missing = new Map<string, MissingRecord>()
  readonly #context: SettingContext
  readonly #isVersioned: boolean
  readonly #restartWatch: () => void
  /** The last epoch for which the watch was restarted. */
  #restartedEpoch = 0
  /** The epoch of the store in which the cached records were last complete. */
  #epoch = 0
  #revision = 0
  /** The value of `#revision` when the node's epoch was last checked. */
  #checkedRevision = 0
  /** True from a watch that went back in revisions until the epoch is raised. Writing earlier could hide the regression from the nodes. */
  #hasRegressed = false
  /** Only the latest attempt continues, because an earlier one may act on responses from a replaced store. */
  #attempt = 0
  #retry: Timer | undefined

  constructor(context: SettingContext, isVersioned: boolean, restartWatch: () => void) {
    this.#restartWatch = restartWatch
    this.#context = context
    this.#isVersioned = isVersioned
  }

  /** Settles the entries of `missing`, and retries until `cancel`. Call it after each callback of the watch, with its revision. */
  run(revision = this.#revision): void {
    this.#hasRegressed ||= revision < this.#revision && this.missing.size > 0
    this.#revision = revision
    this.cancel()
    const attempt = this.#attempt
    void this.#settle(attempt)
      .catch(() => false)
      .then(isSettled => {
        if (!isSettled && this.#attempt === attempt)
          this.#retry = this.#context.clock.schedule(RETRY_MS, () => this.run())
      })
  }

  cancel(): void {
    this.#attempt++
    this.#retry?.cancel()
  }

  /**
   * A repair raises the store's revision, which could hide a restore from the nodes, so the epoch must be raised first. The check also runs
   * after ordinary changes: it makes the node remember their revision, and thus detect a restore that has lost only a setting.
   */
  async #isEpochCurrent(): Promise<boolean> {
    const { epoch } = this.#context
    const revision = this.#revision
    if (epoch === undefined || (this.missing.size === 0 && revision === this.#checkedRevision)) return true
    const isCurrent = epoch.current > 0 && (await epoch.isCurrent())
    this.#checkedRevision = revision
    return isCurrent
  }

  async #settle(attempt: number): Promise<boolean> {
    if (!(await this.#isEpochCurrent()) && this.missing.size > 0) return false
    if (this.#isVersioned) return this.#writeBack(attempt)
    const { store, keys } = this.#context
    const { entry } = await store.get(keys.epoch)
    if (this.#attempt !== attempt || entry === undefined) return false
    const epoch = decodeEpoch(entry)
    const isNewEpoch = epoch > this.#epoch
    if (!isNewEpoch && this.missing.size > 0 && (this.#hasRegressed || epoch < this.#epoch)) return false
    for (const { key, deletedAt, onIntended } of this.missing.values()) {
      // A deletion that the watch reported was a loss only if the epoch was deleted too, as by `etcdctl del --prefix`.
      if (deletedAt === undefined ? isNewEpoch : entry.createRevision > deletedAt) continue
      this.missing.delete(key)
      onIntended?.()
    }
    if (isNewEpoch && this.#epoch > 0 && this.missing.size === 0 && this.#restartedEpoch !== epoch) {
      // The watch may still show the old store. Once this epoch is recorded, a loss would be taken for an operator's change.
      this.#restartedEpoch = epoch
      this.#restartWatch()
      return true
    }
    if (!(await this.#writeBack(attempt))) return false
    this.#epoch = epoch
    this.#hasRegressed = false
    return true
  }

  async #writeBack(attempt: number): Promise<boolean> {
    while (this.missing.size > 0 && this.#attempt === attempt) {
      const [batch = []] = writeBatches(this.missing.values())
      resultOf(
        await this.#context.store.transact({ compare: [], success: batch.map(ifUnchanged), failure: [] }),
      )
      for (const write of batch) if (this.missing.get(write.key) === write) this.missing.delete(write.key)
    }
    return this.missing.size === 0
  }
}
