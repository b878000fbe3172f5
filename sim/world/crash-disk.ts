/**
 * A disk that survives a process crash and guarantees only what was committed.
 *
 * Appended batches are volatile until they commit. A crash keeps all committed batches and a random prefix of the rest;
 * a batch is kept whole or not at all. The disk can be slow or hang, a committed bit can flip, and the disk can be
 * full, which fails the store permanently, as with a real store. With `storage.sync: batch`, a power cut also loses recently
 * committed batches; with `always`, it is like a crash.
 */
import { GrapevineError } from '../../core/errors.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { Random } from '../../core/ports/random.ts'
import type {
  Store,
  StoreOpenings,
  StoreOperation,
  StorePage,
  WriteTrailer,
} from '../../core/ports/storage/store.ts'
import { SequencedStore } from '../../src/storage/sequenced-store.ts'
import { MemoryStore } from '../ports/memory-store.ts'
import { DAMAGE_PREFIX, isSealed } from '../../src/storage/integrity/row-kinds.ts'
import { Volume } from './volume.ts'

/** Time until a committed batch would survive a power cut, as with `storage.sync: batch`. */
const SYNC_MS = 100

/** Returns a generator of ids, one each time a store is opened. Disks that replicate to each other must share it, to keep ids unique. */
export function openingIds(): () => string {
  let count = 0
  return () => String(++count).padStart(9, '0')
}

export class CrashDisk {
  readonly entries = new Map<string, Uint8Array>()
  readonly nextOpening: () => string
  readonly volume: Volume
  readonly #random: Random
  #store: CrashDiskStore | undefined
  /** Scale of the random write latency, in ms. The minimum is a quarter of this, and the mean is 1.25 times this. */
  writeMs = 1
  isFull = false
  /** The id (`openings.current`) of the store instance that last wrote to this disk. The next one reports it as `openings.previous`. */
  lastOpening: string | undefined

  constructor(random: Random, nextOpening = openingIds(), volume = new Volume()) {
    this.volume = volume
    this.nextOpening = nextOpening
    this.#random = random
  }

  /** Opens the disk. Only one process may use it at a time. */
  open(clock: Clock): CrashDiskStore {
    this.#store = new CrashDiskStore(clock, this)
    return this.#store
  }

