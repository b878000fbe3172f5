import { errorMessage } from '../../../core/errors.ts'
import type { Incarnation } from '../../../core/ids.ts'
import { isObject, tryParseJson } from '../../../core/json-value.ts'
import { limits } from '../../../core/limits.ts'
import type { Random } from '../../../core/ports/random.ts'
import type { Store, StoreOperation } from '../../../core/ports/storage/store.ts'
import { type StorePosition, isStorePosition } from '../../../core/store-position.ts'
import { inheritedChangeLog } from './change-log.ts'
import { RecentGroups } from './recent-groups.ts'
import { memoryOf, ReplicaResync } from './replica-resync.ts'
import {
  type ReplicationFrame,
  type ReplicaState,
  encodeControl,
  encodeState,
  type IndexRow,
} from './replication-frames.ts'

/** Key of the replica's `StoredState`. It does not collide with any replicated key. */
const STATE_KEY = 'copy'
const DISK_KEY = 'copy-disk'
const NAME_BYTES = 8
/** Groups in the change log that a promoted replica starts with. Two in-sync replicas are normally at most one group apart. */
const INHERITED_GROUPS = 8
const INCOMPLETE: ReplicaState = { name: '', incarnation: 0, number: 0 }

interface StoredState extends ReplicaState {
  /** The owner's `ChangeLog.run` that `number` refers to. Absent if the owner sent none, or the rows may have been altered. */
  readonly run?: string | undefined
  /** The replica's position (see `positionOf`) before `distrust` reset it. */
  readonly was?: string | undefined
  /** The last group that the owner's disk is known to have committed. Absent for an owner of 0.7.0, which sends only such groups. */
  readonly written?: number | undefined
}

interface UncommittedWrite {
  readonly sequence: number
  /** The state to report once it is committed; undefined for a part of a resync. */
  readonly state: ReplicaState | undefined
  readonly bytes: number
}

export interface OwnerLink {
  reply(frame: Uint8Array): void
  fail(reason: string): void
}

export interface ReplicaOptions {
  readonly random: Pick<Random, 'bytes'>
  /**
   * Changes on every reboot, which may lose the latest commits; constant if the sync mode rules that out. A replica is
   * renamed when this value changes.
   */
  readonly machineRun: string
  /** The current boot. A store that had it as its `machineRun`, under another sync mode, has lost nothing either. */
  readonly bootId?: string | undefined
  /** Pending resync changes are written early once they reach this size, instead of in one atomic batch when the resync ends. */
  readonly changesBytesMax: number
}

/**
 * A replica of another node's store, kept in its own local store.
 *
 * Invariant: while it has a name, and `distrust` was not called since its last resync, its replicated rows equal the owner's after some
 * write group, even if either process crashes, because a resync is applied in one batch. If that batch would be too large, the replica
 * drops its name, which marks it incomplete, and gets a new one when the resync ends.
 */
export class Replica {
  readonly store: Store
  readonly disk: string
  readonly #options: ReplicaOptions
  #state: StoredState
  #recent: RecentGroups
  /** The writes that are appended to the store but not yet committed, in order. */
  readonly #uncommitted: UncommittedWrite[] = []
  #uncommittedBytes = 0
  /** Operations of a group whose last frame has not arrived yet. */
  #parts: StoreOperation[] = []
  #resync: ReplicaResync | undefined
  #link: OwnerLink | undefined
  /** The latest position that the owner has reported for its own disk. */
  #ownerDisk: StorePosition | undefined
  #hasUnsavedState = false

