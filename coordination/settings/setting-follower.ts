/**
 * Watches, caches and writes the records of one kind of cluster setting.
 *
 * Invariant: a cached record that an emptied or restored store has lost is written back.
 */
import type {
  CoordinationEntry,
  CoordinationEvent,
  CoordinationTransaction,
  CoordinationWatch,
} from '../../core/ports/coordination-store.ts'
import { isAtRevision, keyOf, resultOf } from '../store/store-calls.ts'
import { recordName, type FollowedKind } from './setting-kind.ts'
import { SettingRepair, type SettingContext } from './setting-repair.ts'

interface SettingRecord<Value> {
  readonly value: Value
  /** The key's mod revision. */
  readonly revision: number
}

interface SettingListener<Value> {
  /** Called when a record is cached, even if it is unchanged, and without a value when it is removed. */
  onRecord?(name: string, value: Value | undefined): void
  /** Called after each callback of the watch. The first one after `start` has read all records. */
  onWatched?(): void
}

export class SettingFollower<Value> {
  readonly prefix: string
  /** The cache, by record name. Only this class changes it. */
  readonly records = new Map<string, SettingRecord<Value>>()
  readonly repair: SettingRepair
  readonly #kind: FollowedKind<Value>
  readonly #context: SettingContext
  readonly #listener: SettingListener<Value>
  #watch: CoordinationWatch | undefined
  #isClosed = false

  constructor(kind: FollowedKind<Value>, context: SettingContext, listener: SettingListener<Value>) {
    this.prefix = kind.prefix(context.keys)
    this.repair = new SettingRepair(context, kind.isVersioned, () => this.start())
    this.#kind = kind
    this.#context = context
    this.#listener = listener
  }

  /** Starts or restarts the watch. */
  start(): void {
    if (this.#isClosed) return
    this.#watch?.close()
    this.#watch = this.#context.store.watch(this.prefix, {
      onReset: (entries, revision) => {
        const stored = new Set(entries.map(({ key }) => key))
        for (const entry of entries) this.#observe(entry.key, entry)
        for (const name of this.records.keys())
          if (!stored.has(this.prefix + name)) this.#observe(this.prefix + name, undefined)
        this.repair.run(revision)
        this.#listener.onWatched?.()
      },
      onEvents: (events, revision) => {
        for (const event of events)
          this.#observe(keyOf(event), event.type === 'put' ? event.entry : undefined, event)
        this.repair.run(revision)
        this.#listener.onWatched?.()
      },
    })
  }

  close(): void {
    this.#isClosed = true
    this.#watch?.close()
    this.repair.missing.clear()
    this.repair.cancel()
  }

  /** Reads from the store, and does not change the cache. */
  async read(name: string): Promise<SettingRecord<Value> | undefined> {
    const { entry } = await this.#context.store.get(this.prefix + name)
    return entry && this.#decode(name, entry)
  }

  /**
   * Like `read`, but returns the cached value if it supersedes the stored one. A change must start from this value, or it would undo the
   * versions that a replaced store has lost. The revision is always the store's, and 0 if the key is missing.
   */
  async readLatest(name: string): Promise<SettingRecord<Value> | undefined> {
    const stored = await this.read(name)
    const cached = this.#superseding(name, stored)
    return cached === undefined ? stored : { value: cached, revision: stored?.revision ?? 0 }
  }

  /** Stores and caches a value, in one transaction with `also`. Returns false if `atRevision` or a comparison does not hold. */
  async write(
    name: string,
    value: Value,
    atRevision?: number,
    also: Partial<Omit<CoordinationTransaction, 'failure'>> = {},
  ): Promise<boolean> {
    const key = this.prefix + name
    const outcome = await this.#context.store.transact({
      compare: [
        ...(atRevision === undefined ? [] : [isAtRevision(key, atRevision)]),
        ...(also.compare ?? []),
      ],
      success: [{ type: 'put', key, value: this.#kind.encode(value) }, ...(also.success ?? [])],
      failure: [],
    })
    const { succeeded, revision } = resultOf(outcome)
    if (succeeded) this.remember(name, { value, revision })
    return succeeded
  }

  /** Deletes a record of a kind without versions. Returns false if it was neither stored nor awaiting repair. */
  async delete(name: string): Promise<boolean> {
    const key = this.prefix + name
    const success = [{ type: 'delete', key }] as const
    const { results } = resultOf(await this.#context.store.transact({ compare: [], success, failure: [] }))
    const wasMissing = this.repair.missing.has(key) && this.records.has(name)
    this.adopt(name, undefined)
    return wasMissing || results.some(result => result.type === 'delete' && result.deleted > 0)
  }

  /** Caches a record that did not come from the watch, unless a later version is cached. */
  remember(name: string, record: SettingRecord<Value>): void {
    if (!this.#kind.isVersioned) this.adopt(name, record)
    else if (this.#superseding(name, record) === undefined) this.#cache(name, record)
  }

  /** Replaces or removes the cached record whatever its version, and abandons its repair. */
  adopt(name: string, record: SettingRecord<Value> | undefined): void {
    this.repair.missing.delete(this.prefix + name)
    this.#cache(name, record)
  }

  /** `event` is absent after a reset of the watch. */
  #observe(key: string, entry: CoordinationEntry | undefined, event?: CoordinationEvent): void {
    const name = recordName(this.prefix, key)
    if (name === undefined) return
    const stored = entry && this.#decode(name, entry)
    if (entry !== undefined && stored === undefined) return
    const cached = this.#superseding(name, stored)
    if (cached === undefined) return this.adopt(name, stored)
    const write = { key, value: this.#kind.encode(cached), atRevision: stored?.revision ?? 0 }
    if (this.#kind.isVersioned || event === undefined) {
      this.records.set(name, { value: cached, revision: write.atRevision })
      this.repair.missing.set(key, { ...write, onIntended: () => this.adopt(name, stored) })
    } else {
      // An event is almost always an operator's change, so it takes effect at once.
      this.adopt(name, stored)
      if (event.type === 'delete') this.repair.missing.set(key, { ...write, deletedAt: event.revision })
    }
  }

  /** Returns the cached value if it supersedes `other`. */
  #superseding(name: string, other: SettingRecord<Value> | undefined): Value | undefined {
    const cached = this.records.get(name)
    const wallMs = this.#context.clock.wallNow()
    return cached && this.#kind.supersedes(cached.value, other?.value, wallMs) ? cached.value : undefined
  }

  #cache(name: string, record: SettingRecord<Value> | undefined): void {
    if (record === undefined) this.records.delete(name)
    else this.records.set(name, record)
    this.#listener.onRecord?.(name, record?.value)
  }

  #decode(name: string, entry: CoordinationEntry): SettingRecord<Value> | undefined {
    const value = this.#kind.decode(entry.value, name)
    return value === undefined ? undefined : { value, revision: entry.modRevision }
  }
}
