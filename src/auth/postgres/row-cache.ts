/** The rows of the users with a session on this member, which are reread periodically, and of other recent logins. */
import { isDeepStrictEqual } from 'node:util'
import type { Timer } from '../../../core/ports/clock.ts'
import type { UserRecord } from '../../../core/ports/directory.ts'
import type { DatabaseUser } from '../directory/listed-user.ts'
import type { UserListeners } from '../directory/user-listeners.ts'
import { NAMES_PER_QUERY, RowReader, type ReaderPorts } from './row-reader.ts'
import { userOfRows } from './user-row.ts'

export interface CachedRow {
  /** Undefined if there is no row with a password, and a string if the row is invalid. The object is replaced only when the row changes. */
  readonly user: UserRecord | string | undefined
  readAtMs: number
  /** When a wrong password last caused a read. */
  retriedAtMs: number
}

const UNUSED_ROWS_KEPT = 10_000

export class RowCache {
  readonly reader: RowReader
  readonly #ports: ReaderPorts
  readonly #listeners: UserListeners
  readonly #refreshMs: number
  /** In the order in which they were read. */
  readonly #rows = new Map<string, CachedRow>()
  /** The users whose restored or migrated sessions wait for a first read. */
  readonly #awaited = new Set<string>()
  #evictAbove = 2 * UNUSED_ROWS_KEPT
  #timer: Timer | undefined
  #isRefreshing = false

  constructor(ports: ReaderPorts, listeners: UserListeners, refreshMs: number) {
    this.#ports = ports
    this.#listeners = listeners
    this.#refreshMs = refreshMs
    this.reader = new RowReader(ports, (name, rows) =>
      this.#store(name, typeof rows === 'string' ? rows : userOfRows(rows)),
    )
  }

  start(): void {
    // Connects before the first logins arrive, and logs a wrong URL or query at once.
    void this.reader.readNow('')
    this.#timer = this.#ports.clock.repeat(this.#refreshMs, () => void this.#refreshAll())
  }

  close(): void {
    this.#timer?.cancel()
    this.reader.close()
  }

  get(name: string): CachedRow | undefined {
    return this.#rows.get(name)
  }

  /**
   * Returns the row that decides a session's rights, or else reads it and then notifies the listeners. A row that was cached before the
   * session arrived does not count: unused rows are not refreshed, and an outdated one could make the session drop messages.
   */
  forSession(name: string, grant: DatabaseUser): CachedRow | undefined {
    if (grant.row === undefined) grant.restoredAtMs ??= this.#ports.clock.now()
    const row = this.#rows.get(name)
    if (row !== undefined && row.readAtMs >= (grant.restoredAtMs ?? -Infinity)) return row
    if (!this.#awaited.has(name)) void this.reader.readEventually(name)
    this.#awaited.add(name)
    return undefined
  }

  /** Asks the database. Resolves with undefined if it fails. */
  async hasUser(name: string): Promise<boolean | undefined> {
    return (await this.reader.readNow(name)) ? typeof this.get(name)?.user === 'object' : undefined
  }

  /** Resolves when the user's current row is in effect. Until then, the cached row serves no login. */
  async refresh(name: string): Promise<void> {
    const cached = this.#rows.get(name)
    if (cached !== undefined) cached.readAtMs = -Infinity
    if (!(await this.reader.readNow(name))) await this.reader.readEventually(name)
    await this.#listeners.announce({ changed: [name], deleted: [] })
  }

  async #refreshAll(): Promise<void> {
    if (this.#isRefreshing) return
    this.#isRefreshing = true
    const names = [...this.#listeners.usernames()].filter(name => this.#rows.has(name))
    while (names.length > 0)
      await Promise.all(names.splice(-NAMES_PER_QUERY).map(name => this.reader.readEventually(name)))
    this.#isRefreshing = false
  }

  #store(name: string, user: CachedRow['user']): void {
    const before = this.#rows.get(name)
    const isSame = before !== undefined && isDeepStrictEqual(before.user, user)
    this.#rows.delete(name)
    this.#rows.set(name, {
      user: isSame ? before.user : user,
      readAtMs: this.#ports.clock.now(),
      retriedAtMs: before?.retriedAtMs ?? -Infinity,
    })
    if (this.#awaited.delete(name) || (before !== undefined && !isSame))
      void this.#listeners.announce({ changed: [name], deleted: [] })
    if (this.#rows.size > this.#evictAbove) this.#evict()
  }

  #evict(): void {
    const used = this.#listeners.usernames()
    const unused = [...this.#rows.keys()].filter(name => !used.has(name))
    for (const name of unused.slice(0, -UNUSED_ROWS_KEPT)) this.#rows.delete(name)
    this.#evictAbove = this.#rows.size + UNUSED_ROWS_KEPT
  }
}
