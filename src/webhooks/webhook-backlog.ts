/**
 * The events of one webhook, in the journal. Only the batch that is being sent stays in memory.
 *
 * Invariants: a batch and its id are committed before the batch is sent, so a repetition after a crash or a failover has the same id. An
 * event leaves the backlog only with its batch, or is counted until a loss report has left.
 */
import { limits } from '../../core/limits.ts'
import type { BasePorts } from '../../core/ports/base-ports.ts'
import type {
  EventLoss,
  WebhookJournal,
  WebhookRow,
  WebhookState,
} from '../../core/ports/storage/webhook-journal.ts'
import {
  decodeEvents,
  encodeEvents,
  isLossReport,
  lossOf,
  type Batch,
  type EventEncoder,
  type StoredEvent,
} from './stored-events.ts'

export interface BacklogPorts extends Pick<BasePorts, 'clock' | 'random'> {
  readonly journal: WebhookJournal
  readonly encoder: EventEncoder
}

/** The first events of the backlog. */
interface Head {
  readonly events: StoredEvent[]
  /** The rows that end among these events. */
  readonly rows: WebhookRow[]
  /** Set if the events are a batch of another member. */
  id?: string
  /** Set if the row with this end is missing directly after the events. */
  missingEnd?: number
}

/** The size at which the events of one turn begin another row. */
const ROW_BYTES = 64 * 1024
/** The key and envelope of a row. */
const ROW_OVERHEAD_BYTES = 64
/** The state is saved after this much has been appended, which bounds the rows that a start must read. */
const CHECKPOINT_BYTES = 1024 * 1024
/** An upper bound of what the request adds to a stored event, unless its payload needs escapes or base64. */
const EVENT_OVERHEAD_BYTES = 64

export class WebhookBacklog {
  /** Called with the number of events that a damaged disk has lost. */
  onDamage: (count: number) => void = () => undefined
  readonly #name: string
  readonly #ports: BacklogPorts
  #state: WebhookState = { head: 0, tail: 0, bytes: 0, overflow: 0 }
  #phase: 'new' | 'open' | 'closed' = 'new'
  /** The events of the current turn, which will share a row. */
  #unwritten: StoredEvent[] = []
  #unwrittenBytes = 0
  #isWriteDue = false
  #hasUnsavedLoss = false
  #bytesSinceCheckpoint = 0
  /** The events up to this number can be read. */
  #committedTail = 0
  /** The batch of `state.sending`, once it has been read. */
  #current: { readonly batch: Batch; readonly rows: readonly WebhookRow[] } | undefined

  constructor(name: string, ports: BacklogPorts) {
    this.#name = name
    this.#ports = ports
  }

  get count(): number {
    return this.#state.tail - this.#state.head + this.#unwritten.length
  }

  get bytes(): number {
    return this.#state.bytes + this.#unwrittenBytes
  }

  /** True if the events need more than one request. */
  get exceedsBatch(): boolean {
    return this.count > limits.webhookBatchEventsMax || this.bytes > limits.webhookBatchBytesMax
  }

  /** True if the next batch need not wait for more events: it is full, or the previous one has left events behind. */
  get isBatchDue(): boolean {
    return this.exceedsBatch || this.#state.head < this.#committedTail
  }

  get hasUnreportedLoss(): boolean {
    return this.#state.unreported !== undefined
  }

  get unconfiguredSinceMs(): number | undefined {
    return this.#state.unconfiguredSinceMs
  }

