/** Reads the cluster's settings from a coordination store, and imports them into another. */
import { directorySetting } from '../../coordination/directory/stored-directory.ts'
import type { CoordinationKeys } from '../../coordination/records/keys.ts'
import { modeSetting } from '../../coordination/records/mode-record.ts'
import { recordName, type SettingKind } from '../../coordination/settings/setting-kind.ts'
import { allOrNothing, writeBatches, type SettingWrite } from '../../coordination/settings/setting-writes.ts'
import { resultOf } from '../../coordination/store/store-calls.ts'
import { GrapevineError } from '../../core/errors.ts'
import type { CoordinationStore } from '../../core/ports/coordination-store.ts'
import type { QueueDeclaration } from '../../core/ports/queues.ts'
import type { StorePage } from '../../core/ports/storage/store.ts'
import type { SubscriptionMode } from '../../core/ports/subscription-mode.ts'
import { banSetting } from '../bans/bans.ts'
import { queueSetting } from '../queues/queue-setting.ts'
import { ruleSetting } from '../rules/rule-setting.ts'

/** Everything that backup, restore, migration and the forced recovery of etcd copy. */
export const settingKinds: readonly SettingKind[] = [
  banSetting,
  queueSetting,
  ruleSetting,
  modeSetting,
  directorySetting,
]

/** The effect of merging imported settings into a coordination store. */
export interface SettingsPlan {
  readonly writes: readonly SettingWrite[]
  /** Imported queues that the target store has deleted, or whose name it uses for a different queue. */
  readonly conflictingQueues: readonly string[]
  readonly queues: number
  readonly bans: number
  /** True if the target store has an unrelated directory, which it keeps. */
  readonly hasConflictingDirectory: boolean
  /** The imported subscription mode, if the target store already has a different one. */
  readonly conflictingMode: SubscriptionMode | undefined
}

export async function readSettings(
  store: CoordinationStore,
  keys: CoordinationKeys,
  kinds = settingKinds,
): Promise<StorePage> {
  const pages: StorePage[] = []
  for (const kind of kinds) {
    const { entries } = await store.range(kind.prefix(keys))
    const page = entries.map(({ key, value }) => [key, value] as const)
    pages.push(recordsUnder(kind.prefix(keys), page))
  }
  return pages.flat()
}

export function recordsUnder(prefix: string, settings: StorePage): StorePage {
  return settings.filter(([key]) => recordName(prefix, key) !== undefined)
}

export function queuesIn(keys: CoordinationKeys, settings: StorePage): QueueDeclaration[] {
  const prefix = queueSetting.prefix(keys)
  return recordsUnder(prefix, settings)
    .map(([key, value]) => queueSetting.decode(value, key.slice(prefix.length)))
    .filter(record => record?.id !== undefined)
}

/** Applies each kind's import policy, and writes nothing. */
export async function planSettings(
  store: CoordinationStore,
  keys: CoordinationKeys,
  settings: StorePage,
): Promise<SettingsPlan> {
  const writes: SettingWrite[] = []
  const conflicts = new Map(settingKinds.map(kind => [kind, [] as string[]]))
  for (const kind of settingKinds) {
    const prefix = kind.whole?.head(keys) ?? kind.prefix(keys)
    const stored = new Map((await store.range(prefix)).entries.map(entry => [entry.key, entry]))
    for (const [key, value] of recordsUnder(prefix, settings)) {
      const theirs = stored.get(key)
      const { write, conflict } =
        kind.merge?.(value, theirs?.value, key.slice(prefix.length)) ?? (theirs ? {} : { write: value })
      if (write !== undefined) writes.push({ key, value: write, atRevision: theirs?.modRevision ?? 0 })
      if (conflict !== undefined) conflicts.get(kind)?.push(conflict)
    }
  }
  const conflictingQueues = conflicts.get(queueSetting) ?? []
  return {
    writes,
    conflictingQueues,
    queues: queuesIn(keys, settings).length - conflictingQueues.length,
    bans: recordsUnder(banSetting.prefix(keys), settings).length,
    conflictingMode: conflicts.get(modeSetting)?.[0] as SubscriptionMode | undefined,
    hasConflictingDirectory: conflicts.get(directorySetting)?.[0] !== undefined,
  }
}

/** Safe to repeat. Rejects like `writeSettings`. */
export async function importSettings(
  store: CoordinationStore,
  keys: CoordinationKeys,
  settings: StorePage,
): Promise<void> {
  await writeSettings(store, (await planSettings(store, keys, settings)).writes)
  for (const { whole } of settingKinds)
    if (whole && (await store.get(whole.head(keys))).entry === undefined)
      await whole.replace({ store, keys }, settings, 0)
}

/** Rejects with COORDINATION_UNAVAILABLE, also if a key has changed since it was read. */
export async function writeSettings(
  store: CoordinationStore,
  writes: readonly SettingWrite[],
): Promise<void> {
  for (const batch of writeBatches(writes))
    if (!resultOf(await store.transact(allOrNothing(batch))).succeeded)
      throw new GrapevineError('COORDINATION_UNAVAILABLE', 'a cluster setting was changed concurrently')
}
