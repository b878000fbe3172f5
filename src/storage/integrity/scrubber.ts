/** Verifies one store in the background, an owner's or a replica's, and repairs its damage from other copies (PROTOCOL 18). */
import { pause } from '../../../core/backoff.ts'
import type { DamageReport } from '../../../core/damage-report.ts'
import { errorMessage, systemErrorCode } from '../../../core/errors.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { LoadShedding } from '../../../core/ports/load-shedding.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import type { DamagedRange, KeyRange, Store, StorePage } from '../../../core/ports/storage/store.ts'
import { corrupt } from '../record-seal.ts'
import { isReplicated, replicatedPartsOf } from '../replication/replicated-keys.ts'
import { CheckedStore, type PendingDamage } from './checked-store.ts'
import { copyRows, type CopyQuality, type FetchedRows, type FetchRows } from './copy-rows.ts'
import { DamageLog } from './damage-log.ts'
import {
  ALL_KEYS,
  intersection,
  isSingleKey,
  overlaps,
  PAGE_ROWS,
  pagesIn,
  rangeOfKey,
  rangeOfPrefix,
} from '../../../core/key-ranges.ts'
import { isDamaged } from './row-kinds.ts'
import { RETAINED_PREFIX } from '../store-retained-journal.ts'

/** Shared by all stores of a process. */
export interface ScrubSettings {
  readonly report: DamageReport
  /** 0 disables the background verification. Damage that reads find is still repaired. */
  readonly scrubBytesPerSecond: number
  /** The shortest rest before a pass. Default: ten minutes. */
  readonly scrubRestMsMin?: number
}

export interface ScrubContext extends ScrubSettings {
  readonly clock: Pick<Clock, 'now' | 'schedule'>
  readonly logger: Logger
  /** See `DamageLog`. */
  readonly isStandalone?: boolean
}

/** What differs between an owner's store and a replica. */
interface RepairPolicy {
  readonly shedding: Pick<LoadShedding, 'backgroundTurn'> | undefined
  sources(): readonly FetchRows[]
  /** Decides whether to stop waiting for a good copy. May throw STORE_CORRUPT to give up the whole store. */
  givesUp(damage: PendingDamage, quality: CopyQuality): boolean
  /** Called for each deleted row, and each range that may lack rows. */
  onUnrecoverable(range: KeyRange): Promise<void> | void
}

/** A small row costs as much CPU time as this many bytes. */
const ROW_COST_BYTES = 2048
/** The cost of a block that holds only deletions. */
const DELETIONS_COST_BYTES = 100 * ROW_COST_BYTES
/** A few milliseconds of work between two pauses. */
const STEP_BYTES = 512 * 1024
/** Between passes, the scrubber rests this many times as long as a pass takes at its rate. */
const REST_RATIO = 4
/** More frequent passes would mostly verify the page cache, and would be most of an idle node's work. */
const REST_MS_MIN = 10 * 60_000
const LOG_CHECK_INTERVAL_MS = 10_000
/** Limits the rows that `hasDamage` reads to less than 100 ms of work. */
const QUICK_CHECK_BYTES = 32 * 1024 * 1024
const RETRY_MS = 1000

export class Scrubber {
  readonly store: CheckedStore
  readonly log: DamageLog
  /** Rises whenever damage is found, so that a scan can tell whether it may have missed rows. */
  findings = 0
  readonly #context: ScrubContext
  #policy: RepairPolicy | undefined
  readonly #verified = new WeakSet<PendingDamage>()
  #isRepairing = false
  #isUnrepairable = false

  constructor(disk: Store, context: ScrubContext, onDamage: (range: KeyRange) => void) {
    const { report, logger, isStandalone = false } = context
    this.#context = context
    this.log = new DamageLog(report, logger, isStandalone)
    this.store = new CheckedStore(disk, damage => {
      this.findings++
      onDamage(damage)
      void this.#repairAll()
    })
    disk.files?.onDamage(({ file, ranges }) => {
      this.findings++
      if (ranges.length === 0) this.log.fileRepaired(file)
      for (const range of ranges) this.store.markDamaged(range)
    })
  }

