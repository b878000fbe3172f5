/**
 * Durable queue declarations, kept in the coordination store and cached on every node.
 *
 * A deleted queue leaves a tombstone. Invariant: a declaration missing from the store is rewritten by any node that
 * knows it, so that a queue survives an emptied or restored store. docs/LIMITS.md describes when it does not.
 */
import type {
  CoordinationCompare,
  CoordinationEntry,
  CoordinationOperation,
  CoordinationStore,
  CoordinationWatch,
} from '../../core/ports/coordination-store.ts'
import { fromStoredConnector, toStoredConnector } from '../../core/queues/connector-queue.ts'
import { limits } from '../../core/limits.ts'
import type { QueueCounters, QueueDeclaration, QueueOptions } from '../../core/ports/queues.ts'
import type { Random } from '../../core/ports/random.ts'
import { partsOf, sumCounters } from '../../core/queues/queue-partitions.ts'
import type { CoordinationKeys } from '../../coordination/records/keys.ts'
import { isAtRevision, newNonce, resultOf } from '../../coordination/store/store-calls.ts'
import { encodeRecord, isFields, parseRecord, type Fields } from '../../coordination/records/json-record.ts'

interface QueueRecordsContext {
  readonly store: CoordinationStore
  readonly keys: Pick<CoordinationKeys, 'queues'>
  readonly random: Random
  readonly onChanged: () => void
}

interface Tombstone {
  readonly name: string
  /** Ids of the deleted queues that had this name, newest last. */
  readonly former: readonly string[]
  readonly atRevision: number
}

/** Key suffix of the cluster-wide counter of queue resizes. It is not a valid queue name. */
const RESIZE_COUNTER = '#growth'
/** Highest resize number: each forwarded publication carries it in two bytes. */
const RESIZES_MAX = 65_535
const decoder = new TextDecoder()
/** Maximum former ids remembered per queue name. */
const FORMER_MAX = 20

export class QueueRecords {
  readonly #context: QueueRecordsContext
  readonly #queues = new Map<string, QueueDeclaration>()
  /** Partitions of all queues, by partition name. */
  readonly #parts = new Map<string, QueueDeclaration>()
  readonly #tombstones = new Map<string, Tombstone>()
  /** Declarations missing or stale in the store, with the revision that the repair must replace. */
  readonly #toRepair = new Map<string, number>()
  #watch: CoordinationWatch | undefined
  /** False until the first read from the store. */
  isKnown = false
  /** True from `reload` until the declarations have been read again. */
  isReloading = false

  constructor(context: QueueRecordsContext) {
    this.#context = context
  }

  /** Starts watching the declarations. `own` has the last known declarations of the queues that this node holds. */
  start(own: Iterable<QueueDeclaration>): void {
    for (const declaration of own) this.#knowIfCurrent(declaration)
    this.#startWatch()
  }

