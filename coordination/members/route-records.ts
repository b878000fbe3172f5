/**
 * Stores each incarnation's interest as opaque records under `routes/` in the coordination store, on that incarnation's lease.
 *
 * Every write compares and changes a `head` key, so a write of unknown outcome can be retried and can never overwrite a
 * newer one. Invariant: an incarnation's records are the result of its writes since `clear`, in order, or else the next
 * write returns `lost`.
 */
import type { Incarnation, NodeId } from '../../core/ids.ts'
import type { CoordinationEntry, CoordinationOperation } from '../../core/ports/coordination-store.ts'
import type {
  InterestRecord,
  InterestRecordChange,
  InterestRecords,
  InterestRecordWatcher,
} from '../../core/ports/interest-records.ts'
import { Backoff } from '../../core/backoff.ts'
import { entryOf, isAbsent, isAtRevision, isPresent, isTransient, newNonce } from '../store/store-calls.ts'
import type { CoordinationContext } from '../coordination-context.ts'

interface RecordsContext extends Omit<CoordinationContext, 'logger' | 'store'> {
  readonly store: Pick<CoordinationContext['store'], 'range' | 'transact' | 'watch'>
  /** This process's incarnation; 0 before it is allocated. */
  readonly incarnation: () => Incarnation
  /** The lease to attach writes to; undefined while the node has none or is suspended. */
  readonly leaseId: () => string | undefined
  /** Called with the bytes of the keys and values that a write has put. */
  readonly onWritten?: (bytes: number) => void
}

/** Maximum deletions per transaction of `clear`. */
const DELETIONS_MAX = 96
/** About 1 MiB of Bloom filter segments, so that a slow store can return a page before the request's deadline. */
const PAGE_ENTRIES = 256
const HEAD = 'head'

export class RouteRecords implements InterestRecords {
  readonly stats = {
    /** Transactions that wrote interest records, not counting the deletions by `clear`. */
    writes: 0,
    bytesWritten: 0,
    /** Writes refused because the store was full. */
    refused: 0,
  }
  readonly #context: RecordsContext
  readonly #backoff: Backoff
  /** Mod revision of the `head` key, which every write compares, as last written; 0 after `clear`. */
  #head = 0
  /** The lease of everything written since `clear`. */
  #leaseId: string | undefined
  #isClosed = false

  constructor(context: RecordsContext) {
    this.#context = context
    this.#backoff = new Backoff(context.clock, context.random, 100, 3000)
  }

