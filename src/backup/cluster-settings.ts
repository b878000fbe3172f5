/** The coordination records that a backup or a migration copies: the directory, bans, queues, connectors, rules and the subscription mode. */
import {
  decodeDirectory,
  decodeHead,
  rewriteDirectory,
} from '../../coordination/directory/stored-directory.ts'
import type { CoordinationKeys } from '../../coordination/records/keys.ts'
import { parseRecord } from '../../coordination/records/json-record.ts'
import { decodeMode, encodeMode } from '../../coordination/records/mode-record.ts'
import { isAtRevision, resultOf } from '../../coordination/store/store-calls.ts'
import { fromStoredConnector } from '../../core/queues/connector-queue.ts'
import { GrapevineError } from '../../core/errors.ts'
import type { CoordinationEntry, CoordinationStore } from '../../core/ports/coordination-store.ts'
import type { ConnectorDefinition } from '../../core/ports/queues.ts'
import type { StorePage } from '../../core/ports/storage/store.ts'
import type { SubscriptionMode } from '../../core/ports/subscription-mode.ts'
import { batches } from '../../core/collections/batches.ts'

/** The effect of merging imported settings into a coordination store. */
export interface SettingsPlan {
  readonly writes: readonly {
    readonly key: string
    /** Undefined deletes the key. */
    readonly value: Uint8Array | undefined
    readonly atRevision: number
  }[]
  /** Imported queues that the target store has deleted, or whose name it uses for a different queue. */
  readonly conflictingQueues: readonly string[]
  readonly queues: number
  readonly bans: number
  /** True if the target store has an unrelated directory, which it keeps. */
  readonly hasConflictingDirectory: boolean
  /** The imported subscription mode, if the target store already has a different one. */
  readonly conflictingMode: SubscriptionMode | undefined
}

/** Key suffix of the cluster-wide queue resize counter, which is stored under the prefix of the queues. */
const GROWTH = '#growth'
const WRITES_PER_TRANSACTION = 50
/** etcd refuses requests above 1.5 MiB by default, and each key is sent twice. */
const BYTES_PER_TRANSACTION = 512 * 1024

/** The key prefixes of the settings that are copied as they are. The directory and the subscription mode have their own protocols. */
export function settingPrefixes({ bans, queues, rules }: CoordinationKeys): Record<string, string> {
  return { bans, queues, rules }
}

export async function readSettings(store: CoordinationStore, keys: CoordinationKeys): Promise<StorePage> {
  const { entries: directory } = await store.range(keys.directory)
  return [...(await readEntries(store, keys)), ...directory].map(({ key, value }) => [key, value] as const)
}

async function readEntries(store: CoordinationStore, keys: CoordinationKeys): Promise<CoordinationEntry[]> {
  const ranges = await Promise.all(Object.values(settingPrefixes(keys)).map(prefix => store.range(prefix)))
  const { entry: mode } = await store.get(keys.mode)
  return ranges.flatMap(({ entries }) => entries).concat(mode ?? [])
}

/** Returns the names of the declared queues, each with its connector if it is a connector's backlog. */
export async function readQueues(
  store: CoordinationStore,
  keys: CoordinationKeys,
): Promise<Map<string, ConnectorDefinition | undefined>> {
  const { entries } = await store.range(keys.queues)
  return new Map(
    entries.flatMap(({ key, value }) => {
      const { id, connector } = queueOf(value)
      return id === undefined ? [] : [[key.slice(keys.queues.length), connector] as const]
    }),
  )
}