  clone(): CrashDisk {
    const clone = new CrashDisk(this.#random, this.nextOpening, this.volume)
    for (const [key, value] of this.entries) clone.entries.set(key, value)
    return clone
  }

  nextWriteMs(): number {
    return this.writeMs * (0.25 - Math.log(1 - this.#random.fraction()))
  }

  apply(batch: readonly StoreOperation[]): void {
    this.lastOpening = this.#store?.openings.current
    for (const operation of batch) {
      this.#damaged.delete(operation.key)
      this.#rotten.delete(operation.key)
      if (operation.type === 'put') this.entries.set(operation.key, operation.value)
      else this.entries.delete(operation.key)
    }
  }

  readonly #damaged = new Set<string>()

  /** True if any record is corrupted. */
  get isDamaged(): boolean {
    return this.#damaged.size > 0
  }

  /** True if a start has found the bit that `flipBit` flipped. The next start would discard the record. */
  get awaitsRestore(): boolean {
    return this.isDamaged && [...this.entries.keys()].some(key => key.startsWith(DAMAGE_PREFIX))
  }

  /** Flips one bit of a random committed record, unless that record is already corrupted. Returns a function that undoes the flip. */
  flipBit(): () => void {
    const keys = [...this.entries.keys()].filter(key => (this.entries.get(key)?.length ?? 0) > 0).sort()
    const key = keys[this.#random.uint32() % Math.max(1, keys.length)]
    const before = key === undefined ? undefined : this.entries.get(key)
    if (key === undefined || before === undefined || this.#damaged.has(key)) return () => undefined
    const damaged = new Uint8Array(before)
    const bit = this.#random.uint32() % (8 * damaged.length)
    damaged[bit >> 3] = (damaged[bit >> 3] as number) ^ (1 << (bit & 7))
    this.entries.set(key, damaged)
    this.#damaged.add(key)
    return () => {
      this.#damaged.delete(key)
      if (this.entries.get(key) === damaged) this.entries.set(key, before)
    }
  }

  /** Replaces the contents of a disk that no process has open. */
  rollBack(entries: ReadonlyMap<string, Uint8Array>): void {
    this.entries.clear()
    for (const [key, value] of entries) this.entries.set(key, value)
  }

  /** The keys that `rot` has changed, and that have not been written since. */
  readonly #rotten = new Set<string>()

  get hasRot(): boolean {
    return [...this.#rotten].some(key => this.entries.has(key))
  }

  /** Flips a bit of a row that a running node may use. Returns a function that undoes this, unless the row has been written since. */
  rot(key: string, part: 'key' | 'value'): () => void {
    const value = this.entries.get(key) as Uint8Array
    const flippedKey = key.slice(0, -1) + String.fromCharCode(key.charCodeAt(key.length - 1) ^ 0x10)
    const isMoved = part === 'key' && isSealed(flippedKey) && !this.entries.has(flippedKey)
    const at = this.#random.uint32() % value.length
    const [newKey, newValue] = isMoved
      ? [flippedKey, value]
      : [key, value.with(at, (value[at] as number) ^ 1)]
    this.entries.delete(key)
    this.entries.set(newKey, newValue)
    this.#rotten.add(key).add(newKey)
    return () => {
      if (this.entries.get(newKey) !== newValue) return
      this.entries.delete(newKey)
      if (this.#rotten.delete(key)) this.entries.set(key, value)
    }
  }

  /** Simulates a process crash: a random prefix of the uncommitted batches reaches the disk. */
  crash(): void {
    const pending = this.#store?.takePending() ?? []
    const kept = Math.floor(this.#random.fraction() * (pending.length + 1))
    for (const batch of pending.slice(0, kept)) this.apply(batch)
    this.#store = undefined
  }

  /**
   * A power cut with `storage.sync: batch`: the open store loses all uncommitted batches and a random suffix of those committed in the last
   * `SYNC_MS`.
   */
  cutPower(): void {
    const undos = this.#store?.unsyncedUndos() ?? []
    const kept = Math.floor(this.#random.fraction() * undos.length)
    for (const undo of undos.slice(kept).reverse()) this.apply(undo)
    this.#store = undefined
  }

  get usedBytes(): number {
    let bytes = 0
    for (const [key, value] of this.entries) bytes += key.length + value.length
    return bytes
  }
}

export class CrashDiskStore extends SequencedStore implements Store {
  readonly openings: StoreOpenings
  readonly #clock: Clock
  readonly #disk: CrashDisk
  readonly #reader: MemoryStore
  #pending: (readonly StoreOperation[])[] = []
  /** With atomic writes, the batches for the next write. A crash loses all of them. */
  readonly #waiting: (readonly StoreOperation[])[] = []
  /** For each recently committed batch, the operations that revert it. Oldest first. */
  readonly #unsynced: { readonly atMs: number; readonly undo: readonly StoreOperation[] }[] = []
  #writing: Timer | undefined
  readonly #trailers: WriteTrailer[] = []

  constructor(clock: Clock, disk: CrashDisk) {
    super()
    // A real store that finds damaged files on opening forgets its previous opening too.
    this.openings = { previous: disk.isDamaged ? undefined : disk.lastOpening, current: disk.nextOpening() }
    this.#clock = clock
    this.#disk = disk
    this.#reader = new MemoryStore({ clock, entries: disk.entries })
  }

  sizeBytes(): number {
    return this.#disk.usedBytes
  }

  /** Without `Volume.hasAtomicWrites`, every batch gets the trailer, because a crash may keep any prefix of the batches. */
  addWriteTrailer(trailer: WriteTrailer): void {
    this.#trailers.push(trailer)
  }

  append(batch: readonly StoreOperation[]): number {
    const sequence = this.nextSequence(batch.length)
    if (!this.#disk.volume.hasAtomicWrites) {
      this.#addPending(batch)
      this.#write()
    } else if (this.#waiting.push([...batch]) === 1) {
      // As in `LevelStore`, the batches of one event loop turn form one write.
      this.#clock.defer(() => this.#write(), 'flush')
    }
    return sequence
  }

  #addPending(batch: readonly StoreOperation[]): void {
    this.#pending.push([...batch, ...this.#trailers.flatMap(trailer => trailer(this.appended, batch))])
  }

  async get(key: string): Promise<Uint8Array | undefined> {
    this.assertOpen()
    if (this.#disk.volume.blocksReads) await this.#disk.volume.resumed(this.#clock)
    return this.#reader.get(key)
  }

  getSync(key: string): Uint8Array | undefined {
    this.assertOpen()
    return this.#reader.getSync(key)
  }

  getMany(keys: readonly string[]): Promise<readonly (Uint8Array | undefined)[]> {
    return Promise.all(keys.map(async key => this.get(key)))
  }

  async page(from: string, to: string, max: number): Promise<StorePage> {
    this.assertOpen()
    if (this.#disk.volume.blocksReads) await this.#disk.volume.resumed(this.#clock)
    return this.#reader.page(from, to, max)
  }

  close(): Promise<void> {
    this.markClosed()
    return this.flush().catch(() => undefined)
  }

  takePending(): readonly (readonly StoreOperation[])[] {
    return this.#pending.splice(0)
  }

  unsyncedUndos(): readonly (readonly StoreOperation[])[] {
    this.#forgetSynced()
    return this.#unsynced.map(({ undo }) => undo)
  }

  #forgetSynced(): void {
    const syncedMs = this.#clock.now() - SYNC_MS
    while ((this.#unsynced[0]?.atMs ?? Infinity) <= syncedMs) this.#unsynced.shift()
  }

  #apply(batch: readonly StoreOperation[]): void {
    const undo = batch.map(({ key }): StoreOperation => {
      const value = this.#disk.entries.get(key)
      return value === undefined ? { type: 'del', key } : { type: 'put', key, value }
    })
    this.#unsynced.push({ atMs: this.#clock.now(), undo })
    this.#disk.apply(batch)
  }

  /** Group commit: batches appended during a write go into the next write. */
  #write(): void {
    if (this.#writing !== undefined || this.hasFailed) return
    if (this.#waiting.length > 0) this.#addPending(this.#waiting.splice(0).flat())
    if (this.#pending.length === 0) return
    const count = this.#pending.length
    const upTo = this.appended
    const complete = (): void => {
      if (this.#disk.volume.isHung) return this.#disk.volume.whenResumed(this.#clock, complete)
      this.#writing = undefined
      if (this.#disk.isFull) {
        this.markFailed(new GrapevineError('STORE_FAILED', 'no space left on the simulated disk'))
        return
      }
      this.#forgetSynced()
      for (const batch of this.#pending.splice(0, count)) this.#apply(batch)
      this.markCommitted(upTo)
      this.#write()
    }
    this.#writing = this.#clock.schedule(this.#disk.nextWriteMs(), complete)
  }
}