  private constructor(store: Store, disk: string, state: StoredState, options: ReplicaOptions) {
    this.store = store
    this.disk = disk
    this.#state = state
    this.#recent = new RecentGroups(state.number)
    this.#options = options
    store.onCommitted(upTo => this.#onCommitted(upTo))
  }

  static async open(store: Store, options: ReplicaOptions): Promise<Replica> {
    const found = decodeState(await store.get(STATE_KEY))
    const disk = await diskOf(store, options)
    if (found === undefined) return new Replica(store, disk, INCOMPLETE, options)
    const { machineRun, opening, incarnation, number, written } = found
    const isSameBoot = machineRun === options.machineRun || machineRun === options.bootId
    const isUntouched = isSameBoot && opening !== undefined && opening === store.openings?.previous
    const name = isSameBoot ? found.name : newName(options)
    const state = { name, incarnation, number, written, run: isUntouched ? found.run : undefined }
    if (machineRun !== options.machineRun || state.run !== undefined) {
      store.append([stateRow(state, store, options)])
      await store.flush()
    }
    return new Replica(store, disk, state, options)
  }

  /** The random name by which the coordination store's replica record identifies this replica; empty while it is incomplete. */
  get name(): string {
    return this.#state.name
  }

  /** Undefined while the replica is incomplete or distrusted. */
  get position(): StorePosition | undefined {
    const { incarnation, number } = this.#state
    return incarnation === 0 ? undefined : { incarnation, number }
  }

  /** See `HostedReplica.ownerPosition`. */
  get ownerPosition(): StorePosition | undefined {
    const { position } = this
    return position && { ...position, number: Math.min(position.number, this.#state.written ?? Infinity) }
  }

  /** Notes how far the owner's disk has committed. That is saved with the next group, because a write of its own would delay one. */
  onOwnerWritten(position: StorePosition): void {
    this.#ownerDisk = position
    if (position.incarnation !== this.#state.incarnation || position.number === this.#state.written) return
    this.#state = { ...this.#state, written: position.number }
    this.#hasUnsavedState = true
  }

  close(): Promise<void> {
    this.unlinked()
    if (this.#hasUnsavedState && this.name !== '') this.#write(this.#state, [])
    return this.store.close()
  }

  linked(link: OwnerLink): void {
    this.unlinked()
    this.#link = link
  }

  /** True if the replica applies the write groups of this incarnation as they arrive. */
  follows(incarnation: Incarnation | undefined): boolean {
    return this.#resync === undefined && this.#state.incarnation === incarnation
  }

  unlinked(): void {
    this.#link = undefined
    this.#parts = []
    this.#resync?.close()
    this.#resync = undefined
  }

  /** Stores the keys of the last groups as a change log, for use after a promotion. No group may be applied afterwards. */
  writeChangeLog(): void {
    const { run } = this.#state
    const { openings } = this.store
    if (run === undefined || openings === undefined) return
    const groups = this.#recent.last(INHERITED_GROUPS)
    this.store.append(inheritedChangeLog(run, groups, openings, this.#options.machineRun))
  }

  /** Makes the next resync compare all rows, and refuses groups until then. The replica keeps its name. */
  distrust(): void {
    if (this.#state.name === '') return
    this.#write({ name: this.#state.name, incarnation: 0, number: 0, was: formatPosition(this.#state) }, [])
  }

  /**
   * Responds to `ask` as an incomplete replica does. Unlike `distrust`, it keeps the position, which a restarting owner compares with its
   * disk.
   */
  requestFullResync(): void {
    this.#link?.reply(encodeState(INCOMPLETE))
  }

  /** Handles a frame from that incarnation of the owner. Returns false if the frame is unexpected in the current state. */
  take(incarnation: Incarnation, frame: ReplicationFrame): boolean {
    const resync = this.#resync
    switch (frame.type) {
      case 'ask':
        this.#answer().catch(() => undefined) // A failed flush is reported through `onFailed`.
        return true
      case 'compare':
        this.#beginResync()
        return true
      case 'resume':
        if (frame.run !== this.#state.run || frame.number < this.#recent.above) return false
        this.#beginResync()
        this.#link?.reply(encodeControl({ type: 'need', keys: this.#recent.keysAbove(frame.number) }))
        return true
      case 'group':
        if (resync === undefined && (this.#state.name === '' || incarnation !== this.#state.incarnation))
          return false
        this.#parts.push(...frame.operations)
        if (!frame.hasMore) this.#takeGroup(frame.number, this.#parts.splice(0))
        return true
      case 'index':
        if (resync === undefined) return false
        void this.#match(resync, frame.rows, !frame.hasMore)
        return true
      case 'rows':
        if (resync === undefined) return false
        resync.fill(frame.operations)
        this.#spillIfLarge(resync)
        return true
      case 'level': {
        if (resync === undefined) return false
        this.#resync = undefined
        const name = this.#state.name === '' ? newName(this.#options) : this.#state.name
        // Later write groups may have overtaken this end-of-resync frame, so the replica can already be past its number.
        const number = Math.max(frame.number, resync.lastGroup)
        const written = this.#ownerDisk?.incarnation === incarnation ? this.#ownerDisk.number : undefined
        this.#write({ name, incarnation, number, written, run: frame.run }, resync.changes())
        this.#recent = new RecentGroups(number)
        resync.close()
        return true
      }
      default:
        return false
    }
  }

  #beginResync(): void {
    this.#parts = []
    this.#resync?.close()
    const resync: ReplicaResync = new ReplicaResync(this.store, () => this.#catchUp(resync))
    this.#resync = resync
  }

  #takeGroup(number: number, operations: readonly StoreOperation[]): void {
    if (this.#resync !== undefined) {
      this.#resync.note(number, operations)
      this.#spillIfLarge(this.#resync)
      // Groups are not confirmed during a resync, so the owner cannot pace them.
      if (this.#uncommittedBytes > limits.replicaBacklogBytesMax)
        this.#link?.fail('the disk of the replica cannot keep up with its resync')
    } else if (number > this.#state.number) {
      this.#write({ ...this.#state, number }, operations)
      this.#recent.add(number, operations)
    }
  }

  async #answer(): Promise<void> {
    const link = this.#link
    const state = this.#state
    const origin =
      state.run === undefined ? undefined : { run: state.run, keysKnownAbove: this.#recent.above }
    await this.store.flush()
    if (this.#link === link) link?.reply(encodeState(state, origin))
  }

  async #match(resync: ReplicaResync, rows: readonly IndexRow[], isLast: boolean): Promise<void> {
    const link = this.#link
    try {
      const needed = await resync.match(rows, isLast)
      await this.#catchUp(resync)
      if (this.#resync === resync) link?.reply(encodeControl({ type: 'need', keys: needed }))
    } catch (error) {
      if (this.#resync === resync) link?.fail(errorMessage(error))
    }
  }

  /** Waits for the disk, so that a resync proceeds no faster than its changes are written. */
  async #catchUp(resync: ReplicaResync): Promise<void> {
    if (this.#resync !== resync) return
    this.#spillIfLarge(resync)
    await this.store.flush()
  }

  /**
   * Writes the pending resync changes if they have reached `changesBytesMax`, which makes the replica incomplete, or if it is so already.
   */
  #spillIfLarge(resync: ReplicaResync): void {
    if (resync.bytes < (this.name === '' ? 1 : this.#options.changesBytesMax)) return
    this.#state = INCOMPLETE
    this.#append([{ type: 'del', key: STATE_KEY }, ...resync.changes()], undefined)
  }

  #write(state: StoredState, operations: readonly StoreOperation[]): void {
    this.#state = state
    this.#hasUnsavedState = false
    this.#append([...operations, stateRow(state, this.store, this.#options)], state)
  }

  #append(batch: readonly StoreOperation[], state: ReplicaState | undefined): void {
    let bytes = 0
    for (const operation of batch) bytes += memoryOf(operation)
    this.#uncommitted.push({ sequence: this.store.append(batch), state, bytes })
    this.#uncommittedBytes += bytes
  }

  #onCommitted(upTo: number): void {
    const open = this.#uncommitted.findIndex(({ sequence }) => sequence > upTo)
    let last: ReplicaState | undefined
    for (const { state, bytes } of this.#uncommitted.splice(0, open < 0 ? this.#uncommitted.length : open)) {
      this.#uncommittedBytes -= bytes
      last = state ?? last
    }
    if (last !== undefined) this.#link?.reply(encodeState(last))
  }
}

/** Returns a text that identifies the replicated rows in a replica's store; undefined if the replica is incomplete or distrusted. */
export async function positionOf(store: Store): Promise<string | undefined> {
  const state = decodeState(await store.get(STATE_KEY))
  return state && formatPosition(state)
}

/** Returns the position at which the host released the replica; undefined if the store has been opened more than once since. */
export async function releasedPositionOf(store: Store): Promise<string | undefined> {
  const state = decodeState(await store.get(STATE_KEY))
  return state?.opening === store.openings?.previous ? state?.was : undefined
}

function formatPosition({ name, incarnation, number }: ReplicaState): string | undefined {
  return incarnation === 0 ? undefined : `${name}/${incarnation}/${number}`
}

/** Returns the id of the replica's storage location, assigning one on first open. */
async function diskOf(store: Store, options: ReplicaOptions): Promise<string> {
  const known = await store.get(DISK_KEY)
  if (known !== undefined) return Buffer.from(known).toString()
  const disk = `copy-${newName(options)}`
  store.append([{ type: 'put', key: DISK_KEY, value: Buffer.from(disk) }])
  await store.flush()
  return disk
}

function newName({ random }: ReplicaOptions): string {
  return Buffer.from(random.bytes(NAME_BYTES)).toString('hex')
}

function stateRow(state: StoredState, { openings }: Store, { machineRun }: ReplicaOptions): StoreOperation {
  const { name, incarnation, number, written, run, was } = state
  // The stored format calls the incarnation `life`.
  const fields = {
    name,
    life: incarnation,
    number,
    written,
    run,
    was,
    machineRun,
    opening: openings?.current,
  }
  const value = Buffer.from(JSON.stringify(fields))
  return { type: 'put', key: STATE_KEY, value }
}

/** Returns undefined if the state is missing or unreadable; the replica then counts as incomplete. */
function decodeState(
  value: Uint8Array | undefined,
): (StoredState & { readonly machineRun: string; readonly opening: unknown }) | undefined {
  const fields = value && tryParseJson(Buffer.from(value).toString())
  if (!isObject(fields)) return undefined
  const { name, life: incarnation, number, written, run, was, machineRun, opening } = fields
  const position = { incarnation, number }
  if (typeof name !== 'string' || typeof machineRun !== 'string' || !isStorePosition(position))
    return undefined
  return {
    name,
    ...position,
    written: typeof written === 'number' ? written : undefined,
    run: typeof run === 'string' ? run : undefined,
    was: typeof was === 'string' ? was : undefined,
    machineRun,
    opening,
  }
}
