import type { Placement } from './bloom-column.ts'
import { BloomTable } from './bloom-table.ts'

/** All tables that a lookup reads: a private one for each size of Bloom filter in use, and the shared ones (see `SharedTables`). */
export class BloomTables<Owner> {
  readonly #tables: BloomTable<Owner>[] = []

  /** The size of the tables that this member has allocated. */
  get bytes(): number {
    return this.#tables.reduce((sum, { kind, bytes }) => sum + (kind === 'borrowed' ? 0 : bytes), 0)
  }

  add(table: BloomTable<Owner>): void {
    this.#tables.push(table)
  }

  delete(table: BloomTable<Owner>): void {
    this.#tables.splice(this.#tables.indexOf(table), 1)
  }

  /** Reserves a column of the private table for Bloom filters with 2^bits positions. */
  reserve(bits: number, owner: Owner): Placement {
    const existing = this.#tables.find(other => other.kind === 'private' && other.bits === bits)
    const table = existing ?? new BloomTable<Owner>(bits)
    if (existing === undefined) this.add(table)
    const column = table.allocate(owner)
    const release = (): void => {
      table.release(column)
      if (table.isEmpty) this.delete(table)
    }
    return { table, column, release }
  }

  /** Appends the owners whose Bloom filters have the hash. */
  match(low: number, high: number, into: Owner[]): void {
    for (const table of this.#tables) table.match(low, high, into)
  }
}