  get unrepairedCount(): number {
    return this.store.isOpen ? this.store.pending.length + Number(this.#isUnrepairable) : 0
  }

  /** Runs until the store closes. */
  start(policy: RepairPolicy): void {
    this.#policy = policy
    void this.#repairAll()
    void this.#scrubRepeatedly(policy)
  }

  /** Reads rows for the repair of another copy. It never waits for this copy's repair, which may need the other one. */
  async readForRepair(range: KeyRange, isContinued: boolean): Promise<Omit<FetchedRows, 'isCurrent'>> {
    const { store } = this
    const isSuspect = (): boolean => store.pending.some(damage => overlaps(damage, range))
    await store.disk.flush()
    if (!isContinued) await store.disk.files?.verify(range)
    const wasSuspect = isSuspect()
    const rows = await store.disk.page(range.from, range.to, PAGE_ROWS)
    return { rows, isIntact: store.check(rows) && !wasSuspect && !isSuspect() }
  }

  /** Verifies all files and the first rows at full speed. */
  async hasDamage(): Promise<boolean> {
    const { store } = this
    if (this.unrepairedCount > 0) return true
    await store.disk.files?.verify(ALL_KEYS)
    let bytes = 0
    for await (const page of pagesIn(store.disk, ALL_KEYS)) {
      bytes += costOf(page)
      if (!store.check(page) || bytes > QUICK_CHECK_BYTES) break
    }
    return this.unrepairedCount > 0
  }

  /**
   * Yields the pages of a snapshot, and throws if that reveals new damage, whose repair has then begun. Damage that was already reported
   * passes, because a store without a good copy needs its backup most.
   */
  async *verified(pages: AsyncIterable<StorePage>): AsyncIterable<StorePage> {
    const { store, findings } = this
    const assertNoFindings = (): void => {
      if (this.findings > findings) throw new Error('the store is damaged and is being repaired; retry')
    }
    // Each attempt to salvage a file reopens the store, which ends the snapshot.
    if (!this.#isUnrepairable)
      await store.disk.files?.verify(ALL_KEYS).catch((error: unknown) => this.#failed(error))
    assertNoFindings()
    for await (const page of pages) {
      store.check(page)
      yield page
    }
    assertNoFindings()
    if (this.unrepairedCount > 0)
      this.#context.logger.warn('the backup contains damaged records; take another after the repair', {
        event: 'backup.damaged',
      })
  }

  async #scrubRepeatedly({ shedding }: RepairPolicy): Promise<void> {
    const { clock, report, scrubBytesPerSecond, scrubRestMsMin = REST_MS_MIN } = this.#context
    const { store } = this
    let passMs = 0
    const pace = async (bytes: number): Promise<void> => {
      const ms = (1000 * bytes) / scrubBytesPerSecond
      passMs += ms
      await pause(clock, ms)
      await shedding?.backgroundTurn()
      if (!store.isOpen) throw new Error('the store is closed')
    }
    report.stores.add(this)
    while (store.isOpen) {
      await this.#rest(Math.max(scrubRestMsMin, REST_RATIO * passMs))
      passMs = 0
      if (scrubBytesPerSecond > 0 && store.isOpen)
        await this.#scrub(pace).catch((error: unknown) => this.#failed(error))
    }
    report.stores.delete(this)
  }

  /** A crash would lose the writes in a log that another program has deleted, so that check does not wait for the next pass. */
  async #rest(restMs: number): Promise<void> {
    const { clock, scrubBytesPerSecond } = this.#context
    const { store } = this
    for (let ms = 0; ms < restMs && store.isOpen; ms += LOG_CHECK_INTERVAL_MS) {
      await pause(clock, LOG_CHECK_INTERVAL_MS)
      if (scrubBytesPerSecond > 0 && store.isOpen)
        await store.disk.files?.replaceLostLog().catch((error: unknown) => this.#failed(error))
    }
  }

