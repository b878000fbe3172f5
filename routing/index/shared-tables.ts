/**
 * The tables of Bloom filters in shared memory: those that this member writes and lends to its siblings, and those that it borrows.
 *
 * A shared table is never resized, so further Bloom filters go into further tables. Invariant: a lent column is not reused while a
 * sibling may read it, so a lookup needs no lock.
 */
import type { NodeId } from '../../core/ids.ts'
import type {
  BorrowedFilters,
  FilterLocation,
  LentColumn,
  LentCopy,
  SharedFilters,
} from '../../core/ports/shared-filters.ts'
import type { SharedMemory, SharedRegion } from '../../core/ports/shared-memory.ts'
import { BloomColumn, type Placement } from './bloom-column.ts'
import { BloomTable } from './bloom-table.ts'
import type { HashedRemoteIndex } from './remote-index.ts'
import type { RemoteNode } from './remote-node.ts'

/** A new table doubles the columns for its size of Bloom filter, within these limits. A row of the widest fills half a cache line. */
const COLUMNS_MIN = 4
const COLUMNS_MAX = 32

interface SharedTable {
  readonly region: SharedRegion
  readonly table: BloomTable<RemoteNode>
  readonly columnCount: number
  /** The columns that this member reads or writes. */
  readonly used: Set<number>
  /** In a lent table, the latest occupant of each column. */
  readonly occupants: LentColumn[]
}

/** Returns the number of columns in each of the tables that hold this many Bloom filters of one size. */
export function sharedTableWidths(filterCount: number): number[] {
  const widths: number[] = []
  for (let total = 0; total < filterCount; total += widths.at(-1) as number) widths.push(nextWidth(total))
  return widths
}

function nextWidth(columnCount: number): number {
  return Math.min(COLUMNS_MAX, Math.max(COLUMNS_MIN, columnCount))
}

export class SharedTables implements SharedFilters {
  readonly #index: HashedRemoteIndex
  readonly #memory: SharedMemory
  /** By region id. */
  readonly #tables = new Map<number, SharedTable>()

  constructor(index: HashedRemoteIndex, memory: SharedMemory) {
    this.#index = index
    this.#memory = memory
  }

  lend(nodeId: NodeId, lent: LentColumn): FilterLocation | undefined {
    const node = this.#index.node(nodeId)
    const reserved = this.#reserve(node.bloom.complete().table.bits, node, lent)
    if (reserved !== undefined) node.bloom.moveTo(reserved.placement)
    return reserved?.location
  }

  lendCopy(bits: number, segment: (index: number) => Uint32Array, lent: LentColumn): LentCopy | undefined {
    const reserved = this.#reserve(bits, undefined, lent)
    if (reserved === undefined) return undefined
    const bloom = new BloomColumn(() => undefined)
    bloom.begin(reserved.placement)
    for (const index of bloom.checksums.keys()) bloom.writeSegment(index, segment(index))
    return {
      location: reserved.location,
      addExact: (low, high) => bloom.addExact(low, high),
      removeExact: (low, high, fallen) => bloom.removeExact(low, high, fallen),
      release: () => bloom.release(),
    }
  }

  borrow(nodeId: NodeId, location: FilterLocation, onReleased: () => void): boolean {
    const { regionId, bits, columnCount, column } = location
    const shared =
      this.#tables.get(regionId) ??
      this.#add(this.#memory.open(regionId, bytesOf(bits, columnCount)), 'borrowed', bits, columnCount)
    if (shared === undefined || shared.used.has(column)) return false
    const node = this.#index.node(nodeId)
    node.bloom.borrow(this.#place(shared, column, node, onReleased))
    return true
  }

  unshare(nodeId: NodeId): void {
    this.#index.nodes.get(nodeId)?.unshare()
  }

  consult(borrowed: BorrowedFilters): void {
    this.#index.borrowed = borrowed
  }

  hashesOf(topic: string): readonly number[] {
    return this.#index.hashesOf(topic)
  }

  #reserve(bits: number, owner: RemoteNode | undefined, lent: LentColumn) {
    const tables = [...this.#tables.values()].filter(
      ({ table }) => table.kind === 'lent' && table.bits === bits,
    )
    const shared = tables.find(each => freeColumnOf(each) !== undefined) ?? this.#create(bits, tables)
    const column = shared && freeColumnOf(shared)
    if (shared === undefined || column === undefined) return undefined
    shared.occupants[column] = lent
    return {
      placement: this.#place(shared, column, owner, () => lent.onReleased()),
      location: { regionId: shared.region.id, bits, columnCount: shared.columnCount, column },
    }
  }

  #create(bits: number, existing: readonly SharedTable[]): SharedTable | undefined {
    const columnCount = nextWidth(existing.reduce((sum, each) => sum + each.columnCount, 0))
    return this.#add(this.#memory.create(bytesOf(bits, columnCount)), 'lent', bits, columnCount)
  }

  #add(
    region: SharedRegion | undefined,
    kind: 'lent' | 'borrowed',
    bits: number,
    columnCount: number,
  ): SharedTable | undefined {
    if (region === undefined) return undefined
    const table = new BloomTable<RemoteNode>(bits, { kind, rows: new Int32Array(region.buffer) })
    const shared = { region, table, columnCount, used: new Set<number>(), occupants: [] }
    this.#tables.set(region.id, shared)
    this.#index.tables.add(table)
    return shared
  }

  #place(
    shared: SharedTable,
    column: number,
    owner: RemoteNode | undefined,
    onReleased: () => void,
  ): Placement {
    const { region, table, used } = shared
    used.add(column)
    table.assign(column, owner)
    const release = (): void => {
      used.delete(column)
      table.release(column)
      onReleased()
      if (used.size > 0) return
      this.#index.tables.delete(table)
      this.#tables.delete(region.id)
      table.close()
      region.close()
    }
    return { table, column, release }
  }
}

function bytesOf(bits: number, columnCount: number): number {
  return columnCount * 2 ** (bits - 3)
}

function freeColumnOf({ columnCount, used, occupants }: SharedTable): number | undefined {
  for (let column = 0; column < columnCount; column++)
    if (!used.has(column) && occupants[column]?.isBorrowed() !== true) return column
  return undefined
}