  async clear(): Promise<boolean> {
    while (!this.#isClosed) {
      try {
        if (await this.#deleteListed()) {
          this.#head = 0
          this.#leaseId = undefined
          return true
        }
        continue
      } catch (error) {
        if (this.#isClosed) break
        if (!isTransient(error)) throw error
      }
      await this.#backoff.pause()
    }
    return false
  }

  async write(changes: readonly InterestRecordChange[]): Promise<'done' | 'lost' | 'full'> {
    const { clock } = this.#context
    const nonce = newNonce(this.#context.random)
    const head = { name: HEAD, value: new TextEncoder().encode(`${nonce} ${clock.wallNow()}`) }
    while (!this.#isClosed) {
      const answer = await this.#attempt([...changes, head], nonce)
      if (answer !== undefined) {
        this.#backoff.reset()
        return answer
      }
      await this.#backoff.pause()
    }
    return 'lost'
  }

  async read(
    nodeId: NodeId,
    incarnation: Incarnation,
    prefix: string,
  ): Promise<readonly InterestRecord[] | undefined> {
    const { store, keys } = this.#context
    const root = keys.routesOf(nodeId, incarnation)
    try {
      const { entries } = await store.range(root + prefix, PAGE_ENTRIES)
      return entries.map(entry => toRecord(root, entry))
    } catch (error) {
      if (this.#isClosed || isTransient(error)) return undefined
      throw error
    }
  }

  watch(
    nodeId: NodeId,
    incarnation: Incarnation,
    prefix: string,
    watcher: InterestRecordWatcher,
  ): { close(): void } {
    const { store, keys } = this.#context
    const root = keys.routesOf(nodeId, incarnation)
    return store.watch(root + prefix, {
      onReset: entries => watcher.onReset(entries.map(entry => toRecord(root, entry))),
      onEvents: events => {
        const put: InterestRecord[] = []
        for (const event of events) if (event.type === 'put') put.push(toRecord(root, event.entry))
        if (put.length > 0) watcher.onPut(put)
      },
    })
  }

  close(): void {
    this.#isClosed = true
  }

  /** Lists the records and tries to delete them. Returns true if there were none to delete. */
  async #deleteListed(): Promise<boolean> {
    const { store, keys, nodeId, incarnation } = this.#context
    const { entries } = await store.range(keys.routesOf(nodeId, incarnation()), PAGE_ENTRIES)
    if (entries.length === 0) return true
    // Delete the head first, so that a delayed write that compares the head's revision fails.
    const head = entries.findIndex(({ key }) => key === this.#key(HEAD))
    const ordered =
      head === -1 ? entries : [entries[head] as CoordinationEntry, ...entries.toSpliced(head, 1)]
    for (let at = 0; at < ordered.length && !this.#isClosed; at += DELETIONS_MAX) {
      const success = ordered
        .slice(at, at + DELETIONS_MAX)
        .map(({ key }) => ({ type: 'delete', key }) as const)
      const outcome = await store.transact({ compare: [], success, failure: [] })
      if (outcome.outcome === 'done') continue
      await this.#backoff.pause()
      break
    }
    return false
  }

  /** Attempts one write. Returns undefined if it should be retried. */
  async #attempt(
    changes: readonly InterestRecordChange[],
    nonce: string,
  ): Promise<'done' | 'lost' | 'full' | undefined> {
    const { store, keys, nodeId, incarnation, leaseId: lease } = this.#context
    const leaseId = lease()
    if (leaseId === undefined) return undefined
    this.#leaseId ??= leaseId
    // The lease has changed. The records written so far end with the old lease, so the caller must write them all again.
    if (leaseId !== this.#leaseId) return 'lost'
    const headKey = this.#key(HEAD)
    const isFree = this.#head === 0 ? isAbsent(headKey) : isAtRevision(headKey, this.#head)
    const outcome = await store.transact({
      compare: [isPresent(keys.member(nodeId, incarnation())), isFree],
      success: changes.map(({ name, value }): CoordinationOperation => {
        const key = this.#key(name)
        return value === undefined ? { type: 'delete', key } : { type: 'put', key, value, leaseId }
      }),
      failure: [{ type: 'get', key: headKey }],
    })
    if (outcome.outcome !== 'done') {
      // The write may have been applied; the next attempt then finds this nonce in the head.
      if (outcome.isRefusal !== true || !isFull(outcome.reason)) return undefined
      this.stats.refused++
      return 'full'
    }
    const { result } = outcome
    if (result.succeeded) {
      this.#wrote(changes, result.revision)
      return 'done'
    }
    const entry = entryOf(result.results[0])
    if (entry !== undefined && new TextDecoder().decode(entry.value).startsWith(`${nonce} `)) {
      this.#wrote(changes, entry.modRevision)
      return 'done'
    }
    // With nothing written yet, nothing is lost: the node is just not registered at the moment.
    return this.#head === 0 && entry === undefined ? undefined : 'lost'
  }

  #wrote(changes: readonly InterestRecordChange[], revision: number): void {
    this.#head = revision
    this.stats.writes++
    let bytes = 0
    for (const { name, value } of changes) {
      if (value !== undefined) bytes += this.#key(name).length + value.length
    }
    this.stats.bytesWritten += bytes
    this.#context.onWritten?.(bytes)
  }

  #key(name: string): string {
    const { keys, nodeId, incarnation } = this.#context
    return keys.routesOf(nodeId, incarnation()) + name
  }
}

function toRecord(root: string, { key, value }: CoordinationEntry): InterestRecord {
  return { name: key.slice(root.length), value }
}

/** Matches etcd's "mvcc: database space exceeded". */
function isFull(reason: string): boolean {
  return reason.includes('space exceeded')
}
