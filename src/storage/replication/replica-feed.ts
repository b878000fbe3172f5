import { errorMessage } from '../../../core/errors.ts'
import type { NodeId } from '../../../core/ids.ts'
import type { LoadShedding } from '../../../core/ports/load-shedding.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import type { PeerTransport } from '../../../core/ports/peer-transport.ts'
import type { StoreOperation } from '../../../core/ports/storage/store.ts'
import { GroupBacklog, type EncodedGroup } from './group-backlog.ts'
import type { ReplicatedStore } from './replicated-store.ts'
import { fingerprint, readReplicated } from './replicated-keys.ts'
import {
  type ReplicaOrigin,
  type ReplicaState,
  encodeControl,
  encodeIndex,
  encodeOperations,
  type IndexRow,
} from './replication-frames.ts'
import type { OwnerIntegrity } from '../integrity/owner-integrity.ts'

interface FeedContext {
  readonly store: ReplicatedStore
  readonly integrity: Pick<OwnerIntegrity, 'verifyScan'>
  readonly logger: Logger
  readonly transport: Pick<PeerTransport, 'send' | 'disconnect'>
  readonly shedding?: Pick<LoadShedding, 'backgroundTurn'> | undefined
  /** True if replicated writes cannot commit without an in-sync replica. A resync then does not pause when the node is overloaded. */
  readonly isRequired: () => boolean
  readonly incarnation: number
  /** Maximum bytes of write groups that are kept until the replica confirms them. */
  readonly backlogBytesMax: number
  /** Called when the replica is complete and has every group up to `state.number`. */
  onConfirmed(nodeId: NodeId, state: ReplicaState): void
}

/** Rows per step of a full resync, which sends an `index` frame of keys and value checksums for the replica to compare. */
const INDEX_ROWS = 2000
/** A step also ends at this many bytes of values, which stay in memory until the replica says which rows it needs. */
const INDEX_BYTES = 2 * 1024 * 1024
/** Rows per read in a resync of changed rows. They are few, because their sizes are unknown. */
const CHANGED_ROWS_PER_READ = 64
/** No further group is sent while this much is unconfirmed, because it would wait in the memory of a host whose disk is slow. */
const WINDOW_BYTES = 4 * 1024 * 1024

/** A row read during a resync. `value` may be stale when sent; the replica then keeps the value from a later write group. */
interface ScannedRow extends IndexRow {
  readonly value: Uint8Array
}

/**
 * Sends a node's write groups to one replica, in order, and resumes from the replica's position after a brief link
 * loss. After this node restarts, it sends the rows that the change log lists and those that the replica requests.
 * If neither kind of catch-up is possible, it compares the replica with the whole store, row by row.
 */
export class ReplicaFeed {
  readonly nodeId: NodeId
  /** Number of rows that the replica has compared in the current resync. */
  rowsCompared = 0
  readonly #context: FeedContext
  #phase: 'down' | 'asking' | 'comparing' | 'level' = 'down'
  /** Every group above `#since` that the replica may still need. A resync's opening frame is also queued here, as group 0. */
  #backlog = new GroupBacklog()
  #since: number
  /** The current resync is complete once the replica has the groups up to this number; undefined until known. */
  #syncedAt: number | undefined
  /**
   * The highest group number that the replica can validly report. Undefined at first and after an invalid report that starts a resync,
   * in both cases until `#endResync` sets it.
   */
  #offered: number | undefined
  /** Incremented on every link change and resync, to cancel work that belongs to an earlier one. */
  #round = 0
  #onNeed: ((keys: readonly string[]) => void) | undefined
  readonly #onDrained: (() => void)[] = []

  constructor(nodeId: NodeId, context: FeedContext) {
    this.nodeId = nodeId
    this.#context = context
    this.#since = context.store.appended
  }

  /** The memory that holds the groups which the replica may still need. */
  get backlogBytes(): number {
    return this.#backlog.bytes
  }

  linkUp(): void {
    this.#begin('asking')
    this.#context.transport.send(this.nodeId, 'copies', encodeControl({ type: 'ask' }))
  }

  linkDown(): void {
    this.#begin('down')
  }

