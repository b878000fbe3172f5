/** Batches the lookups of user names. One query is in flight at a time, so a reconnect storm makes queries larger, not more numerous. */
import { Backoff } from '../../../core/backoff.ts'
import { errorMessage } from '../../../core/errors.ts'
import { ThrottledLog } from '../../../core/logging/throttled-log.ts'
import type { BasePorts } from '../../../core/ports/base-ports.ts'

export type Row = Readonly<Record<string, unknown>>

export interface UserLookup {
  /** Resolves with an error message if one of the names makes the query fail. Rejects if the database fails or times out. */
  find(names: readonly string[]): Promise<readonly Row[] | string>
  close(): void
}

export interface ReaderPorts extends BasePorts {
  /** Called once, before the first query. */
  openLookup(): Promise<UserLookup>
}

/** Receives the rows of one name, or the error that this name causes. */
type RowListener = (name: string, rows: readonly Row[] | string) => void
type Requests = Map<string, PromiseWithResolvers<boolean>>

export const NAMES_PER_QUERY = 500

export class RowReader {
  readonly stats = { queries: 0, failures: 0 }
  readonly #ports: ReaderPorts
  readonly #onRows: RowListener
  readonly #backoff: Backoff
  readonly #failures: ThrottledLog
  readonly #logins: Requests = new Map()
  readonly #background: Requests = new Map()
  #lookup: UserLookup | undefined
  #running: Promise<void> | undefined
  #isBackingOff = false
  #isClosed = false

  constructor(ports: ReaderPorts, onRows: RowListener) {
    this.#ports = ports
    this.#onRows = onRows
    this.#backoff = new Backoff(ports.clock, ports.random, 100, 2000)
    this.#failures = new ThrottledLog(ports.clock, (error, count) =>
      ports.logger.error('the user query failed; logins that need PostgreSQL are refused until it recovers', {
        event: 'auth.postgres-failed',
        error,
        count,
      }),
    )
  }

  /** Reads the name in a query that begins after this call. Resolves to false if the database fails. */
  readNow(name: string): Promise<boolean> {
    return this.#isBackingOff ? Promise.resolve(false) : this.#request(this.#logins, name)
  }

  /** Reads the name after the waiting logins, and retries until that succeeds. */
  async readEventually(name: string): Promise<void> {
    for (let isRead = false; !isRead;) isRead = await this.#request(this.#background, name)
  }

  /** Requests that are still waiting never resolve. */
  close(): void {
    this.#isClosed = true
    this.#lookup?.close()
    void this.#running?.then(() => this.#lookup?.close())
  }

  #request(requests: Requests, name: string): Promise<boolean> {
    const request = requests.getOrInsertComputed(name, () => Promise.withResolvers<boolean>())
    this.#running ??= this.#run()
    return request.promise
  }

  async #run(): Promise<void> {
    // Lets the other logins of this event loop turn join the first query.
    await new Promise<void>(resolve => this.#ports.clock.defer(resolve))
    while (!this.#isClosed && this.#logins.size + this.#background.size > 0) {
      const batch = take(this.#logins, NAMES_PER_QUERY)
      batch.push(...take(this.#background, NAMES_PER_QUERY - batch.length))
      try {
        await this.#read(batch.map(([name]) => name))
        for (const [, request] of batch) request.resolve(true)
        this.#backoff.reset()
      } catch (error) {
        if (this.#isClosed) break
        this.stats.failures++
        this.#failures.note(errorMessage(error))
        for (const [, request] of [...batch, ...take(this.#logins, Infinity)]) request.resolve(false)
        this.#isBackingOff = true
        await this.#backoff.pause()
        this.#isBackingOff = false
      }
    }
    this.#running = undefined
  }

  async #read(names: readonly string[]): Promise<void> {
    this.#lookup ??= await this.#ports.openLookup()
    this.stats.queries++
    const rows = await this.#lookup.find(names)
    if (typeof rows !== 'string') {
      const byName = Map.groupBy(rows, row => String(row['username']))
      for (const name of names) this.#onRows(name, byName.get(name) ?? [])
    } else if (names.length > 1) {
      // Bisects the batch, so that one client's name cannot fail the logins of others.
      await this.#read(names.slice(0, names.length >> 1))
      await this.#read(names.slice(names.length >> 1))
    } else {
      for (const name of names) this.#onRows(name, rows)
    }
  }
}

/** Removes and returns the oldest requests. */
function take(requests: Requests, count: number): [string, PromiseWithResolvers<boolean>][] {
  const taken = []
  for (const entry of requests) {
    if (taken.length >= count) break
    requests.delete(entry[0])
    taken.push(entry)
  }
  return taken
}
