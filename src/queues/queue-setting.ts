/** The stored form of queue and connector declarations, and the order of their versions. */
import type { FileHistory } from '../../core/file-history.ts'
import { isNumber, isObject, isString, listOf, objectOf, oneOf, where } from '../../core/json-value.ts'
import { encodeRecord, parseRecord } from '../../coordination/records/json-record.ts'
import type { FollowedKind } from '../../coordination/settings/setting-kind.ts'
import type { QueueDeclaration } from '../../core/ports/queues.ts'
import { fromStoredConnector } from '../../core/queues/connector-queue.ts'
import { declarationFormat } from '../../core/queues/declaration-format.ts'
import { areRivalResizes } from '../../core/queues/queue-partitions.ts'

interface Tombstone {
  readonly name: string
  /** Ids of the deleted queues that had this name, newest last. */
  readonly former: readonly string[]
  /** A new bridge with this name resumes the remote session of the deleted one. */
  readonly formerRemoteFilters?: readonly string[] | undefined
  /** Keeps a node with an older configuration file from creating the queue again. */
  readonly fileHistory?: FileHistory | undefined
  readonly id?: undefined
}

export type QueueRecord = QueueDeclaration | Tombstone

/** Record name of the cluster-wide counter of queue resizes. It is not a valid queue name. */
export const RESIZE_COUNTER = '#growth'

const isPositive = where(isNumber, number => number > 0)
/** Checks the stored keys, which `declarationFormat` maps to fields. */
const isDeclaration = objectOf({
  name: isString,
  id: isString,
  filters: listOf(isString),
  maxBytes: isPositive,
  inflightMax: isPositive,
  answerMs: isPositive,
  attemptsMax: isPositive,
})
const isTombstone = objectOf({ name: isString, id: oneOf(undefined), former: listOf(isString) })

export const queueSetting: FollowedKind<QueueRecord> = {
  name: 'queues',
  prefix: ({ root }) => `${root}queues/`,
  isVersioned: true,

  encode(record) {
    if (record.id === undefined) return encodeRecord(record)
    const { partitions = 1, resizeNumber = 0, name } = record
    const stored = declarationFormat.toJson(record)
    // A node without partition support ignores the wrapper, instead of misreading the declaration.
    return encodeRecord(partitions > 1 || resizeNumber > 0 ? { name, partitioned: stored } : stored)
  },

  decode(bytes, name) {
    const outer = parseRecord(bytes)
    const record = isObject(outer?.['partitioned']) ? outer['partitioned'] : outer
    if (record?.['name'] !== name) return undefined
    if (!isDeclaration(record)) return isTombstone(record) ? record : undefined
    const declaration = declarationFormat.fromJson(record)
    const { connector } = declaration
    return typeof connector?.type === 'string'
      ? { ...declaration, connector: fromStoredConnector(connector) }
      : declaration
  },

  /** Versions of one queue are ordered by `resizeNumber`, then `revision`, so two nodes never undo each other's repairs. */
  supersedes(cached, stored) {
    if (cached.id === undefined) return false
    if (stored === undefined) return true
    if (stored.id !== cached.id)
      return cached.former?.includes(stored.id ?? stored.former.at(-1) ?? '') === true
    if (cached.resizeNumber !== stored.resizeNumber)
      return (cached.resizeNumber ?? 0) > (stored.resizeNumber ?? 0)
    // The stored resize stays whatever its revision, because its partitions are already in use under the shared names.
    return !areRivalResizes(cached, stored) && (cached.revision ?? 0) > (stored.revision ?? 0)
  },

  /** A queue conflicts if the store has deleted it, or uses its name for another. The tombstone of another queue is overwritten. */
  merge(imported, stored, name) {
    if (stored === undefined) return { write: imported }
    if (name === RESIZE_COUNTER) return counterOf(imported) > counterOf(stored) ? { write: imported } : {}
    const id = queueSetting.decode(imported, name)?.id
    const theirs = queueSetting.decode(stored, name)
    if (id === undefined || id === theirs?.id) return {}
    const isTaken = theirs !== undefined && (theirs.id !== undefined || theirs.former.includes(id))
    return isTaken ? { conflict: name } : { write: imported }
  },
}

export function counterOf(value: Uint8Array | undefined): number {
  return Number(new TextDecoder().decode(value)) || 0
}
