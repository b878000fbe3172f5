import { randomUUID } from 'node:crypto'
import { constants, cp } from 'node:fs/promises'
import { readEtcdAccess } from '../../coordination/etcd/etcd-access.ts'
import { EtcdCoordinationStore } from '../../coordination/etcd/etcd-coordination-store.ts'
import { errorMessage } from '../../core/errors.ts'
import type { CoordinationStore } from '../../core/ports/coordination-store.ts'
import { unknownEntryRemedy } from './etcd-process.ts'
import { programVersion } from './etcd-program.ts'
import type { MemberContext } from './member-context.ts'
import { withOfflineEtcd } from './offline-etcd.ts'
import {
  NO_SETTINGS,
  readRecovery,
  saveSettings,
  seedSettings,
  updateSettings,
  type SavedSettings,
} from './recovered-settings.ts'
import { isMemberOf, type Survey } from './survey.ts'
import { joinConflict } from './version-check.ts'

/** This voter's part in `grapevine etcd init --force`. Invariant: the member's data is only read. */
export class ForcedRecovery {
  readonly #context: MemberContext
  readonly #stopMember: () => Promise<void>
  /** The id of the cluster for which `contribute` has finished. */
  #contributedTo: string | undefined

  constructor(context: MemberContext, stopMember: () => Promise<void>) {
    this.#context = context
    this.#stopMember = stopMember
  }

  /** Prepares the data of a new cluster with this voter's settings; see `MemberDirectory.hasRecoveredData`. Logs a failure. */
  async prepareCluster(): Promise<void> {
    const { directory, keys, logger, signal } = this.#context
    try {
      const saved = directory.hasData ? await this.#readDisk() : NO_SETTINGS
      await directory.withScratch(async dataDir => {
        await withOfflineEtcd(this.#context, { dataDir, token: randomUUID() }, store =>
          seedSettings(store, keys, saved),
        )
        await directory.commitRecoveredData(dataDir)
      })
      logger.warn(
        'created a new etcd cluster with the settings on this voter’s disk; the last changes to users, tenants, rules, queues and bans may be missing',
        { event: 'etcd.recovered', revision: saved.revision, records: saved.settings.length },
      )
    } catch (error) {
      signal.throwIfAborted()
      const reason = errorMessage(error)
      const remedy =
        unknownEntryRemedy(reason) ??
        'fix the cause and repeat it, run it on another surviving voter, or discard the settings with "grapevine etcd init --force --empty"'
      logger.error(`the forced recovery failed and changed nothing; ${remedy}`, {
        event: 'etcd.recovery-failed',
        reason,
      })
    }
  }

  /** Before this voter joins a recovered cluster, gives it the settings on this disk if they are newer. Rejects if it should be retried. */
  async contribute(survey: Survey): Promise<void> {
    const { cluster, reports } = survey
    if (cluster === undefined) return
    const { url, clusterId, members } = cluster
    const { directory, etcd, self, clock, random, logger } = this.#context
    if (this.#contributedTo === clusterId || !directory.hasData) return
    if (members.some(member => isMemberOf(self, member))) return
    // The member is not stopped while brokers may be using it.
    if (reports.some(report => report.url === self.clientUrl && report.isFormed)) return
    // A program that cannot join may be unable to read the disk too, so wait for one that can.
    if ((await joinConflict(this.#context, await programVersion(etcd), survey)) !== undefined) return
    const access = await readEtcdAccess(etcd, [url])
    const store = await EtcdCoordinationStore.connect({
      ...etcd,
      endpoints: [url],
      access,
      clock,
      random,
      logger,
    })
    await this.#update(store).finally(() => store.close())
    this.#contributedTo = clusterId
  }

  async #update(store: CoordinationStore): Promise<void> {
    const { keys, logger, signal } = this.#context
    if ((await readRecovery(store)) === undefined) return
    let saved: SavedSettings
    try {
      saved = await this.#readDisk()
    } catch (error) {
      signal.throwIfAborted()
      return logger.warn(
        'the etcd data of this voter is unreadable, so any newer settings in it are not recovered',
        {
          event: 'etcd.data-unreadable',
          reason: errorMessage(error),
        },
      )
    }
    const conflicts = await updateSettings(store, keys, saved)
    if (conflicts === undefined) return
    logger.info('updated the recovered settings from this voter’s newer disk', {
      event: 'etcd.recovery-updated',
      revision: saved.revision,
    })
    if (conflicts.length > 0)
      logger.warn(
        'these settings have changed since the recovery, so this voter’s newer disk did not replace them; check them',
        { event: 'etcd.recovery-conflict', kinds: conflicts },
      )
  }

  async #readDisk(): Promise<SavedSettings> {
    const { directory, keys } = this.#context
    await this.#stopMember()
    return directory.withScratch(async dataDir => {
      await cp(directory.dataPath, dataDir, {
        recursive: true,
        dereference: true,
        mode: constants.COPYFILE_FICLONE,
      })
      return withOfflineEtcd(this.#context, { dataDir }, (store, report) => saveSettings(store, keys, report))
    })
  }
}
