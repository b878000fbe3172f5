import { errorMessage, GrapevineError } from '../../../core/errors.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type {
  DamagedRange,
  FileDamage,
  KeyRange,
  StoreFiles,
  StorePage,
} from '../../../core/ports/storage/store.ts'
import { damageRow } from '../integrity/row-kinds.ts'
import { assertUnlocked, corrupt, openLevel, unwritable, type LevelDatabase } from '../level-database.ts'
import { LevelPageThread } from '../level-page-thread.ts'
import { LevelFiles } from './level-files.ts'
import { ALL_KEYS } from '../../../core/key-ranges.ts'
import { Table } from './level-table.ts'
import { rowsOf } from './salvage-table.ts'

export interface SalvageOptions {
  /** Decides whether a salvage may give up rows in this range. Without it, damaged files are never changed. */
  readonly mayLose?: ((range: DamagedRange) => boolean) | undefined
  readonly clock: Clock
  readonly writeBufferBytes?: number
}

/** An open LevelDB that closes, salvages its files and reopens when they are damaged. Reads fail meanwhile. */
export class SalvagingLevel implements StoreFiles {
  database!: LevelDatabase
  pageThread!: LevelPageThread
  /** Set while the database is closed for a salvage. Never rejects. */
  reopened: Promise<void> | undefined
  /** True if a salvage may have changed rows. */
  isAltered = false
  readonly #dir: string
  readonly #files: LevelFiles
  readonly #options: SalvageOptions
  #salvage: Promise<void> | undefined
  readonly #unreported: FileDamage[] = []
  #report = (damage: FileDamage): void => void this.#unreported.push(damage)
  #isClosed = false

  private constructor(dir: string, options: SalvageOptions) {
    this.#dir = dir
    this.#files = new LevelFiles(dir)
    this.#options = options
  }

  /** Throws like `openLevel`. Verifies the files first, because a compaction would give damaged blocks valid checksums. */
  static async open(dir: string, options: SalvageOptions): Promise<SalvagingLevel> {
    const level = new SalvagingLevel(dir, options)
    try {
      const damaged = await level.#files.findDamaged(ALL_KEYS)
      if (options.mayLose === undefined) {
        if (damaged !== undefined) throw level.#unsalvageable(damaged.file)
      } else if (damaged !== undefined || (await level.#files.damagedLogs()).length > 0) {
        await level.#salvageFiles()
      }
      await level.#open()
    } catch (error) {
      throw error instanceof GrapevineError ? error : unwritable(dir, errorMessage(error), error)
    }
    return level
  }

  onDamage(listener: (damage: FileDamage) => void): void {
    this.#report = listener
    for (const damage of this.#unreported.splice(0)) listener(damage)
  }

  async verify(range: KeyRange): Promise<void> {
    await this.reopened
    const { database } = this
    const damaged = await this.#files.findDamaged(range)
    if (damaged === undefined || database !== this.database) return
    if (!damaged.isSalvageable) throw this.#unsalvageable(damaged.file)
    await this.salvage()
  }

  /** Bypasses LevelDB, which can abort the process when it reads a damaged block. */
  async *scan(): AsyncIterable<StorePage> {
    await this.reopened
    await this.#replaceDamagedLogs(false)
    const missing = await this.#files.missingTable()
    if (missing !== undefined) throw corrupt(this.#dir, `its file ${missing} is missing`)
    for await (const table of this.#files.tables(ALL_KEYS)) {
      // The scan is slow, so the file may have been salvaged since it began.
      if (!(table instanceof Table)) await this.verify(ALL_KEYS)
      else if (!(yield* rowsOf(table))) throw corrupt(this.#dir, 'a compaction has copied a damaged key')
    }
  }

  async replaceLostLog(): Promise<void> {
    await this.reopened
    if (await this.#files.mayHaveLostLog()) await this.#replaceDamagedLogs(false)
  }

  /** Rejects with STORE_CORRUPT if damage remains. The database is open again even then. */
  salvage(): Promise<void> {
    if (this.#isClosed) return Promise.reject(new Error('the store is closed'))
    this.#salvage ??= this.#reopen().finally(() => (this.#salvage = this.reopened = undefined))
    this.reopened = this.#salvage.catch(() => undefined)
    return this.#salvage
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await this.reopened
    await this.#close()
  }

  async #reopen(): Promise<void> {
    await this.#close()
    await this.#salvageFiles().finally(() => this.#open())
  }

  async #salvageFiles(): Promise<void> {
    const { mayLose } = this.#options
    if (mayLose === undefined) throw corrupt(this.#dir, 'one of its files has invalid data')
    await assertUnlocked(this.#dir)
    const [refused] = await this.#files.salvage(mayLose, damage => this.#report(damage))
    if (refused !== undefined) throw this.#unsalvageable(refused)
  }

  async #open(): Promise<void> {
    const ranges = await this.#files.recordedRanges()
    this.database = await openLevel(this.#dir, this.#options.writeBufferBytes)
    this.pageThread = new LevelPageThread(this.database, this.#options.clock)
    this.isAltered ||= ranges.length > 0
    await this.database.batch(ranges.map(damageRow), { sync: true })
    await this.#files.forgetRanges()
  }

  async #close(): Promise<void> {
    // If this fails, the next opening finds the damage.
    await this.#replaceDamagedLogs(this.#isClosed).catch(() => undefined)
    await this.pageThread.close()
    await this.database.close()
  }

  /** An open database has the content of its logs in memory. Any manual compaction writes that to a table, and deletes the logs. */
  async #replaceDamagedLogs(isIdle: boolean): Promise<void> {
    const logs = await this.#unusableLogs(isIdle)
    if (logs.length === 0) return
    await this.database.compactRange('\0', '\0')
    const remaining = await this.#unusableLogs(isIdle)
    for (const file of logs) if (!remaining.includes(file)) this.#report({ file, ranges: [] })
  }

  async #unusableLogs(isIdle: boolean): Promise<string[]> {
    const damaged = await this.#files.damagedLogs()
    const lost = await this.#files.lostLog(isIdle)
    return lost === undefined || damaged.includes(lost) ? damaged : [...damaged, lost]
  }

  #unsalvageable(file: string): GrapevineError {
    return corrupt(this.#dir, `its file ${file} has invalid data`)
  }
}
