/**
 * The coordination store's epoch: an integer in the store that is raised after the store was restored from a backup or
 * emptied (PROTOCOL 14).
 *
 * Each node persists the epoch, the highest revision it has seen and its `lastClaim`; a store that is behind them has been replaced. The
 * first node to notice raises the epoch, and the others see that through a watch. The listener re-registers and
 * reclaims. Invariant: `current` only increases, and only in `settle`. `settle` can adopt a new epoch without notifying the listener, so
 * only code that goes on to register and reclaim may call it; other code calls `isCurrent`.
 */
import type { CoordinationEntry, CoordinationWatch } from '../../core/ports/coordination-store.ts'
import type { FencingToken, Incarnation, NodeId } from '../../core/ids.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { PrimaryDiskMark, EpochMark, EpochMemory } from '../../core/ports/storage/epoch-memory.ts'
import { AwaitedOwners } from '../members/awaited-owners.ts'
import { incarnationAt } from '../records/incarnation-record.ts'
import { entryOf, isAtRevision, keyOf, readOnly, resultOf } from './store-calls.ts'
import type { CoordinationContext } from '../coordination-context.ts'

interface ClusterEpochContext extends Pick<
  CoordinationContext,
  'store' | 'clock' | 'logger' | 'keys' | 'nodeId'
> {
  /** See `CoordinatorPorts.epochMemory`. */
  readonly epochMemory?: EpochMemory
  /** The highest revision the store has returned since it was last replaced. */
  revision(): number
  /** The listener for store replacement. It must call `settle` before writing; `reason` is for logs. */
  onReplaced(reason: string): void
  /** Called when this node has claimed all its sessions in the current epoch. */
  onClaimed(): void
}

const SAVE_MS = 10_000
/** The owner changes of this period share one write of the `last-claim/` key. */
const LAST_CLAIM_DELAY_MS = 1000
/** Delay before warning about nodes that have not reclaimed their sessions, which gives running nodes time to finish. */
const CLAIMED_AFTER_MS = 15_000

export class ClusterEpoch {
  readonly owners: AwaitedOwners
  readonly #context: ClusterEpochContext
  #remembered: EpochMark | undefined
  #saved: EpochMark | undefined
  #current = 0
  /** Store revision at which `settle` last read or wrote the current epoch. */
  #currentAtRevision = 0
  #beganAtRevision = 0
  #claimed = 0
  #diskMark: PrimaryDiskMark | undefined
  #lastClaim: EpochMark['lastClaim']
  #resizeNumber = 0
  #replacedMs = -Infinity
  /** Set once the store is known to have lost data, so that `settle` raises the epoch even if it is unchanged. Cleared by `#adopt`. */
  #hasRegressed = false
  /** True while a replacement has been logged and its new epoch is not adopted yet. */
  #isAnnounced = false
  #watch: CoordinationWatch | undefined
  #saving: Timer | undefined
  #awaiting: Timer | undefined
  #lastClaimDue: Timer | undefined

  constructor(context: ClusterEpochContext) {
    this.#context = context
    this.owners = new AwaitedOwners(context.nodeId)
  }

  /** The epoch that this node has adopted; 0 before the first `settle`. */
  get current(): number {
    return this.#current
  }

  /** True if the entry was last written before the current epoch began, so that it comes from a restored backup. */
  readonly isFromBackup = (entry: CoordinationEntry): boolean => entry.modRevision < this.#beganAtRevision

  /** True if an earlier process has joined with this data directory. */
  get isReturning(): boolean {
    return this.#remembered !== undefined
  }