  /** The rows' own checksums reveal damage that a compaction has copied into a valid block. */
  async #scrub(pace: (bytes: number) => Promise<void>): Promise<void> {
    const { store } = this
    let bytes = 0
    for await (const page of store.disk.files?.scan() ?? pagesIn(store.disk, ALL_KEYS)) {
      // A damaged version matters only if it is the current one.
      for (const [key, value] of page)
        if (isDamaged(key, value)) store.check([[key, await store.disk.get(key)]])
      bytes += page.length === 0 ? DELETIONS_COST_BYTES : costOf(page)
      if (bytes < STEP_BYTES) continue
      await pace(bytes)
      bytes = 0
    }
    this.#context.report.scrubPasses++
  }

  async #repairAll(): Promise<void> {
    const { store } = this
    const policy = this.#policy
    if (policy === undefined || this.#isRepairing) return
    this.#isRepairing = true
    while (store.isOpen && store.pending.length > 0) {
      const round = store.pending
      for (const damage of round)
        await this.#repair(damage, policy).catch((error: unknown) => this.#failed(error))
      const isStuck = round.every(damage => store.pending.includes(damage))
      if (isStuck) await pause(this.#context.clock, RETRY_MS)
    }
    this.#isRepairing = false
  }

  async #repair(damage: PendingDamage, policy: RepairPolicy): Promise<void> {
    const { store, log } = this
    if (!this.#verified.has(damage))
      await store.disk.files?.verify(damage).catch((error: unknown) => this.#failed(error))
    this.#verified.add(damage)
    await store.disk.flush()
    const isComplete = async (): Promise<boolean> =>
      !damage.hasGaps && !(await this.#damagedKeys(damage)).some(isReplicated)
    const isCorrected = isSingleKey(damage) && (await isComplete())
    const quality =
      isCorrected || replicatedPartsOf(damage).length === 0 ? 'good' : await this.#copy(damage, policy)
    if (quality !== 'good' && !(await isComplete()) && !policy.givesUp(damage, quality)) return

    const deleted = await store.repair(async () =>
      (await this.#damagedKeys(damage)).map(key => ({ type: 'del', key })),
    )
    const [undeletable] = await this.#damagedKeys(damage)
    if (undeletable !== undefined) throw corrupt(undeletable, 'its key is damaged')
    for (const { key } of deleted) {
      if (quality === 'good' && isReplicated(key)) log.discarded(rangeOfKey(key))
      else await policy.onUnrecoverable(rangeOfKey(key))
    }
    if (damage.hasGaps && !isSingleKey(damage)) {
      const rest = quality === 'good' ? intersection(damage, rangeOfPrefix(RETAINED_PREFIX)) : damage
      if (rest !== undefined) await policy.onUnrecoverable(rest)
    }
    store.clear(damage)
  }

  /** Tries each copy until one is good. */
  async #copy(damage: DamagedRange, policy: RepairPolicy): Promise<CopyQuality> {
    let best: CopyQuality = 'damaged'
    for (const fetch of policy.sources()) {
      let { quality, count } = await copyRows(this.store, fetch, damage, true)
      // A damaged row that a good copy lacks has a damaged key, so the row with the true key is missing, and could be anywhere.
      if (quality === 'good' && (await this.#damagedKeys(damage)).some(isReplicated)) {
        const rest = await copyRows(this.store, fetch, ALL_KEYS, false)
        count += rest.count
        if (rest.quality === 'unavailable') quality = rest.quality
      }
      if (count > 0) this.log.repaired(damage, count)
      if (quality === 'good') return quality
      if (quality === 'unavailable') best = quality
    }
    return best
  }

  async #damagedKeys(range: KeyRange): Promise<string[]> {
    const keys: string[] = []
    for await (const page of pagesIn(this.store.disk, range))
      for (const [key, value] of page) if (isDamaged(key, value)) keys.push(key)
    return keys
  }

  /** A store that cannot be repaired fails if another copy can take over. A sole copy keeps serving what it can. */
  #failed(error: unknown): void {
    if (!this.store.isOpen || this.#isUnrepairable) return
    const { logger } = this.#context
    const reason = errorMessage(error)
    if (systemErrorCode(error) !== 'STORE_CORRUPT')
      return logger.warn('cannot verify or repair the store; retrying', {
        event: 'storage.scrub-failed',
        reason,
      })
    this.#isUnrepairable = true
    logger.error('the store has damage that cannot be repaired in place; replace the disk', {
      event: 'storage.unrepairable',
      reason,
    })
    if (this.#policy?.sources().length !== 0) this.store.fail(error as Error)
  }
}

function costOf(page: StorePage): number {
  return page.reduce((sum, [, value]) => sum + Math.max(value.length, ROW_COST_BYTES), 0)
}
