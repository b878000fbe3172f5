import { pause } from '../../../core/backoff.ts'
import type { DamageReport } from '../../../core/damage-report.ts'
import type { LoadShedding } from '../../../core/ports/load-shedding.ts'
import type { RecordsInMemory, StoreIntegrity } from '../../../core/ports/storage/store-integrity.ts'
import type { KeyRange, Store } from '../../../core/ports/storage/store.ts'
import { DamagedRecordError } from '../record-seal.ts'
import { readReplicated, replicatedPartsOf } from '../replication/replicated-keys.ts'
import { clientPrefix } from '../session-keys.ts'
import { RETAINED_PREFIX, retainedLossWrites } from '../store-retained-journal.ts'
import type { CheckedStore, PendingDamage } from './checked-store.ts'
import type { CopyQuality, FetchRows } from './copy-rows.ts'
import { sessionKeyOf } from './damage-log.ts'
import { discardDamagedRows } from './discard-damage.ts'
import {
  ALL_KEYS,
  includes,
  isSingleKey,
  overlaps,
  PAGE_ROWS,
  rangeOfKey,
  rangeOfPrefix,
} from '../../../core/key-ranges.ts'
import { EPOCH_KEY, isDamaged } from './row-kinds.ts'
import { Scrubber, type ScrubContext, type ScrubSettings } from './scrubber.ts'
import type { RecoverRow } from '../journal-writer.ts'

interface Replicas {
  sources(): readonly FetchRows[]
  /** Called when replicated rows are given up. */
  onLoss?(): void
}

/** How long a read waits for an unreachable or lagging replica before the damaged rows are given up. */
const REPLICA_WAIT_MS = 30_000
const REWRITE_PAUSE_MS = 5
const LOST_RANGES_MAX = 1000

/** The integrity of a broker's own store. Its replicas are the good copies, and then the broker's memory. */
export class OwnerIntegrity implements StoreIntegrity {
  readonly scrubber: Scrubber
  /** Takes the place of the disk for all reads and writes. */
  readonly store: CheckedStore
  readonly report: DamageReport
  readonly settings: ScrubSettings
  replicas: Replicas = { sources: () => [] }
  /** True if loading failed on damage that the next start will handle. */
  shouldRestart = false
  /** See `RowRecovery`. */
  lossCount = 0
  readonly #clock: ScrubContext['clock']
  readonly #awaitedSinceMs = new WeakMap<PendingDamage, number>()
  /** The first ranges that were reported as unrecoverable. */
  readonly #lost: KeyRange[] = []
  #loaded: Promise<void> | undefined
  #hasDiscarded = false

  constructor(disk: Store, context: ScrubContext) {
    this.scrubber = new Scrubber(disk, context, ({ from, to }) =>
      context.logger.warn('the local store is damaged; repairing it', { event: 'storage.damaged', from, to }),
    )
    this.store = this.scrubber.store
    this.report = context.report
    this.settings = context
    this.#clock = context.clock
  }

  async hasDamage(): Promise<boolean> {
    await (this.#loaded ??= this.#load())
    return this.store.pending.length > 0
  }

  /** Resolves with true if replicated rows are damaged. A starting node has no links yet, so only a failover can recover them. */
  async needsFailover(): Promise<boolean> {
    return (await this.hasDamage()) && this.store.pending.some(damage => replicatedPartsOf(damage).length > 0)
  }

  async #load(): Promise<void> {
    const { store } = this
    await store.loadDamage()
    // The epoch is read before the node decides on a failover, so it cannot wait for `discardDamage`.
    const epoch = await store.get(EPOCH_KEY)
    if (epoch === undefined || !isDamaged(EPOCH_KEY, epoch)) return
    store.markDamaged({ ...rangeOfKey(EPOCH_KEY), hasGaps: true })
    await store.repair(async () => [{ type: 'del', key: EPOCH_KEY }])
  }