  /**
   * True if `incarnation` is from an earlier epoch, and had begun when this data directory last belonged to a member with a replica record.
   */
  wasKnownBeforeRestore(incarnation: Incarnation = Infinity): boolean {
    const mark = this.#remembered
    if (mark?.title === undefined || incarnation >= incarnationAt(this.#current, 0)) return false
    return incarnation <= incarnationAt(mark.epoch, mark.revision)
  }

  /** The latest epoch in which all of this node's sessions were claimed or verified. */
  get claimed(): number {
    return this.#claimed
  }

  /** True after a store replacement, until this node has reclaimed its sessions and `ms` have passed since it adopted the new epoch. */
  isSettling(ms: number): boolean {
    const isBehind = this.#isAnnounced || this.#claimed < this.#current
    return isBehind || this.#context.clock.now() < this.#replacedMs + ms
  }

  /** Records that this node has claimed all its sessions in `epoch`. */
  noteClaimed(epoch: number): void {
    this.#claimed = Math.max(this.#claimed, epoch)
    this.#save()
    this.#context.onClaimed()
    this.#awaiting?.cancel()
    this.#awaiting = this.#context.clock.schedule(CLAIMED_AFTER_MS, () => this.#warnAboutAwaited())
  }

  #warnAboutAwaited(): void {
    if (this.awaited.length === 0) return
    this.#context.logger.warn(
      'the coordination store was replaced and these nodes have not reclaimed their sessions; if sessions.onOwnerLost is wait, sessions without a record are refused until they return; for a permanently lost node, run: grapevine nodes forget',
      { event: 'coordination.reclaim-pending', nodes: this.awaited },
    )
  }

  /** Call with the token of each persistent session that this node claims. */
  noteClaim({ epoch, revision }: FencingToken): void {
    if (epoch === this.#current && revision > (this.#lastClaim?.revision ?? 0)) this.noteOwnerChange()
  }

  /** Call when a session comes to this node or goes to another one, which a backup from before that would conceal. */
  noteOwnerChange(): void {
    this.#lastClaimDue ??= this.#context.clock.schedule(
      LAST_CLAIM_DELAY_MS,
      () => void this.#writeLastClaim(),
    )
  }

  /** A failed write is not retried before the next owner change: it only makes the detection of a restore less exact. */
  async #writeLastClaim(): Promise<void> {
    const { store, keys, nodeId } = this.#context
    const epoch = this.#current
    this.#lastClaimDue = undefined
    const put = { type: 'put', key: keys.lastClaim(nodeId), value: new Uint8Array() } as const
    const outcome = await store.transact({ compare: [], success: [put], failure: [] })
    if (outcome.outcome !== 'done' || epoch !== this.#current || this.#isAnnounced) return
    this.#lastClaim = { nodeId, revision: outcome.result.revision }
    this.#save()
  }

