/** Writes to the directory. Each write changes its records and replaces the head by compare-and-swap, in one transaction. */
import { Backoff } from '../../core/backoff.ts'
import { GrapevineError } from '../../core/errors.ts'
import { type Directory, type DirectoryChange, type DirectoryHead } from '../../core/ports/directory.ts'
import { oneAtATime } from '../../core/promises.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import { encodeRecord } from '../records/json-record.ts'
import type { ClusterEpoch } from '../store/cluster-epoch.ts'
import { isAbsent, isAtRevision, newNonce, resultOf } from '../store/store-calls.ts'
import { pathOf, textOf, type DirectoryCache } from './directory-cache.ts'
import { DirectoryFollower } from './directory-follower.ts'
import { decodeHead, readDirectory, recordOperation, rewriteDirectory } from './stored-directory.ts'

interface DirectoryContext extends Omit<CoordinationContext, 'nodeId'> {
  readonly epoch: Pick<ClusterEpoch, 'current' | 'isCurrent' | 'isSettling' | 'awaited'>
}

/** How long a write may wait for earlier writes, and retry after conflicts with other members. */
const WRITE_TIMEOUT_MS = 10_000
/** Time after a replacement of the store in which a member with a newer cache can begin its repair. */
const REPAIR_GRACE_MS = 2000

export class ClusterDirectory implements Directory {
  readonly cache: DirectoryCache
  readonly follower: DirectoryFollower
  readonly #context: DirectoryContext
  readonly #writeInTurn = oneAtATime(this.#write.bind(this))

  constructor(context: DirectoryContext, cache: DirectoryCache) {
    this.#context = context
    this.cache = cache
    this.follower = new DirectoryFollower({ ...context, mayRepair: () => this.#isEpochCurrent() }, cache)
  }

  write(plan: () => readonly DirectoryChange[]): Promise<DirectoryHead | undefined> {
    return this.#writeInTurn(plan, this.#context.clock.now() + WRITE_TIMEOUT_MS)
  }

  async receive(head: DirectoryHead): Promise<void> {
    if (!this.cache.advance(head) && this.cache.sequence <= head.sequence) await this.follower.synchronize()
    await this.cache.settled
  }

  /** Puts every stored change into effect. It does not wait for the repair of a store that has lost data. */
  async catchUp(): Promise<void> {
    const { store, keys } = this.#context
    const head = decodeHead((await store.get(keys.directoryHead)).entry?.value)
    if (head !== undefined) await this.receive(head)
  }

  async #write(
    plan: () => readonly DirectoryChange[],
    deadlineMs: number,
  ): Promise<DirectoryHead | undefined> {
    const { clock, random, epoch } = this.#context
    for (
      const backoff = new Backoff(clock, random, 5, 200);
      clock.now() < deadlineMs;
      await backoff.pause()
    ) {
      // After the store has lost data, a node that has not returned yet may have the newest cache.
      if (!(await this.#isEpochCurrent()) || epoch.isSettling(REPAIR_GRACE_MS) || epoch.awaited.length > 0)
        continue
      const headRevision = await this.follower.synchronize()
      const changes = plan().map(change => this.#withCreationTime(change))
      if (changes.length === 0) return this.cache.head
      this.cache.assertFits(changes)
      const head = await this.#commit(changes, headRevision)
      if (head !== undefined) return head
    }
    throw new GrapevineError(
      'COORDINATION_UNAVAILABLE',
      epoch.awaited.length === 0
        ? 'the directory is busy or being repaired; try again'
        : `the coordination store was replaced, and the directory is read-only until ${epoch.awaited.join(', ')} return; for a permanently lost node, run grapevine nodes forget`,
    )
  }

  #withCreationTime(change: DirectoryChange): DirectoryChange {
    const { kind, name, record } = change
    if (record === undefined || (kind !== 'users' && kind !== 'tenants')) return change
    const current = this.cache.get(kind, name)
    const createdAtMs =
      current === undefined ? Math.floor(this.#context.clock.wallNow()) : current.createdAtMs
    return { kind, name, record: { ...record, createdAtMs } }
  }

  /** Resolves with undefined if another writer came first. */
  async #commit(
    changes: readonly DirectoryChange[],
    headRevision: number,
  ): Promise<DirectoryHead | undefined> {
    const { store, keys, random } = this.#context
    const previous = this.cache.head
    const head = {
      id: previous?.id ?? newNonce(random),
      sequence: this.cache.sequence + 1,
      nonce: newNonce(random),
      parent: previous?.nonce ?? '',
      changes,
    }
    if (previous === undefined) await this.#removeLeftovers(headRevision)
    const outcome = await store.transact({
      compare: [isAtRevision(keys.directoryHead, headRevision), isAbsent(keys.directoryLock)],
      success: [
        ...changes.map(change => recordOperation(keys, pathOf(change), textOf(change, head.sequence))),
        { type: 'put', key: keys.directoryHead, value: encodeRecord(head) },
      ],
      failure: [],
    })
    if (!resultOf(outcome).succeeded) return undefined
    this.cache.advance(head)
    return head
  }

  /** Deletes the records of an interrupted restore, which the first head would otherwise put into effect. */
  async #removeLeftovers(headRevision: number): Promise<void> {
    const { head, texts } = await readDirectory(this.#context)
    if (head === undefined && texts.size > 0)
      await rewriteDirectory(this.#context, { head, texts: new Map() }, headRevision)
  }

  async #isEpochCurrent(): Promise<boolean> {
    const { epoch } = this.#context
    return epoch.current > 0 && (await epoch.isCurrent())
  }
}
