/**
 * Moves the cluster's settings from the etcd data of surviving voters into a new etcd (PROTOCOL 14.4).
 *
 * Invariant: a disk replaces only settings that came from an older disk, never those that a node or an operator has written since.
 */
import { createHash } from 'node:crypto'
import type { MemberReport } from '../../coordination/etcd/etcd-admin.ts'
import { encodeRecord, parseRecord } from '../../coordination/records/json-record.ts'
import type { CoordinationKeys } from '../../coordination/records/keys.ts'
import { isAbsent, resultOf } from '../../coordination/store/store-calls.ts'
import type { CoordinationStore } from '../../core/ports/coordination-store.ts'
import type { StorePage } from '../../core/ports/storage/store.ts'
import {
  planSettings,
  readSettings,
  recordsUnder,
  settingKinds,
  writeSettings,
} from '../backup/cluster-settings.ts'

const RECOVERY_KEY = '/grapevine-managed-etcd/recovery'
const LOCK_KEY = '/grapevine-managed-etcd/recovery-lock'
const LOCK_TTL_MS = 120_000

/** The state of the former etcd from which settings were taken. `clusterId` is absent if the founder had no data. */
interface Origin {
  readonly clusterId?: string | undefined
  readonly revision: number
}

interface RecoveryRecord extends Origin {
  /** By kind of setting, a digest of the state at that origin. */
  readonly digests: Readonly<Record<string, string>>
}

export interface SavedSettings extends Origin {
  readonly settings: StorePage
  /** 0 if no broker has used the etcd. */
  readonly epoch: number
  readonly isTrial: boolean
}

export const NO_SETTINGS: SavedSettings = { revision: 0, settings: [], epoch: 0, isTrial: false }

/** Returns undefined unless the etcd was created by a forced recovery. */
export async function readRecovery(store: CoordinationStore): Promise<RecoveryRecord | undefined> {
  const { entry } = await store.get(RECOVERY_KEY)
  return entry && (parseRecord(entry.value) as RecoveryRecord | undefined)
}

export async function saveSettings(
  store: CoordinationStore,
  keys: CoordinationKeys,
  report: MemberReport,
): Promise<SavedSettings> {
  // A recovered etcd that brokers never used, such as the loser of two concurrent recoveries, still represents its origin.
  const { clusterId, revision } = (report.isFormed ? undefined : await readRecovery(store)) ?? report
  const epoch = Number(new TextDecoder().decode((await store.get(keys.epoch)).entry?.value))
  const isTrial = (await store.get(keys.trial)).entry !== undefined
  return { clusterId, revision, epoch, isTrial, settings: await readSettings(store, keys) }
}

/** Fills a new etcd, and starts the next epoch in it. */
export async function seedSettings(
  store: CoordinationStore,
  keys: CoordinationKeys,
  saved: SavedSettings,
): Promise<void> {
  await applySettings(store, keys, saved, {})
  if (saved.isTrial) await put(store, keys.trial, Buffer.of())
  if (saved.epoch > 0) await put(store, keys.epoch, Buffer.from(String(saved.epoch + 1)))
}

/**
 * Applies `saved` to a recovered etcd if it is a later state of the same former etcd; otherwise returns undefined. Returns the kinds of
 * settings that were not replaced because both sides have changed them. Safe to repeat after a failure.
 */
export async function updateSettings(
  store: CoordinationStore,
  keys: CoordinationKeys,
  saved: SavedSettings,
): Promise<string[] | undefined> {
  const { leaseId } = await store.grantLease(LOCK_TTL_MS)
  try {
    const success = [{ type: 'put', key: LOCK_KEY, value: Buffer.of(), leaseId }] as const
    if (!resultOf(await store.transact({ compare: [isAbsent(LOCK_KEY)], success, failure: [] })).succeeded)
      throw new Error('waiting for another voter to finish recovering the settings')
    const record = await readRecovery(store)
    if (record === undefined || saved.revision <= record.revision) return undefined
    if (record.clusterId !== undefined && record.clusterId !== saved.clusterId) return undefined
    return await applySettings(store, keys, saved, record.digests)
  } finally {
    await store.revokeLease(leaseId).catch(() => undefined)
  }
}

async function applySettings(
  store: CoordinationStore,
  keys: CoordinationKeys,
  { settings, clusterId, revision }: SavedSettings,
  previousDigests: RecoveryRecord['digests'],
): Promise<string[]> {
  const digests: Record<string, string> = {}
  const conflicts: string[] = []
  const additions: StorePage[] = []
  for (const kind of settingKinds) {
    const prefix = kind.whole?.head(keys) ?? kind.prefix(keys)
    const wanted = new Map(recordsUnder(prefix, settings))
    if (kind.isAlwaysMerged === true) {
      additions.push([...wanted])
      continue
    }
    const { entries } = await store.range(prefix)
    const previous = previousDigests[kind.name] ?? digestOf([])
    const current = digestOf(entries.map(({ key, value }) => [key, value]))
    digests[kind.name] = digestOf([...wanted])
    if (digests[kind.name] === previous || digests[kind.name] === current) continue
    const revisions = new Map(entries.map(({ key, modRevision }) => [key, modRevision]))
    if (current !== previous) {
      conflicts.push(kind.name)
      additions.push([...wanted])
    } else if (kind.whole) await kind.whole.replace({ store, keys }, settings, revisions.get(prefix) ?? 0)
    else {
      const all = [...new Set([...revisions.keys(), ...wanted.keys()])]
      const writes = all.map(key => ({ key, value: wanted.get(key), atRevision: revisions.get(key) ?? 0 }))
      await writeSettings(store, writes)
    }
  }
  await writeSettings(store, (await planSettings(store, keys, additions.flat())).writes)
  await put(store, RECOVERY_KEY, encodeRecord({ clusterId, revision, digests } satisfies RecoveryRecord))
  return conflicts
}

function digestOf(entries: StorePage): string {
  const hash = createHash('sha256')
  for (const [key, value] of entries) hash.update(JSON.stringify([key, value.length])).update(value)
  return hash.digest('base64url')
}

async function put(store: CoordinationStore, key: string, value: Uint8Array): Promise<void> {
  resultOf(await store.transact({ compare: [], success: [{ type: 'put', key, value }], failure: [] }))
}
