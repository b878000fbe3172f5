/**
 * Keeps a member's cache equal to the stored directory, and writes the cache back if the store has lost data.
 *
 * Only the head is watched, because a watch lists its whole prefix whenever its stream breaks. Invariant: the cache's sequence number
 * never decreases.
 */
import { Backoff, pause } from '../../core/backoff.ts'
import { GrapevineError } from '../../core/errors.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { CoordinationWatch } from '../../core/ports/coordination-store.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import { withRetries, watchEntries } from '../store/store-calls.ts'
import type { DirectoryCache } from './directory-cache.ts'
import { decodeHead, readDirectory, rewriteDirectory } from './stored-directory.ts'

export interface FollowerContext extends Omit<CoordinationContext, 'nodeId'> {
  /** Resolves to false until the cluster has noticed that the store was replaced. Earlier writes could hide its lower revision. */
  mayRepair(): Promise<boolean>
}

const FIRST_READ_TIMEOUT_MS = 30_000
const WATCH_LAG_MS = 250

export class DirectoryFollower {
  readonly #context: FollowerContext
  readonly #cache: DirectoryCache
  readonly #backoff: Backoff
  #watch: CoordinationWatch | undefined
  #retry: Timer | undefined
  #running: Promise<unknown> = Promise.resolve()
  /** The synchronization that has not begun yet, which all new callers share. */
  #queued: Promise<number> | undefined

  constructor(context: FollowerContext, cache: DirectoryCache) {
    this.#context = context
    this.#cache = cache
    this.#backoff = new Backoff(context.clock, context.random, 100, 2000)
  }

  /** Resolves after the first read. Rejects with COORDINATION_UNAVAILABLE. */
  async start(): Promise<void> {
    const { store, keys } = this.#context
    await withRetries(this.#context, FIRST_READ_TIMEOUT_MS, () => this.synchronize())
    this.#watch = store.watch(keys.directoryHead, {
      onReset: ([entry]) => this.#observe(entry?.value),
      onEvents: events => {
        for (const event of events) this.#observe(event.type === 'put' ? event.entry.value : undefined)
      },
    })
  }

  close(): void {
    this.#watch?.close()
    this.#watch = undefined
    this.#retry?.cancel()
  }

  /**
   * Makes the cache and the store agree, and resolves with the head's mod revision at that moment. Rejects with COORDINATION_UNAVAILABLE.
   */
  synchronize(): Promise<number> {
    if (this.#queued !== undefined) return this.#queued
    this.#queued = this.#running.then(() => {
      this.#queued = undefined
      return this.#reconcile()
    })
    this.#running = this.#queued.then(
      () => this.#backoff.reset(),
      () => this.#retryLater(),
    )
    return this.#queued
  }

  #observe(head: Uint8Array | undefined): void {
    if (!this.#cache.advance(decodeHead(head))) void this.synchronize()
  }

  #retryLater(): void {
    if (this.#watch === undefined) return
    this.#retry?.cancel()
    this.#retry = this.#context.clock.schedule(this.#backoff.next(), () => void this.synchronize())
  }

  async #reconcile(): Promise<number> {
    const { store, keys } = this.#context
    for (;;) {
      const before = this.#cache.head
      const { entry } = await store.get(keys.directoryHead)
      const stored = decodeHead(entry?.value)
      const revision = entry?.modRevision ?? 0
      if (this.#cache.advance(stored)) return revision
      // If the cache advanced during the read, an older head is no evidence of lost data.
      if (this.#cache.head !== before) continue
      if ((stored?.sequence ?? 0) < this.#cache.sequence) await this.#repair(revision)
      else if (!(await this.#isCatchingUp())) await this.#reload()
    }
  }

  /** During a burst of writes the watch lags behind the store. Waiting for it is much cheaper than a full read. */
  async #isCatchingUp(): Promise<boolean> {
    const before = this.#cache.head
    if (this.#watch !== undefined) await pause(this.#context.clock, WATCH_LAG_MS)
    return this.#cache.head !== before
  }

  /** Reads the whole directory. Heads that arrive meanwhile are applied afterwards, or a stream of writes would cause read after read. */
  async #reload(): Promise<void> {
    const { store, keys } = this.#context
    const later: Uint8Array[] = []
    const watch = watchEntries(store, keys.directoryHead, ({ value }) => later.push(value))
    const { head, texts } = await readDirectory(this.#context).finally(() => watch.close())
    if (head !== undefined && head.sequence >= this.#cache.sequence) this.#cache.replace(head, texts)
    for (const value of later) this.#cache.advance(decodeHead(value))
  }

  async #repair(headRevision: number): Promise<void> {
    if (!(await this.#context.mayRepair()))
      throw new GrapevineError(
        'COORDINATION_UNAVAILABLE',
        'the coordination store has lost data, and the directory is not repaired yet; try again',
      )
    const { head, sequence } = this.#cache
    await rewriteDirectory(this.#context, { head, texts: this.#cache.snapshot() }, headRevision)
    this.#context.logger.warn(
      'the coordination store had lost changes to users and roles; they were restored from the cache of this node',
      { event: 'directory.repaired', sequence },
    )
  }
}