  take(group: EncodedGroup): void {
    if (this.#offered !== undefined) this.#offered = group.number
    this.#backlog.add(group)
    const isSent = this.#pump()
    if (this.backlogBytes <= this.#context.backlogBytesMax) return
    this.#clear(group.number)
    if (isSent || (this.#phase !== 'level' && this.#phase !== 'comparing')) return
    if (this.#onNeed === undefined) return this.#compare()
    // Restart on a new link: the replica still owes this resync a response, which a new resync on this link would take for its own.
    this.linkDown()
    this.#context.transport.disconnect(this.nodeId, 'the replica cannot keep up with its resync')
  }

  /** Sends all writes so far. Returns true if the replica will have them before any frame that is sent next. */
  flush(): boolean {
    this.#context.store.pass()
    return this.#phase === 'level' && this.#pump()
  }

  /** Sends a heartbeat, unless the link is down. */
  beat(frame: Uint8Array): void {
    if (this.#phase !== 'down') this.#context.transport.send(this.nodeId, 'copies', frame)
  }

  /** Resumes sending; called when the link's send buffer has drained. */
  drained(): void {
    this.#pump()
    for (const wake of this.#onDrained.splice(0)) wake()
  }

  /** Handles a `state` frame from the replica host. */
  onState(state: ReplicaState, origin: ReplicaOrigin | undefined): void {
    const isOurs =
      state.name !== '' &&
      state.incarnation === this.#context.incarnation &&
      state.number <= (this.#offered ?? -1)
    if (this.#phase === 'down') return
    if (this.#phase === 'comparing') {
      if (!isOurs || state.number < (this.#syncedAt ?? Infinity)) return
    } else if (!isOurs) {
      this.#offered = undefined
      return this.#resumeOrCompare(state, origin)
    } else if (this.#phase === 'asking') {
      if (state.number < this.#since) return this.#compare()
      this.#backlog.rewind()
    }
    this.#confirm(state.number)
    this.#phase = 'level'
    this.rowsCompared = 0
    this.#pump()
    this.#context.onConfirmed(this.nodeId, state)
  }

  /** Called with the keys of the rows that the replica requests in a `need` frame, or with none to end a cancelled resync's wait. */
  onNeed(keys: readonly string[]): void {
    const heard = this.#onNeed
    this.#onNeed = undefined
    heard?.(keys)
  }

  #begin(phase: 'down' | 'asking' | 'comparing'): void {
    this.#round++
    this.rowsCompared = 0
    this.#phase = phase
    this.#syncedAt = undefined
    this.onNeed([])
    for (const wake of this.#onDrained.splice(0)) wake()
  }

  #confirm(number: number): void {
    this.#backlog.dropUpTo(number)
    this.#since = Math.max(this.#since, number)
  }

  #clear(since: number): void {
    this.#backlog = new GroupBacklog()
    this.#since = since
  }

  /** Sends the backlog. Returns true if all of it was handed to the link. */
  #pump(): boolean {
    if (this.#phase !== 'level' && this.#phase !== 'comparing') return false
    const isSent = this.#backlog.send(
      frame => this.#context.transport.send(this.nodeId, 'copies', frame),
      this.#phase === 'level' ? WINDOW_BYTES : Infinity,
    )
    // An interrupted resync starts again, so no group is sent twice before its end.
    if (this.#phase === 'comparing' && this.#syncedAt === undefined) this.#confirm(this.#backlog.lastSent)
    return isSent
  }

  /** Resyncs only the changed rows if owner and replica can both list them; otherwise compares the whole store. */
  #resumeOrCompare({ number }: ReplicaState, origin: ReplicaOrigin | undefined): void {
    const changes = origin && this.#context.store.changeLog?.since(origin.run, number)
    if (origin === undefined || changes === undefined || changes.lastSequence < origin.keysKnownAbove)
      return this.#compare()
    const resume = encodeControl({ type: 'resume', number: changes.lastSequence, run: origin.run })
    this.#resync('changed', resume, async round => {
      const keys = [...new Set(changes.keys.concat(await this.#nextNeed()))]
      await this.#context.store.own.flush()
      for (let from = 0; from < keys.length && this.#round === round; from += CHANGED_ROWS_PER_READ) {
        const part = keys.slice(from, from + CHANGED_ROWS_PER_READ)
        const values = await this.#context.store.own.getMany(part)
        await this.#sendRows(round, part, values)
      }
    })
  }

  #compare(): void {
    // The replica deletes every row that the scan does not list.
    this.#resync('all', encodeControl({ type: 'compare' }), round =>
      this.#context.integrity.verifyScan(() => this.#sendIndex(round)),
    )
  }

  async #sendIndex(round: number): Promise<void> {
    const { store, shedding, isRequired } = this.#context
    await store.own.flush()
    let rows: ScannedRow[] = []
    let bytes = 0
    for await (const page of readReplicated(store.own))
      for (const [key, value] of page) {
        rows.push({ key, fingerprint: fingerprint(value), value })
        bytes += value.length
        if (rows.length < INDEX_ROWS && bytes < INDEX_BYTES) continue
        await this.#settleRows(round, rows, true)
        if (!isRequired()) await shedding?.backgroundTurn()
        if (this.#round !== round) return
        rows = []
        bytes = 0
      }
    await this.#settleRows(round, rows, false)
  }

  /** Sends `opening`, lets `sendDifferences` send the rows that may differ, and ends the resync unless it was cancelled. */
  #resync(
    rows: 'changed' | 'all',
    opening: Uint8Array,
    sendDifferences: (round: number) => Promise<void>,
  ): void {
    const { store, transport, logger } = this.#context
    logger.info(`resyncing ${rows} rows of the replica`, {
      event: 'replica.resyncing',
      at: this.nodeId,
      rows,
    })
    // Close the current write group first, so that the new backlog holds only later changes. The resync reads earlier ones from the store.
    store.pass()
    this.#begin('comparing')
    const round = this.#round
    this.#clear(store.appended)
    this.#backlog.add({ number: 0, frames: [opening], bytes: 0 })
    this.#pump()
    sendDifferences(round)
      .then(() => this.#endResync(round))
      .catch((error: unknown) => {
        if (this.#round === round) transport.disconnect(this.nodeId, errorMessage(error))
      })
  }

  async #endResync(round: number): Promise<void> {
    const { store } = this.#context
    // The replica is complete once it has the groups up to now, because the resync has read nothing newer.
    store.pass()
    // A later change may not be in a group yet when the link drains. If this number covered it, the replica would skip that group.
    const syncedAt = store.appended
    while (this.#round === round && !this.#pump()) await this.#drain()
    if (this.#round !== round) return
    this.#syncedAt = syncedAt
    this.#offered = store.appended
    await this.#send(round, encodeControl({ type: 'level', number: syncedAt, run: store.changeLog?.run }))
  }

  /** Sends an index frame, then the rows that the replica requests. */
  async #settleRows(round: number, rows: readonly ScannedRow[], hasMore: boolean): Promise<void> {
    if (this.#round !== round) return
    const needed = this.#nextNeed()
    await this.#send(round, encodeIndex(rows, hasMore))
    const keys = await needed
    if (this.#round !== round) return
    this.rowsCompared += rows.length
    if (keys.length === 0) return
    const values = new Map(rows.map(({ key, value }) => [key, value]))
    await this.#sendRows(
      round,
      keys,
      keys.map(key => values.get(key)),
    )
  }

  /** Resolves with the keys of the replica's next `need` frame, or with none if the resync is cancelled. */
  #nextNeed(): Promise<readonly string[]> {
    return new Promise(resolve => (this.#onNeed = resolve))
  }

  async #sendRows(
    round: number,
    keys: readonly string[],
    values: readonly (Uint8Array | undefined)[],
  ): Promise<void> {
    const operations = keys.map((key, i): StoreOperation => {
      const value = values[i]
      return value === undefined ? { type: 'del', key } : { type: 'put', key, value }
    })
    for (const frame of encodeOperations('rows', 0, operations)) await this.#send(round, frame)
  }

  /** Sends a frame, waiting for the link to drain if necessary. Does nothing if resync `round` has been cancelled. */
  async #send(round: number, frame: Uint8Array): Promise<void> {
    while (this.#round === round && !this.#context.transport.send(this.nodeId, 'copies', frame))
      await this.#drain()
  }

  #drain(): Promise<void> {
    return new Promise(resolve => this.#onDrained.push(resolve))
  }
}