/** Plans to add the settings that the store lacks. If one exists on both sides, the store's wins. */
export async function planSettings(
  store: CoordinationStore,
  keys: CoordinationKeys,
  settings: StorePage,
): Promise<SettingsPlan> {
  const stored = new Map((await readEntries(store, keys)).map(entry => [entry.key, entry]))
  const writes: SettingsPlan['writes'][number][] = []
  const conflictingQueues: string[] = []
  let [queues, bans] = [0, 0]
  for (const [key, value] of settings) {
    const theirs = stored.get(key)
    let isWritten = theirs === undefined
    if (key === keys.rules && isWritten) writes.push({ key, value, atRevision: 0 })
    if (key.startsWith(keys.bans)) bans++
    else if (!key.startsWith(keys.queues)) continue
    else if (key === keys.queues + GROWTH) isWritten ||= counterOf(value) > counterOf(theirs?.value)
    else {
      const { id } = queueOf(value)
      const { id: theirId, former } = queueOf(theirs?.value)
      const isConflict = id !== undefined && id !== theirId && (theirId !== undefined || former.includes(id))
      if (isConflict) conflictingQueues.push(key.slice(keys.queues.length))
      else if (id !== undefined) queues++
      // An imported declaration overwrites the tombstone of a different queue with the same name.
      isWritten ||= id !== undefined && theirId === undefined && !isConflict
    }
    if (isWritten) writes.push({ key, value, atRevision: theirs?.modRevision ?? 0 })
  }
  const imported = settledMode(settings.find(([key]) => key === keys.mode)?.[1])
  const present = settledMode(stored.get(keys.mode)?.value)
  if (imported !== undefined && !stored.has(keys.mode))
    writes.push({ key: keys.mode, value: encodeMode(imported), atRevision: 0 })
  const conflictingMode =
    present !== undefined && present.mode !== imported?.mode ? imported?.mode : undefined
  const importedHead = decodeHead(settings.find(([key]) => key === keys.directoryHead)?.[1])
  const storedHead = decodeHead((await store.get(keys.directoryHead)).entry?.value)
  const hasConflictingDirectory =
    importedHead !== undefined && storedHead !== undefined && importedHead.id !== storedHead.id
  return { writes, conflictingQueues, queues, bans, conflictingMode, hasConflictingDirectory }
}

/** Writes the directory in `settings` only into a store that has none, because a merge would revive deleted users. */
export async function importDirectory(
  store: CoordinationStore,
  keys: CoordinationKeys,
  settings: StorePage,
): Promise<void> {
  const contents = decodeDirectory(keys, settings)
  if (contents.head !== undefined && (await store.get(keys.directoryHead)).entry === undefined)
    await rewriteDirectory({ store, keys }, contents, 0)
}

/** Decodes a mode record. A switch in progress counts as complete: the incarnations that it waits for do not exist after an import. */
function settledMode(value: Uint8Array | undefined): ReturnType<typeof decodeMode> {
  const record = value && decodeMode(value)
  return (
    record && {
      mode: record.current?.to ?? record.mode,
      epoch: record.epoch + 1,
      current: undefined,
      last: record.last,
    }
  )
}

/** Applies the plan's writes. Rejects with COORDINATION_UNAVAILABLE, also if a key has changed since the plan was made. */
export async function writeSettings(
  store: CoordinationStore,
  { writes }: Pick<SettingsPlan, 'writes'>,
): Promise<void> {
  const bytesOf = ({ key, value }: (typeof writes)[number]): number =>
    Buffer.byteLength(key) + (value?.length ?? 0)
  for (const batch of batches(writes, WRITES_PER_TRANSACTION, BYTES_PER_TRANSACTION, bytesOf)) {
    const outcome = await store.transact({
      compare: batch.map(({ key, atRevision }) => isAtRevision(key, atRevision)),
      success: batch.map(({ key, value }) => (value ? { type: 'put', key, value } : { type: 'delete', key })),
      failure: [],
    })
    if (!resultOf(outcome).succeeded)
      throw new GrapevineError('COORDINATION_UNAVAILABLE', 'a cluster setting was changed concurrently')
  }
}

/** Decodes a queue record. A tombstone has no id; `former` lists the ids of the most recently deleted queues with the same name. */
function queueOf(value: Uint8Array | undefined): {
  id: unknown
  former: readonly unknown[]
  connector: ConnectorDefinition | undefined
} {
  const record = (value && parseRecord(value)) ?? {}
  const { id, former, connector } = (record['partitioned'] ?? record) as Record<string, unknown>
  return {
    id,
    former: Array.isArray(former) ? former : [],
    connector: connector === undefined ? undefined : fromStoredConnector(connector as ConnectorDefinition),
  }
}

function counterOf(value: Uint8Array | undefined): number {
  return Number(new TextDecoder().decode(value))
}
