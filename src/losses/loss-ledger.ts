/**
 * A member's loss records, in memory and in the journal (PROTOCOL 1.21).
 *
 * Invariant: the loss of a stored message is written in the batch that deletes the message, so no crash can hide or repeat it. Other losses
 * are written by `flush`.
 */
import { limits } from '../../core/limits.ts'
import { isRequested } from '../../core/losses/discard-reasons.ts'
import type { Discard } from '../../core/losses/discards.ts'
import { shortened } from '../../core/losses/loss-text.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { LossJournal, LossRecord, LossSource } from '../../core/ports/storage/loss-journal.ts'

interface LedgerContext {
  readonly nodeId: string
  readonly clock: Pick<Clock, 'wallNow'>
  readonly lossJournal: LossJournal
}

interface OpenRecord extends LossRecord {
  count: number
  lastAtMs: number
  readonly topics: string[]
}

export class LossLedger implements LossSource {
  readonly #context: LedgerContext
  /** By id, in the order of their last loss. Each kind has its own limit, so that routine losses never displace the others. */
  readonly #requested = new Map<string, LossRecord>()
  readonly #unrequested = new Map<string, LossRecord>()
  /** The records to which this process may add, by `keyOf`. */
  readonly #open = new Map<string, OpenRecord>()
  readonly #unsaved = new Set<LossRecord>()
  #createdCount = 0

  constructor(context: LedgerContext) {
    this.#context = context
  }

  get size(): number {
    return this.#requested.size + this.#unrequested.size
  }

  get unrequested(): Iterable<LossRecord> {
    return this.#unrequested.values()
  }

  get completeSinceMs(): number | undefined {
    const full = [this.#requested, this.#unrequested].filter(({ size }) => size >= limits.lossRecordsMax)
    const times = full.map(records => records.values().next().value!.lastAtMs)
    return times.length === 0 ? undefined : Math.max(...times)
  }

  async restore(): Promise<void> {
    const records: LossRecord[] = []
    for await (const record of this.#context.lossJournal.load()) records.push(record)
    for (const record of records.sort((a, b) => a.lastAtMs - b.lastAtMs)) this.#putLast(record)
  }

  /** Returns the record that now includes the loss. */
  add(discard: Discard): LossRecord {
    const record = this.#open.get(keyOf(discard)) ?? this.#create(discard)
    record.count += discard.count
    record.lastAtMs = this.#context.clock.wallNow()
    if (discard.publication !== undefined) addTopic(record.topics, shortened(discard.publication.topic))
    this.#putLast(record)
    if (discard.isStored) this.#context.lossJournal.put(record)
    else this.#unsaved.add(record)
    return record
  }

  /** Stores a record of another member. */
  adopt(record: LossRecord): void {
    if ((this.#tableOf(record).get(record.id)?.count ?? 0) >= record.count) return
    this.#putLast(record)
    this.#context.lossJournal.put(record)
  }

  /** Returns up to `max` records, which no longer change: further losses begin new ones. */
  close(max: number): readonly LossRecord[] {
    const records = this.#all().take(max).toArray()
    for (const record of records) this.#close(record)
    return records
  }

  remove(record: LossRecord): void {
    this.#tableOf(record).delete(record.id)
    this.#close(record)
    this.#unsaved.delete(record)
    this.#context.lossJournal.delete(record.id)
  }

  flush(): void {
    for (const record of this.#unsaved) this.#context.lossJournal.put(record)
    this.#unsaved.clear()
  }

  removeExpired(): void {
    const oldestMs = this.#context.clock.wallNow() - limits.lossRetentionMs
    const expired = this.#all().filter(({ lastAtMs }) => lastAtMs < oldestMs)
    for (const record of expired) this.remove(record)
  }

  find(matches: (record: LossRecord) => boolean, max: number): readonly LossRecord[] {
    const found = this.#all().filter(matches).toArray()
    return found.sort((a, b) => b.lastAtMs - a.lastAtMs).slice(0, max)
  }

  *#all(): Generator<LossRecord, undefined> {
    yield* this.#unrequested.values()
    yield* this.#requested.values()
  }

  #create(discard: Discard): OpenRecord {
    const { nodeId, clock } = this.#context
    const { kind, name, reason, wasSent } = discard
    const nowMs = clock.wallNow()
    const id = `${nodeId}/${nowMs}/${this.#createdCount++}`
    const times = { firstAtMs: nowMs, lastAtMs: nowMs }
    const record = { id, kind, name: shortened(name), reason, wasSent, count: 0, ...times, topics: [] }
    this.#open.set(keyOf(record), record)
    return record
  }

  #close(record: LossRecord): void {
    const key = keyOf(record)
    if (this.#open.get(key)?.id === record.id) this.#open.delete(key)
  }

  #putLast(record: LossRecord): void {
    const table = this.#tableOf(record)
    table.delete(record.id)
    if (table.size >= limits.lossRecordsMax) this.remove(table.values().next().value!)
    table.set(record.id, record)
  }

  #tableOf({ reason }: LossRecord): Map<string, LossRecord> {
    return isRequested(reason) ? this.#requested : this.#unrequested
  }
}

function keyOf({ kind, name, reason, wasSent }: Discard | LossRecord): string {
  return `${kind} ${reason} ${wasSent} ${shortened(name)}`
}

function addTopic(topics: string[], topic: string): void {
  if (topics.at(-1) === topic) return
  const index = topics.indexOf(topic)
  if (index >= 0) topics.splice(index, 1)
  if (topics.push(topic) > limits.lossTopicsMax) topics.shift()
}
