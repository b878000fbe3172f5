import type {
  DamagedRange,
  KeyRange,
  Store,
  StoreOpenings,
  StoreOperation,
  StorePage,
  WriteTrailer,
} from '../../../core/ports/storage/store.ts'
import { StoreWrapper } from '../sequenced-store.ts'
import { ALL_KEYS, includes, overlaps, pagesIn, rangeOfKey, rangeOfPrefix } from '../../../core/key-ranges.ts'
import { DAMAGE_PREFIX, damageRow, isDamaged, parseDamageKey } from './row-kinds.ts'

export interface PendingDamage extends DamagedRange {
  /** The key of the row that records the damage. */
  readonly key: string
  /** The reads that wait for the repair. */
  readonly waiting: (() => void)[]
}

/** A read can fail once on a damaged block, and again because the salvage has closed the database. */
const READ_ATTEMPTS = 3

/**
 * Wraps the innermost store, and keeps a durable list of its damaged ranges. Repairs are written here, below replication, so they neither
 * reach a replica nor wait for one, and they take no sequence number.
 *
 * Invariant: while `isGuarding`, no read returns a damaged row or covers a damaged range; it waits for the repair instead.
 */
export class CheckedStore extends StoreWrapper implements Store {
  readonly openings?: StoreOpenings
  isGuarding = false
  isOpen = true
  readonly #onDamage: (damage: PendingDamage) => void
  readonly #pending = new Map<string, PendingDamage>()
  /** The sequences, in the wrapped store, of the uncommitted batches of `#patch`. */
  readonly #patches: number[] = []
  #committedPatches = 0
  #written: Set<string> | undefined

  constructor(disk: Store, onDamage: (damage: PendingDamage) => void) {
    super(disk)
    if (disk.openings !== undefined) this.openings = disk.openings
    this.#onDamage = onDamage
    this.continueFrom(disk)
    disk.onFailed(error => this.fail(error))
    disk.onCommitted(upTo => {
      for (; (this.#patches[0] ?? Infinity) <= upTo; this.#committedPatches++) this.#patches.shift()
      const sequence = upTo - this.#committedPatches
      if (sequence > this.committed && !this.hasFailed) this.markCommitted(sequence)
    })
  }

  /** The wrapped store, whose reads are not checked. */
  get disk(): Pick<Store, 'get' | 'page' | 'flush' | 'files'> {
    return this.store
  }

  get pending(): PendingDamage[] {
    return [...this.#pending.values()]
  }

  /** Loads the damage that earlier openings recorded. */
  async loadDamage(): Promise<void> {
    for await (const page of pagesIn(this.store, rangeOfPrefix(DAMAGE_PREFIX)))
      for (const [key] of page) if (!this.#pending.has(key)) this.#add(key, parseDamageKey(key))
  }

  markDamaged(range: DamagedRange): void {
    const row = damageRow(range)
    if (this.#pending.has(row.key) || !this.isOpen) return
    this.#patch([row])
    this.#add(row.key, range)
  }

  /** Marks the damaged rows. Returns true if there are none. */
  check(rows: readonly (readonly [string, Uint8Array | undefined])[]): boolean {
    const damaged = rows.filter(([key, value]) => value !== undefined && isDamaged(key, value))
    for (const [key] of damaged) this.markDamaged({ ...rangeOfKey(key), hasGaps: false })
    return damaged.length === 0
  }

  /** Call once the repair is committed. */
  clear({ key, waiting }: PendingDamage): void {
    this.#patch([{ type: 'del', key }])
    this.#pending.delete(key)
    for (const resume of waiting.splice(0)) resume()
  }

  #add(key: string, range: DamagedRange): void {
    const damage = { ...range, key, waiting: [] }
    this.#pending.set(key, damage)
    this.#onDamage(damage)
  }

  append(batch: readonly StoreOperation[]): number {
    const sequence = this.nextSequence(batch.length)
    if (this.#written !== undefined) for (const { key } of batch) this.#written.add(key)
    this.store.append(batch)
    return sequence
  }

  addWriteTrailer(trailer: WriteTrailer): void {
    // A write takes all batches appended so far.
    this.store.addWriteTrailer?.((_, group) => trailer(this.appended, group))
  }

  /**
   * Commits the operations that `plan` derives from the store's rows, except for keys that were written in the meantime. Returns those
   * that it applied. Calls must not overlap.
   */
  async repair(plan: () => Promise<readonly StoreOperation[]>): Promise<readonly StoreOperation[]> {
    const written = (this.#written = new Set())
    try {
      await this.store.flush()
      const operations = (await plan()).filter(({ key }) => !written.has(key))
      if (operations.length > 0) this.#patch(operations)
      await this.store.flush()
      return operations
    } finally {
      this.#written = undefined
    }
  }

  #patch(operations: readonly StoreOperation[]): void {
    this.#patches.push(this.store.append(operations))
  }

  override get(key: string): Promise<Uint8Array | undefined> {
    return this.isGuarding ? this.getMany([key]).then(([value]) => value) : this.store.get(key)
  }

  override getMany(keys: readonly string[]): Promise<readonly (Uint8Array | undefined)[]> {
    if (!this.isGuarding) return this.store.getMany(keys)
    return this.#read(
      () => this.store.getMany(keys),
      values => this.check(keys.map((key, index) => [key, values[index]])),
      damage => keys.some(key => includes(damage, key)),
    )
  }

  override page(from: string, to: string, max: number): Promise<StorePage> {
    if (!this.isGuarding) return this.store.page(from, to, max)
    return this.#read(
      () => this.store.page(from, to, max),
      page => this.check(page),
      damage => overlaps(damage, { from, to }),
    )
  }

  async #read<T>(
    read: () => Promise<T>,
    check: (result: T) => boolean,
    isAffected: (damage: KeyRange) => boolean,
  ): Promise<T> {
    for (let failures = 0; ;) {
      if (this.#pending.size > 0) await this.whenRepaired(isAffected)
      try {
        const result = await read()
        if (check(result) && !this.pending.some(isAffected)) return result
      } catch (error) {
        if (++failures === READ_ATTEMPTS || !this.isOpen) throw error
        await this.store.files?.verify(ALL_KEYS)
      }
      if (!this.isOpen) throw new Error('the store is closed')
    }
  }

  async whenRepaired(isAffected: (damage: KeyRange) => boolean): Promise<void> {
    for (;;) {
      const damage = this.pending.find(isAffected)
      if (damage === undefined) return
      if (!this.isOpen) throw new Error('the store is closed')
      await new Promise<void>(resolve => damage.waiting.push(resolve))
    }
  }

  fail(error: Error): void {
    this.#end()
    this.markFailed(error)
  }

  close(): Promise<void> {
    this.#end()
    this.markClosed()
    return this.store.close()
  }

  #end(): void {
    this.isOpen = false
    for (const { waiting } of this.#pending.values()) for (const resume of waiting.splice(0)) resume()
  }
}