  /** While it is set, an empty backlog leaves nothing in the journal. */
  set unconfiguredSinceMs(sinceMs: number | undefined) {
    if (sinceMs === this.#state.unconfiguredSinceMs) return
    this.#state.unconfiguredSinceMs = sinceMs
    this.#save()
  }

  /** Reads the state and the rows that follow it. Without a stored state, that is every row. */
  async restore(): Promise<void> {
    const { journal } = this.#ports
    const stored = await journal.readState(this.#name)
    const state = stored ?? { head: 0, tail: 0, bytes: 0, overflow: 0 }
    for await (const row of journal.readRows(this.#name, state.tail)) {
      if (stored === undefined && state.tail === 0)
        state.head = row.end - decodeEvents(row.bytes).events.length
      state.tail = row.end
      state.bytes += sizeOf(row)
    }
    this.#state = state
  }

  /** Begins to write. Call it after `restore`, unless the journal has nothing under this name. */
  open(): void {
    this.#phase = 'open'
    this.#reportOverflow()
    this.write()
  }

  /** Writes the remaining events. The journal is not changed afterwards. */
  close(): void {
    this.write()
    this.#phase = 'closed'
  }

  /** Appends an event. It is written at the end of the event loop turn, or by `write`. */
  add(event: StoredEvent): void {
    this.#reportOverflow()
    this.#push(event)
    if (this.#unwrittenBytes >= ROW_BYTES) this.write()
  }

  /** Counts an event that did not fit. A loss report takes its place. */
  drop(): void {
    this.#state.overflow++
    this.#hasUnsavedLoss = true
    this.#writeSoon()
  }

  /** Appends a batch of another member, which will be sent under its id. Resolves once it is committed. */
  adopt(batch: Batch): Promise<void> {
    this.write()
    this.#putRow(batch)
    return this.#ports.journal.whenCommitted()
  }

  /** Writes the added events now. Returns the journal sequence that covers them, or 0 if there were none. */
  write(): number {
    if (this.#phase !== 'open') return 0
    const events = this.#unwritten
    this.#unwritten = []
    this.#unwrittenBytes = 0
    const sequence = events.length === 0 ? 0 : this.#putRow({ id: '', events })
    if (this.#hasUnsavedLoss) this.#save()
    return sequence
  }

  /** Records a loss that precedes the waiting events. */
  addLoss({ count, isEstimate }: EventLoss): void {
    const before = this.#state.unreported ?? { count: 0, isEstimate: false }
    this.#state.unreported = { count: before.count + count, isEstimate: before.isEstimate || isEstimate }
    this.#hasUnsavedLoss = true
  }

  /**
   * Returns the first batch, and the same one until `remove`, `reject` or `split`. With `mayReport`, an unreported loss comes first, in a
   * batch of its own. Returns undefined if there was nothing to read.
   */
  async next(bytesMax: number, mayReport: boolean): Promise<Batch | undefined> {
    if (this.#current !== undefined) return this.#current.batch
    const { journal, encoder } = this.#ports
    const state = this.#state
    const { unreported, sending } = state
    const isReport = unreported !== undefined && (sending === undefined ? mayReport : sending.count === 0)
    const { events, rows, id } = isReport
      ? ({ events: [encoder.lossReport(unreported)], rows: [] } as Head)
      : await this.#readHead(bytesMax)
    if (events.length === 0) return undefined
    const count = isReport ? 0 : events.length
    state.sending = sending?.count === count ? sending : { id: id ?? this.#newId(), count }
    this.#save()
    await journal.whenCommitted()
    this.#current = { batch: { id: state.sending.id, events }, rows }
    return this.#current.batch
  }

  /** Removes the current batch. */
  remove(): void {
    this.#finish([])
  }

  /** Removes the current batch, whose events have become dead letters. The losses that it reported are unreported again. */
  reject(): void {
    this.#finish(this.#current?.batch.events.filter(isLossReport).map(lossOf) ?? [])
  }

  /** Keeps the events of the current batch for other batches, with new ids. Returns the `bytesMax` that halves it. */
  split(): number {
    const bytes = this.#current?.batch.events.reduce((total, event) => total + requestBytesOf(event), 0) ?? 0
    this.#current = this.#state.sending = undefined
    return bytes / 2
  }

  #finish(losses: readonly EventLoss[]): void {
    const state = this.#state
    const rows = this.#current?.rows ?? []
    const count = state.sending?.count ?? 0
    if (count === 0) state.unreported = undefined
    for (const loss of losses) this.addLoss(loss)
    for (const row of rows) state.bytes -= sizeOf(row)
    this.#advanceTo(state.head + count, rows)
  }

  #advanceTo(head: number, finishedRows: readonly WebhookRow[]): void {
    const state = this.#state
    state.head = head
    // The size of a row that a damaged disk has lost is unknown.
    if (head === state.tail) state.bytes = 0
    this.#current = state.sending = undefined
    this.#save(finishedRows.map(({ end }) => end))
    this.#reportOverflow()
  }

  /** Reads the events of the next batch. If its first row is missing, recovers the row or skips it, and returns no events. */
  async #readHead(bytesMax: number): Promise<Head> {
    const { journal } = this.#ports
    const state = this.#state
    if (this.#committedTail < state.head + limits.webhookBatchEventsMax) {
      this.write()
      const { tail } = state
      await journal.whenCommitted()
      this.#committedTail = tail
    }
    const head =
      state.sending === undefined
        ? await this.#read(limits.webhookBatchEventsMax, bytesMax)
        : await this.#read(state.sending.count, Infinity)
    const { events, missingEnd } = head
    if (events.length > 0 || missingEnd === undefined) return head
    if (await journal.recoverRow(this.#name, missingEnd)) return head
    this.onDamage(missingEnd - state.head)
    this.addLoss({ count: missingEnd - state.head, isEstimate: false })
    this.#advanceTo(missingEnd, [])
    return head
  }

  /** Reads at least one event, and more while they are within both limits. A batch of another member is not joined with other events. */
  async #read(countMax: number, bytesMax: number): Promise<Head> {
    const head: Head = { events: [], rows: [] }
    let position = this.#state.head
    let bytes = 0
    for await (const row of this.#ports.journal.readRows(this.#name, position)) {
      if (position >= this.#committedTail) return head
      const { id, events } = decodeEvents(row.bytes)
      const start = row.end - events.length
      if (start > position) return { ...head, missingEnd: start }
      const isAdopted = id !== '' && start === position
      if (isAdopted && head.events.length > 0) return head
      for (const event of events.slice(position - start)) {
        bytes += requestBytesOf(event)
        if (head.events.length === countMax || (head.events.length > 0 && bytes > bytesMax)) return head
        head.events.push(event)
      }
      position = row.end
      head.rows.push(row)
      if (isAdopted) return { ...head, id }
      if (head.events.length === countMax) return head
    }
    return position < this.#committedTail ? { ...head, missingEnd: this.#committedTail } : head
  }

  #reportOverflow(): void {
    const count = this.#state.overflow
    if (count === 0 || this.#phase === 'closed') return
    this.#push(this.#ports.encoder.lossReport({ count, isEstimate: false }))
    this.#state.overflow = 0
    this.#hasUnsavedLoss = true
  }

  #push(event: StoredEvent): void {
    this.#unwritten.push(event)
    this.#unwrittenBytes += event.length
    this.#writeSoon()
  }

  #writeSoon(): void {
    if (this.#isWriteDue) return
    this.#isWriteDue = true
    this.#ports.clock.defer(this.#onTurnEnd)
  }

  readonly #onTurnEnd = (): void => {
    this.#isWriteDue = false
    this.write()
  }

  #putRow(batch: Batch): number {
    const state = this.#state
    state.tail += batch.events.length
    const row = { end: state.tail, bytes: encodeEvents(batch) }
    const sequence = this.#ports.journal.putRow(this.#name, row)
    state.bytes += sizeOf(row)
    this.#bytesSinceCheckpoint += sizeOf(row)
    if (this.#bytesSinceCheckpoint >= CHECKPOINT_BYTES) this.#save()
    return sequence
  }

  #save(deletedEnds: readonly number[] = []): void {
    if (this.#phase !== 'open') return
    const state = this.#state
    const isOver =
      state.unconfiguredSinceMs !== undefined && this.count + state.overflow === 0 && !this.hasUnreportedLoss
    this.#ports.journal.update(this.#name, isOver ? undefined : state, deletedEnds)
    this.#bytesSinceCheckpoint = 0
    this.#hasUnsavedLoss = false
  }

  #newId(): string {
    return `msg_${Buffer.from(this.#ports.random.bytes(16)).toString('hex')}`
  }
}

function sizeOf(row: WebhookRow): number {
  return ROW_OVERHEAD_BYTES + row.bytes.length
}

function requestBytesOf(event: StoredEvent): number {
  return EVENT_OVERHEAD_BYTES + event.length
}
