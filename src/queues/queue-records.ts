/** Durable queue declarations, kept in the coordination store and cached on every node. A deleted queue leaves a tombstone. */
import { SettingFollower } from '../../coordination/settings/setting-follower.ts'
import type { SettingContext } from '../../coordination/settings/setting-repair.ts'
import { allOrNothing } from '../../coordination/settings/setting-writes.ts'
import type { CoordinationOperation } from '../../core/ports/coordination-store.ts'
import { EMPTY_HISTORY, withLatest, type FileHistory } from '../../core/file-history.ts'
import { isSameJson } from '../../core/json-value.ts'
import { limits } from '../../core/limits.ts'
import type { QueueCounters, QueueDeclaration, QueueOptions } from '../../core/ports/queues.ts'
import type { Random } from '../../core/ports/random.ts'
import { formerRemoteFiltersAfter } from '../../core/queues/connector-queue.ts'
import { isDefaultDeadLetters } from '../../core/queues/dead-letter-queue.ts'
import { partsOf, sumCounters } from '../../core/queues/queue-partitions.ts'
import { newNonce } from '../../coordination/store/store-calls.ts'
import { counterOf, queueSetting, RESIZE_COUNTER, type QueueRecord } from './queue-setting.ts'

interface QueueRecordsContext extends SettingContext {
  readonly random: Random
  readonly onChanged: () => void
}

export type NewQueue = QueueOptions & Pick<QueueDeclaration, 'usage'>

/** Highest resize number: each forwarded publication carries it in two bytes. */
const RESIZES_MAX = 65_535
/** Maximum former ids remembered per queue name. */
const FORMER_MAX = 20

export class QueueRecords {
  /** Partitions of all queues, by partition name. An unpartitioned queue is its own only partition. */
  readonly parts = new Map<string, QueueDeclaration>()
  readonly follower: SettingFollower<QueueRecord>
  readonly #context: QueueRecordsContext
  readonly #queues = new Map<string, QueueDeclaration>()
  /** False until the first read from the store. */
  isKnown = false
  /** True from `reload` until the declarations have been read again. */
  isReloading = false

  constructor(context: QueueRecordsContext) {
    this.#context = context
    this.follower = new SettingFollower(queueSetting, context, {
      onRecord: (name, record) => this.#index(name, record),
      onWatched: () => {
        this.isKnown = true
        this.isReloading = false
        context.onChanged()
      },
    })
  }

  /** Starts watching the declarations. `own` has the last known declarations of the queues that this node holds. */
  start(own: Iterable<QueueDeclaration>): void {
    for (const value of own) this.follower.remember(value.name, { value, revision: 0 })
    this.follower.start()
  }

  /** Reads the declarations again, without waiting for a watch that may be behind. */
  reload(): void {
    if (this.#queues.size === 0) return
    this.isReloading = true
    this.follower.start()
  }

  all(): Iterable<QueueDeclaration> {
    return this.#queues.values()
  }

  get(name: string): QueueDeclaration | undefined {
    return this.#queues.get(name)
  }

  /** Returns the file history in the queue's tombstone. */
  historyOfDeleted(name: string): FileHistory | undefined {
    const record = this.follower.records.get(name)?.value
    return record?.id === undefined ? record?.fileHistory : undefined
  }

  partsOf(name: string): readonly QueueDeclaration[] {
    const declaration = this.#queues.get(name)
    return declaration === undefined ? [] : partsOf(declaration)
  }

  #index(name: string, record: QueueRecord | undefined): void {
    for (const part of this.partsOf(name)) this.parts.delete(part.name)
    this.#queues.delete(name)
    if (record?.id === undefined) return
    this.#queues.set(name, record)
    for (const part of partsOf(record)) this.parts.set(part.name, part)
  }

