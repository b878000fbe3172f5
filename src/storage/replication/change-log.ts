/**
 * A persistent log of the keys that a node's latest writes changed. After a restart it tells which rows of a replica can differ from the
 * store, so that the resync need not compare all rows (PROTOCOL 16.11).
 *
 * Each entry is written atomically with the changes that it lists. Invariant: the entries account for every change to a replicated key
 * since the oldest of them. Whenever that is in doubt, the log starts again.
 */
import { createHash } from 'node:crypto'
import type { Store, StoreOpenings, StoreOperation } from '../../../core/ports/storage/store.ts'
import { pagesOf } from '../pages.ts'
import { allocate, bodyEnd, hasValidChecksum, seal } from '../record-seal.ts'

export interface ChangeLogOptions {
  /** Changes when a reboot may have lost committed writes; see `ReplicaOptions.machineRun`. */
  readonly machineRun: string
  /** See `ReplicaOptions.bootId`. */
  readonly bootId?: string | undefined
  readonly entriesMax: number
}

/** The keys that changed between an earlier state of the store and its current state. */
export interface Changes {
  readonly keys: readonly string[]
  /** Sequence of the last logged batch from the run (opening of the store) that produced the earlier state. */
  readonly lastSequence: number
}

interface Entry {
  readonly index: number
  readonly run: string
  /** Sequence of the last batch in the logged write. */
  readonly sequence: number
  /** The changed keys, as a JSON array. */
  readonly keys: string
}

/** Sorts between the often written prefixes `seen/` and `session/`, so that log entries seldom widen the key range of compactions. */
const PREFIX = 'sequence/'
/** Limit on the total length of all entries' keys, in characters. */
const LENGTH_MAX = 4 * 1024 * 1024
/** Offset of an entry's body, which begins with its index (8 bytes). The sequence (8), the run and the keys follow. */
const INDEX_AT = 2
const SEQUENCE_AT = 10
const RUN_AT = 18
const RUN_LENGTH = 16
const KEYS_AT = RUN_AT + RUN_LENGTH

export class ChangeLog {
  /** Identifies this opening of the store, within which sequences are unique. */
  readonly run: string
  /** The newest intact entry that `load` found, even if the log then started again. */
  readonly lastLoaded: Pick<Entry, 'run' | 'sequence'> | undefined
  readonly #entriesMax: number
  /** By index, oldest first; the indexes are consecutive. Not an array, because `shift` copies it during V8's incremental marking. */
  readonly #entries = new Map<number, Entry>()
  #length = 0
  #nextIndex = 1
  /** Rows to delete with the next entry. */
  #obsolete: string[] = []
  /** Keys changed since the last entry; undefined if there are too many to log. */
  #changed: string[] | undefined = []
  #changedLength = 0

  private constructor(run: string, entriesMax: number, lastLoaded: Entry | undefined) {
    this.run = run
    this.#entriesMax = entriesMax
    this.lastLoaded = lastLoaded
  }

  /**
   * Loads the log. It starts empty unless all entries are intact and the last is from the store's previous opening and this `machineRun`.
   */
  static async load(
    store: Pick<Store, 'page'>,
    { previous = '', current }: StoreOpenings,
    { machineRun, bootId = machineRun, entriesMax }: ChangeLogOptions,
  ): Promise<ChangeLog> {
    const rows: string[] = []
    const entries: Entry[] = []
    for await (const page of pagesOf(store, PREFIX))
      for (const [key, value] of page) {
        rows.push(key)
        const entry = hasValidChecksum(key, value) ? decode(value) : undefined
        if (entry !== undefined && key === keyOf(entry, entriesMax)) entries.push(entry)
      }
    entries.sort((a, b) => a.index - b.index)
    const last = entries.at(-1)
    const isComplete =
      last !== undefined &&
      [machineRun, bootId].some(run => last.run === runOf(previous, run)) &&
      entries.length === rows.length &&
      last.index === (entries[0] as Entry).index + entries.length - 1
    const log = new ChangeLog(runOf(current, machineRun), entriesMax, last)
    if (isComplete) for (const entry of entries) log.#add(entry)
    else log.#obsolete = rows
    return log
  }