  /** Reads the declarations again, without waiting for a watch that may be behind. */
  reload(): void {
    if (this.#watch === undefined || this.#queues.size === 0) return
    this.isReloading = true
    this.#watch.close()
    this.#startWatch()
  }

  #startWatch(): void {
    const { store, keys, onChanged } = this.#context
    this.#watch = store.watch(keys.queues, {
      onReset: entries => {
        this.#tombstones.clear()
        for (const entry of entries) this.#learn(entry)
        this.isKnown = true
        this.isReloading = false
        const stored = new Set(entries.map(({ key }) => key))
        for (const name of this.#queues.keys())
          if (!stored.has(keys.queues + name)) this.#toRepair.set(name, 0)
        this.repair()
        onChanged()
      },
      onEvents: events => {
        for (const event of events) {
          if (event.type === 'put') this.#learn(event.entry)
          else {
            const name = event.key.slice(keys.queues.length)
            this.#tombstones.delete(name)
            this.#toRepair.set(name, 0)
          }
        }
        this.repair()
        onChanged()
      },
    })
  }

  close(): void {
    this.#watch?.close()
    this.#watch = undefined
  }

  all(): Iterable<QueueDeclaration> {
    return this.#queues.values()
  }

  get(name: string): QueueDeclaration | undefined {
    return this.#queues.get(name)
  }

  /** Partitions of all queues, by partition name. */
  get parts(): ReadonlyMap<string, QueueDeclaration> {
    return this.#parts
  }

  partsOf(name: string): readonly QueueDeclaration[] {
    const declaration = this.#queues.get(name)
    return declaration === undefined ? [] : partsOf(declaration)
  }

  #know(declaration: QueueDeclaration): void {
    this.#forget(declaration.name)
    this.#queues.set(declaration.name, declaration)
    for (const part of partsOf(declaration)) this.#parts.set(part.name, part)
  }

  /** Caches a declaration, unless a later version of the same queue is already cached. */
  #knowIfCurrent(declaration: QueueDeclaration): void {
    if (!this.#isStale(declaration)) this.#know(declaration)
  }

  /**
   * True if a later resize or update of the same queue is known. Versions are ordered by `growth`, then `revision`, so two nodes never
   * both find the other's version stale and undo each other's repairs.
   */
  #isStale({ name, id, growth = 0, revision = 0 }: QueueDeclaration): boolean {
    const known = this.#queues.get(name)
    return known?.id === id && ((known.growth ?? 0) - growth || (known.revision ?? 0) - revision) > 0
  }

  #forget(name: string): void {
    const known = this.#queues.get(name)
    if (known === undefined) return
    this.#queues.delete(name)
    for (const part of partsOf(known)) this.#parts.delete(part.name)
  }

  async declare(options: QueueOptions): Promise<'declared' | 'exists' | 'full'> {
    const { random } = this.#context
    const { name } = options
    if (this.#queues.size >= limits.queuesMax) return 'full'
    const found = await this.#read(name)
    if (found !== undefined && 'id' in found) return 'exists'
    const known = this.#queues.get(name)
    if (found === undefined && known !== undefined) {
      // The store was emptied or restored and is not repaired yet. A new declaration could delete the known queue's partitions.
      await this.#write(name, known, 0)
      return 'exists'
    }
    const former = found === undefined ? {} : { former: found.former }
    const declaration = { ...options, id: newNonce(random), ...former }
    if (!(await this.#write(name, declaration, found?.atRevision ?? 0))) return 'exists'
    this.#tombstones.delete(name)
    this.#know(declaration)
    return 'declared'
  }

  /** Replaces a declaration by compare-and-swap. `change` is called again after a conflict, and returns its argument to write nothing. */
  async update<Refusal extends { readonly refusal: string }>(
    name: string,
    change: (current: QueueDeclaration) => QueueDeclaration | Refusal,
  ): Promise<'updated' | 'unknown' | Refusal> {
    for (;;) {
      const found = await this.#read(name)
      if (found === undefined || !('id' in found)) return 'unknown'
      const { atRevision, ...current } = found
      const changed = change(current)
      if ('refusal' in changed) return changed
      if (changed !== current && !(await this.#write(name, changed, atRevision))) continue
      this.#knowIfCurrent(changed)
      return 'updated'
    }
  }

  /**
   * Changes a queue's partition count; the old partitions are kept until `closed` reports them finished. Resizes of all queues share
   * one counter (`growth`), so that one number in a forwarded publication identifies every resize that its node has applied.
   */
  async resize(name: string, partitions: number): Promise<'resized' | 'unknown' | 'same' | 'busy'> {
    const { store, keys } = this.#context
    for (;;) {
      const found = await this.#read(name)
      if (found === undefined || !('id' in found)) return 'unknown'
      const { atRevision, ...declaration } = found
      const { partitions: present = 1, growth: before = 0 } = declaration
      if (present === partitions) return 'same'
      if (declaration.older !== undefined) return 'busy'
      const { entry } = await store.get(keys.queues + RESIZE_COUNTER)
      const known = [...this.#queues.values()].map(({ growth = 0 }) => growth)
      const growth = 1 + Math.max(before, Number(entry && decoder.decode(entry.value)) || 0, ...known)
      const all = Array.from({ length: present }, (_, index) => index)
      const older = { partitions: present, growth: before, open: all, kept: all }
      if (growth > RESIZES_MAX) return 'busy'
      const key = keys.queues + RESIZE_COUNTER
      const count = { type: 'put', key, value: new TextEncoder().encode(String(growth)) } as const
      const isUncounted = isAtRevision(key, entry?.modRevision ?? 0)
      const changed = { ...declaration, partitions, growth, older }
      if (!(await this.#write(name, changed, atRevision, [count], [isUncounted]))) continue
      this.#knowIfCurrent(changed)
      return 'resized'
    }
  }

  /**
   * Records that a partition replaced by a resize is drained or, with `isOver`, will never receive more messages. After a conflicting
   * write it resolves without recording anything, so call it until the declaration shows the change.
   */
  async closed({ part }: QueueDeclaration, isOver: boolean, counters?: QueueCounters): Promise<void> {
    if (part === undefined) return
    const found = await this.#read(part.of.name)
    if (found === undefined || !('id' in found) || found.id !== part.of.id) return
    const { atRevision, older, ...declaration } = found
    if (older?.growth !== part.growth) return
    const without = (all: readonly number[]): readonly number[] => all.filter(index => index !== part.index)
    const left = { ...older, open: without(older.open), kept: isOver ? without(older.kept) : older.kept }
    if (counters !== undefined && older.kept.includes(part.index))
      declaration.retired = sumCounters([declaration.retired, counters])
    const changed = left.kept.length === 0 ? declaration : { ...declaration, older: left }
    if (await this.#write(part.of.name, changed, atRevision)) this.#knowIfCurrent(changed)
  }

  async delete(name: string): Promise<boolean> {
    for (;;) {
      const found = await this.#read(name)
      if (found === undefined || !('id' in found)) {
        this.#forget(name)
        return false
      }
      const former = [...(found.former ?? []), found.id].slice(-FORMER_MAX)
      if (!(await this.#write(name, { name, former }, found.atRevision, this.#forgotten()))) continue
      this.#forget(name)
      return true
    }
  }

  /** Returns an operation that deletes the oldest tombstone once there are `limits.queuesMax` of them. */
  #forgotten(): readonly CoordinationOperation[] {
    if (this.#tombstones.size < limits.queuesMax) return []
    const [oldest] = [...this.#tombstones.values()].sort((a, b) => a.atRevision - b.atRevision)
    return oldest === undefined ? [] : [{ type: 'delete', key: this.#context.keys.queues + oldest.name }]
  }

  async #read(
    name: string,
  ): Promise<((QueueDeclaration | Tombstone) & { readonly atRevision: number }) | undefined> {
    const { store, keys } = this.#context
    const { entry } = await store.get(keys.queues + name)
    const record = entry && this.#parse(entry)
    return record && { ...record, atRevision: entry.modRevision }
  }

  /** Returns false on a conflicting write. */
  async #write(
    name: string,
    record: object,
    atRevision: number,
    others: readonly CoordinationOperation[] = [],
    conditions: readonly CoordinationCompare[] = [],
  ): Promise<boolean> {
    const { store, keys } = this.#context
    const key = keys.queues + name
    const value = encodeRecord(storedForm(record))
    const put = { type: 'put', key, value } as const
    const compare = [isAtRevision(key, atRevision), ...conditions]
    return resultOf(await store.transact({ compare, success: [put, ...others], failure: [] })).succeeded
  }

  /** Rewrites declarations that are missing or stale in the store. Call periodically to retry failed writes. */
  repair(): void {
    for (const [name, atRevision] of this.#toRepair) {
      const declaration = this.#queues.get(name)
      this.#toRepair.delete(name)
      if (declaration !== undefined)
        this.#write(name, declaration, atRevision).catch(() => {
          this.#toRepair.set(name, atRevision)
        })
    }
  }

  #learn(entry: CoordinationEntry): void {
    const record = this.#parse(entry)
    if (record === undefined) return
    const { name } = record
    this.#toRepair.delete(name)
    const lastId = 'id' in record ? record.id : record.former.at(-1)
    const isSuperseded = this.#queues.get(name)?.former?.includes(lastId ?? '') === true
    if (isSuperseded || ('id' in record && this.#isStale(record))) {
      // The record may be from a backup. Adopting it could delete the known queue's partitions or lower its size limit.
      this.#toRepair.set(name, entry.modRevision)
    } else if ('id' in record) {
      this.#tombstones.delete(name)
      this.#know(record)
    } else {
      this.#forget(name)
      this.#tombstones.set(name, record)
    }
  }

  #parse({ key, value, modRevision }: CoordinationEntry): QueueDeclaration | Tombstone | undefined {
    const record = readable(parseRecord(value))
    if (record?.['name'] !== key.slice(this.#context.keys.queues.length)) return undefined
    if (isDeclaration(record)) {
      const { connector } = record
      return typeof connector?.type === 'string'
        ? { ...record, connector: fromStoredConnector(connector) }
        : record
    }
    return isTombstone(record) ? { ...record, atRevision: modRevision } : undefined
  }
}

/** Wraps a partitioned or resized declaration, so that a node without partition support ignores it instead of misreading it. */
function storedForm(record: object): object {
  const { partitions = 1, growth = 0, name, connector } = record as Partial<QueueDeclaration>
  const stored = connector === undefined ? record : { ...record, connector: toStoredConnector(connector) }
  return partitions > 1 || growth > 0 ? { name, partitioned: stored } : stored
}

function readable(record: Fields | undefined): Fields | undefined {
  const whole = record?.['partitioned']
  return isFields(whole) ? whole : record
}

function isDeclaration(record: object): record is QueueDeclaration {
  const { name, id, filters, maxBytes, inflightMax, answerMs, attemptsMax } = record as Fields
  const numbers = [maxBytes, inflightMax, answerMs, attemptsMax]
  return (
    typeof name === 'string' &&
    typeof id === 'string' &&
    Array.isArray(filters) &&
    filters.every(filter => typeof filter === 'string') &&
    numbers.every(number => typeof number === 'number' && number > 0)
  )
}

function isTombstone(record: object): record is Omit<Tombstone, 'atRevision'> {
  const { former, id } = record as Fields
  return id === undefined && Array.isArray(former) && former.every(one => typeof one === 'string')
}