  /** Persists the epoch and generation of a replica record that lists this node's disk. */
  saveDiskMark({ epoch, generation }: PrimaryDiskMark): void {
    this.#diskMark = { epoch, generation }
    if (this.#current > 0) this.#save()
  }

  /** The latest queue resize (`QueueDeclaration.resizeNumber`) to which this node has switched its routing. Persisted in `EpochMark`. */
  get resizeNumber(): number {
    return this.#resizeNumber
  }

  noteResize(resizeNumber: number): void {
    this.#resizeNumber = Math.max(this.#resizeNumber, resizeNumber)
    if (this.#current > 0) this.#save()
  }

  /** Persists `owners`, the nodes that may own sessions. Call after they have changed. */
  noteOwners(): void {
    if (this.#current > 0) this.#save()
  }

  /** Nodes that may own sessions of which the current store has no record. */
  get awaited(): readonly NodeId[] {
    return this.owners.in(this.#current)
  }

  /** Monotonic ms at which this process last adopted a replaced store's epoch; -Infinity if it never has. */
  get replacedMs(): number {
    return this.#replacedMs
  }

  /** Loads the persisted state. Call once, before `settle`. */
  async load(): Promise<void> {
    this.#remembered = await this.#context.epochMemory?.load()
    this.#saved = this.#remembered
    this.owners.restore(this.#remembered?.owners ?? [])
    this.#claimed = this.#remembered?.claimedEpoch ?? this.#remembered?.epoch ?? 0
    this.#lastClaim = this.#remembered?.lastClaim
    this.#diskMark = this.#remembered?.title
    this.#resizeNumber = this.#remembered?.resizeNumber ?? 0
  }

  /** Reads the epoch, creating or raising it if necessary. Throws COORDINATION_UNAVAILABLE. */
  async settle(): Promise<void> {
    if (this.#current === 0 && (await this.#lacksLastClaim())) this.#hasRegressed = true
    const { entry, revision } = await this.#read()
    const stored = decodeEpoch(entry)
    this.#beganAtRevision = entry?.modRevision ?? 0
    const known = Math.max(this.#current, this.#remembered?.epoch ?? 0)
    const isBehind = stored < known || (stored === known && known > 0 && this.#isBehind(revision))
    if (stored > 0 && !isBehind)
      this.#adopt(stored, revision, 'another node detected that the coordination store was replaced')
    else await this.#raise(entry, Math.max(known, stored) + 1, stored === 0 ? 'emptied' : 'restored')
  }

  /**
   * Reads the epoch and resolves to false if the store was replaced, in which case the listener has been notified. Also resolves to
   * false if a new epoch was adopted during the read. Throws COORDINATION_UNAVAILABLE.
   */
  async isCurrent(): Promise<boolean> {
    const before = this.#current
    const { entry } = await this.#read()
    // The response may predate an epoch that was adopted meanwhile.
    if (this.#current !== before) return false
    if (!this.#isAnnounced) this.#observe(entry)
    return !this.#isAnnounced
  }

  /** Watches for other nodes raising the epoch, and periodically persists the revision. Call after `settle`. */
  start(): void {
    const { store, clock, keys } = this.#context
    this.#watch = store.watch(keys.epoch, {
      onReset: (entries, revision) => {
        const entry = entries.find(({ key }) => key === keys.epoch)
        const isOlder = decodeEpoch(entry) < this.#current
        // An older epoch at or after `#currentAtRevision` means a different store, not a lagging watch. Remember that, because
        // another node may raise the epoch back to `current` before `settle` runs.
        if (isOlder && revision >= this.#currentAtRevision) this.#hasRegressed = true
        this.#observe(entry)
      },
      onEvents: events => {
        const last = events.findLast(event => keyOf(event) === keys.epoch)
        if (last !== undefined) this.#observe(last.type === 'put' ? last.entry : undefined)
      },
    })
    this.#saving = clock.repeat(SAVE_MS, () => this.#save())
  }

  /** Called when the store, or one of its keys, has a lower revision than before. */
  onRegressed(): void {
    if (this.#current === 0 || this.#hasRegressed) return
    this.#hasRegressed = true
    this.#announce('the coordination store returned an older revision than before')
  }

  close(): void {
    this.#watch?.close()
    this.#saving?.cancel()
    this.#awaiting?.cancel()
    this.#lastClaimDue?.cancel()
    if (this.#current > 0 && !this.#hasRegressed) this.#save()
  }

  async #read(): Promise<{ readonly entry: CoordinationEntry | undefined; readonly revision: number }> {
    const { store, keys } = this.#context
    const { results, revision } = resultOf(await store.transact(readOnly([keys.epoch])))
    return { entry: entryOf(results[0]), revision }
  }

  async #lacksLastClaim(): Promise<boolean> {
    if (this.#lastClaim === undefined) return false
    const { store, keys } = this.#context
    const { nodeId, revision } = this.#lastClaim
    // The record of a former member is written when its `last-claim/` key is deleted.
    const read = readOnly([keys.lastClaim(nodeId), keys.formerMember(nodeId)])
    const { results } = resultOf(await store.transact(read))
    return results.every(result => (entryOf(result)?.modRevision ?? 0) < revision)
  }

  #isBehind(revision: number): boolean {
    return this.#hasRegressed || (this.#current === 0 && revision < (this.#remembered?.revision ?? 0))
  }

  #observe(entry: CoordinationEntry | undefined): void {
    const stored = decodeEpoch(entry)
    if (stored === this.#current) return
    this.#announce(
      stored > this.#current
        ? 'another node detected that the coordination store was replaced'
        : 'the cluster’s epoch in the coordination store is missing or older than before',
    )
  }

  /** Reports a replaced store to the listener, which settles the epoch, re-registers and reclaims the sessions. */
  #announce(reason: string): void {
    const { logger } = this.#context
    if (!this.#isAnnounced)
      logger.warn(
        `${reason}: it was restored from a backup, or emptied; this node re-registers and reclaims its sessions while clients stay connected`,
        { event: 'coordination.store-replaced', epoch: this.#current },
      )
    this.#isAnnounced = true
    this.#context.onReplaced(reason)
  }

  #adopt(epoch: number, revision: number, reason: string): void {
    const before = Math.max(this.#current, this.#remembered?.epoch ?? 0)
    this.#current = epoch
    this.#currentAtRevision = revision
    // A node that has never seen the store has nothing to reclaim.
    if (before === 0) this.#claimed = epoch
    if (before !== epoch) this.#lastClaim = undefined
    this.#hasRegressed = false
    this.#save()
    this.#isAnnounced = false
    if (before === epoch || before === 0) return
    this.#replacedMs = this.#context.clock.now()
    this.#context.logger.info('the coordination store has a new epoch', {
      event: 'coordination.new-epoch',
      epoch,
      reason,
    })
  }

  async #raise(
    entry: CoordinationEntry | undefined,
    epoch: number,
    what: 'emptied' | 'restored',
  ): Promise<void> {
    const { store, keys, logger } = this.#context
    const key = keys.epoch
    const value = new TextEncoder().encode(String(epoch))
    const compare = [isAtRevision(key, entry?.modRevision ?? 0)]
    const result = resultOf(
      await store.transact({ compare, success: [{ type: 'put', key, value }], failure: [] }),
    )
    // Another node raised it first.
    if (!result.succeeded) return this.settle()
    if (epoch > 1) {
      logger.warn(
        `the coordination store was ${what} since this node last saw it; its epoch is raised, and every node re-registers and ` +
          'reclaims its sessions; nodes that are down reclaim theirs when they start',
        { event: 'coordination.epoch-raised', epoch, revisionRemembered: this.#remembered?.revision ?? 0 },
      )
    }
    this.#beganAtRevision = result.revision
    this.#adopt(epoch, result.revision, what)
  }

  #save(): void {
    const mark = {
      epoch: this.#current,
      revision: this.#context.revision(),
      ...(this.#lastClaim && { lastClaim: this.#lastClaim }),
      claimedEpoch: this.#claimed,
      owners: this.owners.claims(),
      ...(this.#diskMark && { title: this.#diskMark }),
      ...(this.#resizeNumber > 0 && { resizeNumber: this.#resizeNumber }),
    }
    const saved = this.#saved
    if (saved !== undefined && mark.revision <= saved.revision && contentOf(mark) === contentOf(saved)) return
    this.#saved = mark
    this.#context.epochMemory?.save(mark)
  }
}

/** Serializes the persisted epoch state without its revision, for comparison. */
function contentOf(mark: EpochMark): string {
  const { epoch, lastClaim, claimedEpoch = epoch, owners = [], title, resizeNumber = 0 } = mark
  return JSON.stringify([
    epoch,
    lastClaim,
    claimedEpoch,
    owners,
    title?.epoch,
    title?.generation,
    resizeNumber,
  ])
}

/** Returns 0 if there is no entry. Throws if the value is not an epoch, which means something else uses the key. */
export function decodeEpoch(entry: CoordinationEntry | undefined): number {
  if (entry === undefined) return 0
  const { key, value } = entry
  const epoch = Number(new TextDecoder().decode(value))
  if (!Number.isSafeInteger(epoch) || epoch < 1) throw new Error(`the value of ${key} is not an epoch`)
  return epoch
}