  async declare(options: NewQueue): Promise<'declared' | 'exists' | 'full'> {
    const { random } = this.#context
    const { name } = options
    // Default dead-letter queues have a limit of their own, so that neither kind can keep the other from being created.
    const isSameKind = (queue: QueueDeclaration): boolean =>
      isDefaultDeadLetters(queue) === isDefaultDeadLetters(options)
    if (this.#queues.values().filter(isSameKind).toArray().length >= limits.queuesMax) return 'full'
    const found = await this.follower.readLatest(name)
    if (found?.value.id !== undefined) {
      // At revision 0, the store was emptied or restored and is not repaired yet.
      if (found.revision === 0) await this.follower.write(name, found.value, 0)
      return 'exists'
    }
    const { former, formerRemoteFilters, fileHistory } = found?.value ?? {}
    const { versions, applied } = options.fileHistory ?? EMPTY_HISTORY
    const inherited = {
      ...(former && { former }),
      ...(formerRemoteFilters && { formerRemoteFilters }),
      ...(fileHistory && {
        fileHistory: { versions: withLatest(fileHistory.versions, ...versions), applied },
      }),
    }
    const declaration = { ...options, id: newNonce(random), ...inherited }
    return (await this.follower.write(name, declaration, found?.revision ?? 0)) ? 'declared' : 'exists'
  }

  /** Replaces a declaration by compare-and-swap. `change` is called again after a conflict, and returns its argument to write nothing. */
  async update<Refusal extends { readonly refusal: string }>(
    name: string,
    change: (current: QueueDeclaration) => QueueDeclaration | Refusal,
  ): Promise<'updated' | 'unknown' | Refusal> {
    for (;;) {
      const found = await this.follower.readLatest(name)
      if (found?.value.id === undefined) return 'unknown'
      const changed = change(found.value)
      if ('refusal' in changed) return changed
      if (changed === found.value) this.follower.remember(name, found)
      else if (!(await this.follower.write(name, changed, found.revision))) continue
      return 'updated'
    }
  }

  /** Like `update`, for the file history of a declaration or a tombstone. */
  async updateHistory(name: string, change: (current: QueueRecord) => FileHistory): Promise<void> {
    for (;;) {
      const found = await this.follower.readLatest(name)
      if (found === undefined) return
      const fileHistory = change(found.value)
      if (isSameJson(fileHistory, found.value.fileHistory)) return
      if (await this.follower.write(name, { ...found.value, fileHistory }, found.revision)) return
    }
  }

  /**
   * Changes a queue's partition count; the old partitions are kept until `closed` reports them finished. Resizes of all queues share
   * one counter (`resizeNumber`), so that one number in a forwarded publication identifies every resize that its node has applied.
   */
  async resize(name: string, partitions: number): Promise<'resized' | 'unknown' | 'same' | 'busy'> {
    const key = this.follower.prefix + RESIZE_COUNTER
    for (;;) {
      const found = await this.follower.readLatest(name)
      if (found?.value.id === undefined) return 'unknown'
      const declaration = found.value
      const { partitions: present = 1, resizeNumber: before = 0 } = declaration
      if (present === partitions) return 'same'
      if (declaration.older !== undefined) return 'busy'
      const { entry } = await this.#context.store.get(key)
      const known = [...this.#queues.values()].map(({ resizeNumber = 0 }) => resizeNumber)
      const resizeNumber = 1 + Math.max(before, counterOf(entry?.value), ...known)
      const all = Array.from({ length: present }, (_, index) => index)
      const older = { partitions: present, resizeNumber: before, open: all, kept: all }
      if (resizeNumber > RESIZES_MAX) return 'busy'
      const count = { key, value: Buffer.from(String(resizeNumber)), atRevision: entry?.modRevision ?? 0 }
      const resizeId = newNonce(this.#context.random)
      const changed = { ...declaration, partitions, resizeNumber, resizeId, older }
      if (await this.follower.write(name, changed, found.revision, allOrNothing([count]))) return 'resized'
    }
  }

  /**
   * Records that a partition replaced by a resize is drained or, with `isOver`, will never receive more messages. After a conflicting
   * write it resolves without recording anything, so call it until the declaration shows the change.
   */
  async closed({ part }: QueueDeclaration, isOver: boolean, counters?: QueueCounters): Promise<void> {
    if (part === undefined) return
    const found = await this.follower.read(part.of.name)
    if (found?.value.id !== part.of.id) return
    const { older, ...declaration } = found.value
    if (older?.resizeNumber !== part.resizeNumber) return
    const without = (all: readonly number[]): readonly number[] => all.filter(index => index !== part.index)
    const left = { ...older, open: without(older.open), kept: isOver ? without(older.kept) : older.kept }
    if (counters !== undefined && older.kept.includes(part.index))
      declaration.retired = sumCounters([declaration.retired, counters])
    const changed = left.kept.length === 0 ? declaration : { ...declaration, older: left }
    await this.follower.write(part.of.name, changed, found.revision)
  }

  async delete(name: string): Promise<boolean> {
    for (;;) {
      const found = await this.follower.readLatest(name)
      if (found?.value.id !== undefined) {
        const former = [...(found.value.former ?? []), found.value.id].slice(-FORMER_MAX)
        const formerRemoteFilters = formerRemoteFiltersAfter(found.value)
        const tombstone = { name, former, formerRemoteFilters, fileHistory: found.value.fileHistory }
        const success = this.#tombstoneEviction()
        if (!(await this.follower.write(name, tombstone, found.revision, { success }))) continue
      }
      // The watch may not have reported the tombstone yet.
      if (this.#queues.has(name)) this.follower.adopt(name, undefined)
      return found?.value.id !== undefined
    }
  }

  /** Returns an operation that deletes the oldest tombstone once there are `limits.queuesMax` of them. */
  #tombstoneEviction(): readonly CoordinationOperation[] {
    const { records, prefix } = this.follower
    const tombstones = [...records.values()].filter(({ value }) => value.id === undefined)
    if (tombstones.length < limits.queuesMax) return []
    const oldest = tombstones.reduce((a, b) => (b.revision < a.revision ? b : a))
    return [{ type: 'delete', key: prefix + oldest.value.name }]
  }
}
