/**
 * The `restarting/<node>` key, with which a stopping or starting node asks its replica host to postpone failover (PROTOCOL 16.10).
 *
 * It is written at a planned stop and before the journal is loaded, on a lease of its own that lasts `sessions.restartGraceMs` and is
 * renewed while the node drains or loading makes progress. It counts the starts since the node last served, so that a crash loop cannot
 * postpone failover forever. The key is advisory: without it, failover only begins sooner. No method rejects. At process start,
 * `writeEarlyRestartNotice` creates the key if it is absent, with a TTL that may be shorter.
 */
import { errorMessage } from '../../core/errors.ts'
import type { NodeId } from '../../core/ids.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { CoordinationEntry } from '../../core/ports/coordination-store.ts'
import { decodeReplicaRecord } from '../records/replica-record.ts'
import { isAtRevision, resultOf } from '../store/store-calls.ts'
import { encodeRecord, parseRecord } from '../records/json-record.ts'
import type { CoordinationContext } from '../coordination-context.ts'

type RestartNoticeContext = Pick<CoordinationContext, 'store' | 'clock' | 'logger' | 'keys'>

interface WrittenNotice {
  /** Undefined until a write has succeeded. */
  leaseId: string | undefined
  readonly renewals: Timer
}

/** The notice is ignored once it counts more than this many starts that never reached serving. */
const STARTS_MAX = 3
const RENEWALS_PER_GRACE = 5
/** Short, so that nearly the whole grace period remains whenever the process ends. */
const STOP_RENEWAL_INTERVAL_MS = 1000

/** True if the `restarting/<node>` entry obliges the replica host to wait. */
export function postponesFailover(entry: CoordinationEntry | undefined): boolean {
  return entry !== undefined && startsOf(entry) <= STARTS_MAX
}

/** `createdBy` identifies the starting process that created the notice; later starts keep it. A planned stop has none. */
export function encodeRestartNotice(starts: number, createdBy?: string): Uint8Array {
  return encodeRecord({ starts, createdBy })
}

export class RestartNotice {
  readonly #context: RestartNoticeContext
  readonly #graceMs: number
  readonly #processId: string
  /** The lease and renewal timer of the current notice, until `stopRenewing` or `withdraw`. */
  #written: WrittenNotice | undefined

  constructor(context: RestartNoticeContext, graceMs: number, processId = '') {
    this.#context = context
    this.#graceMs = graceMs
    this.#processId = processId
  }

  /** Writes the notice for a planned stop, and renews it until `stopRenewing`. Withdraws it if `isStopping` becomes false. */
  async announceStop(nodeId: NodeId, isStopping: () => boolean): Promise<void> {
    const { store, clock } = this.#context
    let isWriting = true
    const write = async (): Promise<void> => {
      if (written.leaseId === undefined || (await store.keepAlive(written.leaseId)) === 'expired')
        written.leaseId = await this.#put(nodeId, encodeRestartNotice(0))
    }
    const renew = async (): Promise<void> => {
      if (isWriting) return
      isWriting = true
      await (isStopping() ? write().catch(() => undefined) : this.withdraw())
      isWriting = false
    }
    this.stopRenewing()
    const renewals = clock.repeat(STOP_RENEWAL_INTERVAL_MS, () => void renew())
    const written: WrittenNotice = (this.#written = { leaseId: undefined, renewals })
    await this.#attempt(write)
    isWriting = false
  }

  /**
   * Writes the notice at startup if this disk is current and has a replica. Renews it while `progress()` changes. It counts at least
   * `crashes` starts, because the count in the key is lost when the node serves briefly or the key expires.
   */
  async announceStart(nodeId: NodeId, dataDirId: string, progress: () => number, crashes = 0): Promise<void> {
    const { store, keys, clock } = this.#context
    await this.#attempt(async () => {
      const key = keys.restarting(nodeId)
      const [{ entry }, { entry: earlier }] = await Promise.all([
        store.get(keys.replicaRecord(nodeId)),
        store.get(key),
      ])
      const record = entry && decodeReplicaRecord(entry)
      const [disk] = dataDirId.split('.')
      if (record === undefined || record.disks.at(-1) !== disk || record.replicas.length === 0) {
        // Delete any earlier notice: there is nothing to postpone, or this is a replacement machine, which waits for the failover.
        if (earlier !== undefined) await store.revokeLease(earlier.leaseId)
        return
      }
      const starts = Math.max(crashes, (earlier === undefined ? 0 : startsOf(earlier)) + 1)
      const createdBy = earlier === undefined ? this.#processId : creatorOf(earlier)
      const leaseId = await this.#put(nodeId, encodeRestartNotice(starts, createdBy))
      let last = progress()
      const renewals = clock.repeat(this.#graceMs / RENEWALS_PER_GRACE, () => {
        const before = last
        last = progress()
        if (last !== before) store.keepAlive(leaseId).catch(() => undefined)
      })
      this.#written = { leaseId, renewals }
    })
  }

  /** Adds a start that failed before `announceStart` to an existing notice, without extending it. */
  async countFailedStart(nodeId: NodeId): Promise<void> {
    const { store, keys } = this.#context
    await this.#attempt(async () => {
      const { entry } = await store.get(keys.restarting(nodeId))
      if (entry === undefined) return
      const { key, leaseId, modRevision } = entry
      const put = {
        type: 'put',
        key,
        value: encodeRestartNotice(startsOf(entry) + 1, creatorOf(entry)),
        leaseId,
      } as const
      resultOf(
        await store.transact({ compare: [isAtRevision(key, modRevision)], success: [put], failure: [] }),
      )
    })
  }

  /** Deletes the notice if this process created it, and not a planned stop or another process. Call it when the start is refused. */
  async withdrawIfCreated(nodeId: NodeId): Promise<void> {
    const { store, keys } = this.#context
    await this.#attempt(async () => {
      const { entry } = await store.get(keys.restarting(nodeId))
      if (entry !== undefined && creatorOf(entry) === this.#processId) await store.revokeLease(entry.leaseId)
    })
  }

  /** Deletes the notice that this process wrote. Call once the node serves clients, after a start or a cancelled stop. */
  async withdraw(): Promise<void> {
    const leaseId = this.#written?.leaseId
    this.stopRenewing()
    if (leaseId !== undefined) await this.#attempt(() => this.#context.store.revokeLease(leaseId))
  }

  /** Stops renewing the notice without deleting it. If the node starts again before the notice expires, the count of starts continues. */
  stopRenewing(): void {
    this.#written?.renewals.cancel()
    this.#written = undefined
  }

  async #put(nodeId: NodeId, value: Uint8Array): Promise<string> {
    const { store, keys } = this.#context
    const { leaseId } = await store.grantLease(this.#graceMs)
    const put = { type: 'put', key: keys.restarting(nodeId), value, leaseId } as const
    resultOf(await store.transact({ compare: [], success: [put], failure: [] }))
    return leaseId
  }

  async #attempt(write: () => Promise<unknown>): Promise<void> {
    try {
      await write()
    } catch (error) {
      this.#context.logger.warn(
        'the restart notice could not be updated; failover may begin earlier or later than sessions.restartGraceMs allows',
        { event: 'failover.restart-notice-failed', reason: errorMessage(error) },
      )
    }
  }
}

function startsOf({ value }: CoordinationEntry): number {
  const starts = parseRecord(value)?.['starts']
  return typeof starts === 'number' ? starts : Infinity
}

function creatorOf({ value }: CoordinationEntry): string | undefined {
  const createdBy = parseRecord(value)?.['createdBy']
  return typeof createdBy === 'string' ? createdBy : undefined
}
