/**
 * Writes bans again that the coordination store has lost because it was emptied or restored (PROTOCOL 14.2).
 *
 * A lifted ban leaves no record, so only the store's epoch tells a lost ban from one that was lifted while this node's watch was down.
 */
import { batches } from '../../core/collections/batches.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { CoordinationEntry, CoordinationOperation } from '../../core/ports/coordination-store.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import { isAtRevision, resultOf } from '../store/store-calls.ts'

const RETRY_MS = 250
const WRITES_PER_TRANSACTION = 50
/** A ban's key may be long and is sent twice. etcd refuses requests above 1.5 MiB by default. */
const KEY_BYTES_PER_TRANSACTION = 512 * 1024

/** A ban that this node knew, and that the store lacks or has with an earlier end. */
interface MissingBan {
  readonly value: Uint8Array
  /** Mod revision of the store's entry; 0 if there is none. */
  readonly atRevision: number
  /** The revision of the deletion, if the watch reported one. */
  readonly deletedAt?: number
  /** Called if the store lost nothing, so that an operator must have lifted or shortened the ban. */
  readonly onLifted?: () => void
}

export class BanRepair {
  /** By key. The owner removes an entry when the store has a newer value for it. */
  readonly missing = new Map<string, MissingBan>()
  readonly #context: Pick<CoordinationContext, 'store' | 'clock' | 'keys'>
  /** The epoch of the store in which the cached bans were last complete. */
  #epoch = 0
  #revision = 0
  /** True from a watch that went back in revisions until the epoch is raised. Writing earlier could hide the regression from the nodes. */
  #hasRegressed = false
  /** Counts the calls of `check`, so that a response which predates one is not trusted. */
  #checks = 0
  #isRunning = false
  #retry: Timer | undefined
  #isClosed = false

  constructor(context: Pick<CoordinationContext, 'store' | 'clock' | 'keys'>) {
    this.#context = context
  }

  /** Settles the entries of `missing`. Call it after each callback of the watch, with its revision. */
  check(revision: number): void {
    this.#hasRegressed ||= revision < this.#revision && this.missing.size > 0
    this.#revision = revision
    this.#checks++
    this.#run()
  }

  close(): void {
    this.#isClosed = true
    this.#retry?.cancel()
  }

  #run(): void {
    if (this.#isRunning || this.#isClosed) return
    this.#isRunning = true
    this.#retry?.cancel()
    const checks = this.#checks
    void this.#settle(checks)
      .catch(() => false)
      .then(isSettled => {
        this.#isRunning = false
        if (this.#checks !== checks) this.#run()
        else if (!isSettled && !this.#isClosed)
          this.#retry = this.#context.clock.schedule(RETRY_MS, () => this.#run())
      })
  }

  /** Returns false if it must be called again. */
  async #settle(checks: number): Promise<boolean> {
    const { store, keys } = this.#context
    const { entry } = await store.get(keys.epoch)
    if (this.#checks !== checks || entry === undefined) return false
    const epoch = Number(new TextDecoder().decode(entry.value))
    const isNewEpoch = epoch > this.#epoch
    if (!isNewEpoch && this.missing.size > 0 && (this.#hasRegressed || epoch < this.#epoch)) return false
    for (const [key, ban] of this.missing) {
      if (isLost(ban, entry, isNewEpoch)) continue
      this.missing.delete(key)
      ban.onLifted?.()
    }
    while (this.missing.size > 0) {
      const [batch = []] = batches(this.missing, WRITES_PER_TRANSACTION, KEY_BYTES_PER_TRANSACTION, ([key]) =>
        Buffer.byteLength(key),
      )
      resultOf(await store.transact({ compare: [], success: batch.map(putIfUnchanged), failure: [] }))
      for (const [key, ban] of batch) if (this.missing.get(key) === ban) this.missing.delete(key)
      // The watch may have added entries, which have not been judged yet.
      if (this.#checks !== checks && this.missing.size > 0) return false
    }
    this.#epoch = epoch
    this.#hasRegressed = false
    return true
  }
}

/** A deletion that the watch reported was a loss only if the epoch was deleted too, as by `etcdctl del --prefix`. */
function isLost({ deletedAt }: MissingBan, epoch: CoordinationEntry, isNewEpoch: boolean): boolean {
  return deletedAt === undefined ? isNewEpoch : epoch.createRevision > deletedAt
}

function putIfUnchanged([key, { value, atRevision }]: readonly [string, MissingBan]): CoordinationOperation {
  const compare = [isAtRevision(key, atRevision)]
  return {
    type: 'transaction',
    transaction: { compare, success: [{ type: 'put', key, value }], failure: [] },
  }
}
