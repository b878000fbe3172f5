import { isNodeId, type NodeId } from '../../src/core/ids.ts'
import type { NamedCopy } from '../../src/core/ports/copy-ledger.ts'
import type { CoordinationEntry } from '../../src/core/ports/coordination-store.ts'
import type { DiskTitle } from '../../src/core/ports/epoch-memory.ts'
import { parseRecord } from './member-record.ts'

/** On whose disk the life of a node goes on, and who could take it over (PROTOCOL 16). On no lease. */
export interface CopiesRecord {
  /** New with every write. */
  readonly nonce: string
  /** Of the store in which it was written; in a later one the copies it names do not count. */
  readonly epoch: number
  /** Rises when the node's life goes on from a copy, or anew after that. */
  readonly generation: number
  /** Data directories it has had in this generation, the last one last. What others have of it is void, but in the first generation. */
  readonly disks: readonly string[]
  /** The node that has this disk, when that is another one, which stands in. */
  readonly standIn?: NodeId | undefined
  /** Each has all that was acknowledged. */
  readonly copies: readonly NamedCopy[]
  /** While its incarnation key is at this revision, the node asks a copy to go on, and is not waited for. */
  readonly leftAt?: number
}

export function encodeCopies(record: CopiesRecord): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(record))
}

/** Undefined when the value is no such record. */
export function decodeCopies({ value }: Pick<CoordinationEntry, 'value'>): CopiesRecord | undefined {
  const { nonce, epoch, generation, disks, standIn, copies, leftAt } = parseRecord(value) ?? {}
  if (typeof nonce !== 'string' || !Array.isArray(disks) || !disks.every(disk => typeof disk === 'string'))
    return undefined
  if (!Number.isSafeInteger(epoch) || !Number.isSafeInteger(generation)) return undefined
  if (!Array.isArray(copies) || !copies.every(isNamedCopy)) return undefined
  return {
    ...{ nonce, epoch: epoch as number, generation: generation as number, disks, copies },
    ...(typeof standIn === 'string' ? { standIn } : {}),
    ...(typeof leftAt === 'number' ? { leftAt } : {}),
  }
}

/** Whether the record is of a time before the one that `title` is of: then the store was restored since. */
export function isBefore(
  { epoch, generation }: CopiesRecord,
  title: DiskTitle | undefined,
): title is DiskTitle {
  if (title === undefined) return false
  return epoch < title.epoch || (epoch === title.epoch && generation < title.generation)
}

/** Names remembered of one node: who goes back to a directory finds what was there. */
const DISKS_MAX = 16

export function withDisk(disks: readonly string[], disk: string): readonly string[] {
  return [...disks.filter(other => other !== disk), disk].slice(-DISKS_MAX)
}

function isNamedCopy(value: unknown): value is NamedCopy {
  if (typeof value !== 'object' || value === null) return false
  const { nodeId, name } = value as Readonly<Record<string, unknown>>
  return typeof nodeId === 'string' && isNodeId(nodeId) && typeof name === 'string'
}
