/** LevelDB's manifest is a log (level-log.ts) of edits, which add and remove table files. Each edit is a list of tagged fields. */
import { LevelReader, parses, varints } from './level-bytes.ts'

export interface TableFile {
  readonly number: number
  /** LevelDB ignores any bytes of the file beyond this size. */
  readonly size: number
  /** Internal keys; see `TableEntry`. */
  readonly smallest: Buffer
  readonly largest: Buffer
}

interface ListedTable extends TableFile {
  /** The index of the edit that added the table, and the offset of the size in that edit. */
  readonly edit: number
  readonly sizeAt: number
}

const fields = {
  comparator: 1,
  logNumber: 2,
  nextFile: 3,
  lastSequence: 4,
  compactPointer: 5,
  deletedFile: 6,
  newFile: 7,
  previousLog: 9,
} as const

export class Manifest {
  /** LevelDB replays the logs from this number on. */
  logNumber = 0
  /** The lowest number that the database may give to a new file. */
  nextFile = 0
  /** No table has an entry with a higher sequence. */
  lastSequence = Infinity
  readonly #edits: Buffer[]
  readonly #tables = new Map<number, ListedTable>()

  constructor(writes: readonly (readonly Uint8Array[])[]) {
    this.#edits = writes.map(fragments => Buffer.concat(fragments))
    // LevelDB itself reports a malformed edit.
    for (const [index, edit] of this.#edits.entries()) parses(() => this.#apply(new LevelReader(edit), index))
  }

  get tables(): readonly TableFile[] {
    return [...this.#tables.values()]
  }

  /** Returns the edits with new sizes for some tables, by table number. */
  editsWith(sizes: ReadonlyMap<number, number>): Buffer[] {
    const edits = [...this.#edits]
    // Backwards, because a longer size moves the fields after it.
    for (const { number, size, edit, sizeAt } of [...this.#tables.values()].reverse()) {
      const newSize = sizes.get(number)
      if (newSize === undefined) continue
      const bytes = edits[edit] as Buffer
      const rest = bytes.subarray(sizeAt + varints(size).length)
      edits[edit] = Buffer.concat([bytes.subarray(0, sizeAt), varints(newSize), rest])
    }
    return edits
  }

  #apply(reader: LevelReader, edit: number): void {
    while (!reader.isAtEnd) {
      const tag = reader.varint()
      // Every field begins with a number: a length, a value or a level.
      const first = reader.varint()
      if (tag === fields.comparator) reader.bytes(first)
      else if (tag === fields.logNumber) this.logNumber = first
      else if (tag === fields.nextFile) this.nextFile = first
      else if (tag === fields.lastSequence) this.lastSequence = first
      else if (tag === fields.compactPointer) reader.bytes()
      else if (tag === fields.deletedFile) this.#tables.delete(reader.varint())
      else if (tag === fields.newFile) {
        const number = reader.varint()
        const sizeAt = reader.at
        const size = reader.varint()
        this.#tables.set(number, {
          number,
          edit,
          sizeAt,
          size,
          smallest: reader.bytes(),
          largest: reader.bytes(),
        })
      } else if (tag !== fields.previousLog) throw new RangeError('unknown field')
    }
  }
}