  async noteLoadFailure(error: unknown): Promise<void> {
    if (!(error instanceof DamagedRecordError) || this.#hasDiscarded) return
    const { store } = this
    store.markDamaged({ ...rangeOfKey(error.key), hasGaps: false })
    // Whether the next start needs a failover also depends on the rows that were not reached.
    for await (const page of readReplicated(store)) if (!store.check(page)) break
    await store.disk.flush()
    this.shouldRestart = true
  }

  async discardDamage(store: Store, isFailedOver: boolean): Promise<void> {
    const { log } = this.scrubber
    const { pending } = this.store
    const report = (range: KeyRange): void => {
      if (overlaps(range, rangeOfPrefix(RETAINED_PREFIX))) store.append(retainedLossWrites())
      if (isFailedOver && replicatedPartsOf(range).length > 0) log.repaired(range)
      else log.unrecoverable(range)
    }
    this.#hasDiscarded = true
    for (const damage of pending) if (damage.hasGaps) report(damage)
    await discardDamagedRows(store, key => report(rangeOfKey(key)))
    for (const damage of pending) this.store.clear(damage)
  }

  start(memory: RecordsInMemory, shedding: Pick<LoadShedding, 'backgroundTurn'> | undefined): void {
    this.store.isGuarding = true
    this.scrubber.start({
      shedding,
      sources: () => this.replicas.sources(),
      givesUp: (damage, quality) => this.#givesUp(damage, quality),
      onUnrecoverable: async range => {
        if (isSingleKey(range) && rewrite(memory, range.from)) return this.scrubber.log.repaired(range)
        this.#reportLoss(range)
        if (!isSingleKey(range)) await this.#rewriteRange(memory, range)
        // The row of an unknown topic has a damaged key, so any topic may lack its row.
        else if (
          range.from.startsWith(RETAINED_PREFIX) &&
          !memory.hasRetained(range.from.slice(RETAINED_PREFIX.length))
        )
          await this.#rewriteRange(memory, rangeOfPrefix(RETAINED_PREFIX))
      },
    })
  }

  readonly recover: RecoverRow = async (key, isNeeded) => {
    const losses = (): KeyRange[] => this.#lost.filter(range => includes(range, key))
    if (losses().length === 0) this.store.markDamaged({ ...rangeOfKey(key), hasGaps: true })
    if ((await this.store.get(key)) !== undefined || !isNeeded()) return true
    if (!losses().some(isSingleKey)) this.#reportLoss(rangeOfKey(key))
    return false
  }

  /** Runs a scan of the store, and rejects if damage may have hidden rows from it. */
  async verifyScan(scan: () => Promise<void>): Promise<void> {
    await this.store.whenRepaired(() => true)
    const { findings } = this.scrubber
    await scan()
    await this.store.disk.files?.verify(ALL_KEYS)
    if (this.scrubber.findings !== findings) throw new Error('the local store was damaged during the resync')
  }

  #givesUp(damage: PendingDamage, quality: CopyQuality): boolean {
    if (quality === 'damaged') return true
    if (damage.waiting.length === 0) return false
    const sinceMs = this.#awaitedSinceMs.get(damage) ?? this.#clock.now()
    // A read may need several repairs, whose waits must not add up.
    for (const other of this.store.pending)
      if (!this.#awaitedSinceMs.has(other)) this.#awaitedSinceMs.set(other, sinceMs)
    return this.#clock.now() - sinceMs >= REPLICA_WAIT_MS
  }

  #reportLoss(range: KeyRange): void {
    this.lossCount++
    this.scrubber.log.unrecoverable(range)
    if (replicatedPartsOf(range).length > 0) this.replicas.onLoss?.()
    if (this.#lost.length < LOST_RANGES_MAX) this.#lost.push(range)
  }

  async #rewriteRange(memory: RecordsInMemory, range: KeyRange): Promise<void> {
    let steps = 0
    for (const clientId of memory.clientIds()) {
      if (overlaps(range, rangeOfPrefix(clientPrefix(clientId)))) memory.rewriteSession(clientId)
      if (++steps % PAGE_ROWS === 0) await pause(this.#clock, REWRITE_PAUSE_MS)
    }
    if (!overlaps(range, rangeOfPrefix(RETAINED_PREFIX))) return
    for (const message of memory.retainedMessages()) {
      if (message !== undefined && includes(range, RETAINED_PREFIX + message.topic))
        memory.rewriteRetained(message.topic)
      if (++steps % PAGE_ROWS === 0) await pause(this.#clock, REWRITE_PAUSE_MS)
    }
  }
}

/** Returns true if the row was written again from memory. */
function rewrite(memory: RecordsInMemory, key: string): boolean {
  if (key.startsWith(RETAINED_PREFIX)) return memory.rewriteRetained(key.slice(RETAINED_PREFIX.length))
  const parsed = sessionKeyOf(key)
  return (
    (parsed?.type === 'session' || parsed?.type === 'subscription') && memory.rewriteSession(parsed.clientId)
  )
}