  /** Call for each replicated key before its change is appended. */
  note(key: string): void {
    this.#changedLength += key.length
    if (this.#changedLength > LENGTH_MAX) this.#changed = undefined
    this.#changed?.push(key)
  }

  /** True if a key was noted since the last entry. */
  get hasChanges(): boolean {
    return this.#changedLength > 0
  }

  /**
   * Adds an entry for the keys noted up to batch `sequence`, and returns the operations that write it and delete old entries. If too many
   * keys were noted, the log starts again with an entry that lists none.
   */
  nextEntry(sequence: number): StoreOperation[] {
    if (this.#changed === undefined) while (this.#entries.size > 0) this.#dropOldest()
    const keys = JSON.stringify(this.#changed ?? [])
    const entry = { index: this.#nextIndex, run: this.run, sequence, keys }
    this.#changed = []
    this.#changedLength = 0
    this.#add(entry)
    while (this.#entries.size > this.#entriesMax || (this.#length > LENGTH_MAX && this.#entries.size > 1))
      this.#dropOldest()
    const entryKey = keyOf(entry, this.#entriesMax)
    const operations = [encode(entryKey, entry)]
    for (const key of this.#obsolete) if (key !== entryKey) operations.push({ type: 'del', key })
    this.#obsolete = []
    return operations
  }

  /** Returns at least the replicated keys changed since batch `sequence` of an earlier `run`, or undefined if the log cannot list them. */
  since(run: string, sequence: number): Changes | undefined {
    const entries = [...this.#entries.values()]
    const from = entries.findLastIndex(entry => entry.run === run && entry.sequence <= sequence)
    const last = entries.findLast(entry => entry.run === run)
    if (from < 0 || last === undefined || run === this.run || this.#changed === undefined) return undefined
    const logged = entries.slice(from + 1).flatMap(({ keys }) => JSON.parse(keys) as string[])
    return { keys: logged.concat(this.#changed), lastSequence: last.sequence }
  }

  #add(entry: Entry): void {
    this.#entries.set(entry.index, entry)
    this.#length += entry.keys.length
    this.#nextIndex = entry.index + 1
  }

  #dropOldest(): void {
    const oldest = this.#entries.get(this.#nextIndex - this.#entries.size) as Entry
    this.#entries.delete(oldest.index)
    this.#length -= oldest.keys.length
    this.#obsolete.push(keyOf(oldest, this.#entriesMax))
  }
}

/**
 * Returns the rows of a log for a replica that is about to be promoted: the last groups of its owner's `run`, and an entry for the store's
 * current opening. With them, the promoted replica can list the rows in which the owner's other replica may differ.
 */
export function inheritedChangeLog(
  run: string,
  groups: readonly { readonly number: number; readonly keys: readonly string[] }[],
  { current }: StoreOpenings,
  machineRun: string,
): StoreOperation[] {
  const entries = [
    ...groups.map(({ number, keys }) => ({ run, sequence: number, keys: JSON.stringify(keys) })),
    { run: runOf(current, machineRun), sequence: 0, keys: '[]' },
  ]
  return entries.map((entry, index) => encode(PREFIX + String(index), { ...entry, index }))
}

function runOf(opening: string, machineRun: string): string {
  return createHash('sha256').update(`${opening} ${machineRun}`).digest('hex').slice(0, RUN_LENGTH)
}

/** Returns an entry's key. Keys form a ring, so that the keys of removed entries are reused and their tombstones do not pile up. */
function keyOf({ index }: Entry, entriesMax: number): string {
  return PREFIX + String(index % entriesMax)
}

function encode(key: string, { index, run, sequence, keys }: Entry): StoreOperation {
  const bytes = allocate('changed keys', KEYS_AT - INDEX_AT + Buffer.byteLength(keys))
  bytes.writeDoubleBE(index, INDEX_AT)
  bytes.writeDoubleBE(sequence, SEQUENCE_AT)
  bytes.write(run, RUN_AT)
  bytes.write(keys, KEYS_AT)
  return { type: 'put', key, value: seal(key, bytes) }
}

function decode(value: Uint8Array): Entry {
  const bytes = Buffer.from(value.buffer, value.byteOffset, value.byteLength)
  return {
    index: bytes.readDoubleBE(INDEX_AT),
    run: bytes.toString('utf8', RUN_AT, KEYS_AT),
    sequence: bytes.readDoubleBE(SEQUENCE_AT),
    keys: bytes.toString('utf8', KEYS_AT, bodyEnd(bytes)),
  }
}
