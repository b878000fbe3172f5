import { errorMessage } from '../../../core/errors.ts'
import type { NodeId } from '../../../core/ids.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { ReplicaStores } from '../../../core/ports/replication/replica-stores.ts'
import type { LoadShedding } from '../../../core/ports/load-shedding.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import type { PeerAddress, PeerTransport } from '../../../core/ports/peer-transport.ts'
import type { Store } from '../../../core/ports/storage/store.ts'
import type { HostedReplica } from '../../../core/ports/replication/store-replication.ts'
import type { FetchRows } from '../integrity/copy-rows.ts'
import { Scrubber, type ScrubSettings } from '../integrity/scrubber.ts'
import { replicatedPartsOf } from './replicated-keys.ts'
import type { ReplicationFrame } from './replication-frames.ts'
import { Replica, type ReplicaOptions } from './replica.ts'
import type { FetchTarget, RowFetcher } from './row-fetcher.ts'

export interface ReplicaHostContext {
  readonly places: ReplicaStores
  readonly clock: Pick<Clock, 'now' | 'wallNow' | 'schedule'>
  readonly transport: Pick<PeerTransport, 'send' | 'disconnect'>
  readonly logger: Logger
  readonly integrity: { readonly settings: ScrubSettings }
  readonly shedding?: Pick<LoadShedding, 'backgroundTurn'> | undefined
}

/** Delay before retrying to open a replica; a full disk may have space again. */
const OPEN_RETRY_MS = 30_000

/** Hosts replicas of other nodes' stores. Each is opened at startup, or on demand when its owner requests its state. */
export class ReplicaHost {
  readonly #context: ReplicaHostContext
  readonly #options: ReplicaOptions
  readonly #replicas = new Map<NodeId, Promise<Replica>>()
  readonly #open = new Map<NodeId, Replica>()
  readonly #heardMs = new Map<NodeId, number>()
  readonly #timelines = new Map<NodeId, HostedReplica['line']>()
  readonly #addresses = new Map<NodeId, readonly string[]>()
  readonly #links = new Map<NodeId, PeerAddress>()
  /** Owners whose replica cannot be opened, with the last reason logged. */
  readonly #refused = new Map<NodeId, string>()
  /** See `HostedReplica.mayLackWrites`. */
  readonly #torn = new Set<NodeId>()
  readonly #scrubbers = new WeakMap<Replica, Scrubber>()
  readonly #fetcher: RowFetcher
  readonly #startWallOffsetMs: number
  #isClosed = false

  constructor(context: ReplicaHostContext, options: ReplicaOptions, fetcher: RowFetcher) {
    this.#fetcher = fetcher
    this.#context = context
    this.#options = options
    this.#startWallOffsetMs = context.clock.wallNow() - context.clock.now()
  }

  /** Opens the replicas on disk. One that cannot be opened is skipped and does not prevent startup. */
  async restore(): Promise<void> {
    const { places } = this.#context
    for (const nodeId of await places.list()) {
      if (!this.#replicas.has(nodeId) && (await places.hasTornLog?.(nodeId)) === true) this.#torn.add(nodeId)
      await this.#replicaOf(nodeId).catch(() => undefined)
    }
  }

  held(): readonly HostedReplica[] {
    const { clock } = this.#context
    const clockChangeMs = Math.max(0, Math.floor(clock.wallNow() - clock.now() - this.#startWallOffsetMs))
    const replicas = Array.from(this.#open, ([nodeId, { name, disk, position, ownerPosition }]) => {
      const heard = { heardMs: this.#heardMs.get(nodeId), line: this.#timelines.get(nodeId) }
      const stored = { name, disk, position, ownerPosition, mayLackWrites: this.#torn.has(nodeId) }
      return { nodeId, ...stored, ...heard, clockChangeMs, addresses: this.#addresses.get(nodeId) }
    })
    return replicas.filter(({ name }) => name !== '')
  }

  linkUp(owner: PeerAddress): void {
    this.#links.set(owner.nodeId, owner)
    this.#addresses.set(owner.nodeId, owner.addresses)
    const replica = this.#open.get(owner.nodeId)
    if (replica !== undefined) this.#link(owner, replica)
  }

  linkDown({ nodeId }: PeerAddress): void {
    this.#links.delete(nodeId)
    this.#open.get(nodeId)?.unlinked()
    this.#forgetIfUnused(nodeId)
  }

  #forgetIfUnused(nodeId: NodeId): void {
    if (this.#links.has(nodeId) || this.#replicas.has(nodeId)) return
    for (const byOwner of [this.#heardMs, this.#timelines, this.#addresses, this.#refused])
      byOwner.delete(nodeId)
  }

  /** Handles a frame from an owner. Returns false if the frame is unexpected in the current state. */
  take(owner: PeerAddress, frame: ReplicationFrame): boolean {
    // During shutdown, links stay up after the replicas have closed, so late frames are ignored rather than treated as errors.
    if (this.#isClosed) return true
    const heardMs = this.#context.clock.now()
    this.#heardMs.set(owner.nodeId, heardMs)
    const replica = this.#open.get(owner.nodeId)
    if (frame.type === 'beat') {
      this.#timelines.set(owner.nodeId, { atMs: frame.lineMs, heardMs })
      if (frame.written !== undefined)
        replica?.onOwnerWritten({ incarnation: owner.incarnation, number: frame.written })
      return true
    }
    if (replica !== undefined) return this.#apply(owner, replica, frame)
    // An owner must first request the replica's state (`ask`), and sends only heartbeats until it has the response.
    if (frame.type !== 'ask') return false
    void this.#openFor(owner)
    return true
  }

  /** A replica with a torn log gets a full resync, and is trusted again once that is written. */
  #apply({ nodeId, incarnation }: PeerAddress, replica: Replica, frame: ReplicationFrame): boolean {
    if (frame.type === 'ask' && this.#torn.has(nodeId)) {
      replica.requestFullResync()
      return true
    }
    if (!replica.take(incarnation, frame)) return false
    // After a failure the marker stays, which costs one more resync.
    if (frame.type === 'level' && this.#torn.has(nodeId))
      this.#clearTorn(nodeId, replica).catch(() => undefined)
    return true
  }

  async #clearTorn(nodeId: NodeId, replica: Replica): Promise<void> {
    await replica.store.flush()
    this.#torn.delete(nodeId)
    await this.#context.places.clearTornLog?.(nodeId)
  }

  fetchTarget({ nodeId, incarnation }: PeerAddress): FetchTarget | undefined {
    const scrubber = this.scrubberOf(nodeId)
    return scrubber && { scrubber, isCurrent: () => this.#open.get(nodeId)?.follows(incarnation) === true }
  }

  scrubberOf(nodeId: NodeId): Scrubber | undefined {
    const replica = this.#open.get(nodeId)
    return replica && this.#scrubbers.get(replica)
  }

  /** Stops hosting the replica and returns its store; undefined if no replica of that node is open under this name. */
  release({ nodeId, name }: HostedReplica, needsChangeLog: boolean): Store | undefined {
    const replica = this.#open.get(nodeId)
    if (replica === undefined || replica.name !== name) return undefined
    replica.unlinked()
    if (needsChangeLog) replica.writeChangeLog()
    // The caller may change the rows, so a later resync must compare all of them.
    replica.distrust()
    this.#open.delete(nodeId)
    this.#replicas.delete(nodeId)
    this.#forgetIfUnused(nodeId)
    return replica.store
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#links.clear()
    for (const replica of this.#open.values()) await replica.close()
  }

  async #openFor(owner: PeerAddress): Promise<void> {
    try {
      const replica = await this.#replicaOf(owner.nodeId)
      this.#refused.delete(owner.nodeId)
      if (this.#links.get(owner.nodeId) === owner) this.#apply(owner, replica, { type: 'ask' })
    } catch (error) {
      const { logger, clock } = this.#context
      const reason = errorMessage(error)
      if (this.#refused.get(owner.nodeId) !== reason)
        logger.warn('cannot open the replica of another node; retrying', {
          event: 'replica.open-failed',
          of: owner.nodeId,
          reason,
        })
      this.#refused.set(owner.nodeId, reason)
      clock.schedule(OPEN_RETRY_MS, () => {
        if (this.#links.get(owner.nodeId) === owner && !this.#open.has(owner.nodeId))
          void this.#openFor(owner)
      })
    }
  }

  #replicaOf(nodeId: NodeId): Promise<Replica> {
    const known = this.#replicas.get(nodeId)
    if (known !== undefined) return known
    const opening = this.#openReplica(nodeId)
    this.#replicas.set(nodeId, opening)
    opening.catch(() => this.#replicas.delete(nodeId))
    return opening
  }

  async #openReplica(nodeId: NodeId): Promise<Replica> {
    const scrubber = this.#newScrubber(nodeId, await this.#context.places.open(nodeId))
    const { store } = scrubber
    const opening = store.loadDamage().then(() => Replica.open(store, this.#options))
    const replica = await opening.catch(async (error: unknown) => {
      await store.close() // otherwise its lock would make every retry fail
      throw error
    })
    if (this.#isClosed) {
      await store.close()
      return replica
    }
    store.onFailed(error => {
      this.#context.logger.warn('write to the replica of another node failed; the replica is closed', {
        event: 'replica.write-failed',
        of: nodeId,
        reason: errorMessage(error),
      })
      this.#open.delete(nodeId)
      this.#replicas.delete(nodeId)
      void store.close()
    })
    this.#open.set(nodeId, replica)
    this.#startScrubber(nodeId, replica, scrubber)
    const owner = this.#links.get(nodeId)
    if (owner !== undefined) this.#link(owner, replica)
    return replica
  }

  #link(owner: PeerAddress, replica: Replica): void {
    const { transport } = this.#context
    replica.linked({
      reply: frame => {
        if (!transport.send(owner.nodeId, 'copies', frame))
          transport.disconnect(owner.nodeId, 'the peer is not reading responses from its replica')
      },
      fail: reason => transport.disconnect(owner.nodeId, reason),
    })
  }

  #newScrubber(nodeId: NodeId, disk: Store): Scrubber {
    const { clock, integrity } = this.#context
    const logger = this.#context.logger.child({ of: nodeId })
    return new Scrubber(disk, { ...integrity.settings, clock, logger }, ({ from }) =>
      logger.warn(
        'the replica of another node is damaged and will be repaired; check the disk of this node',
        {
          event: 'replica.corrupt',
          reason: `the rows from ${JSON.stringify(from)} on have a wrong checksum`,
        },
      ),
    )
  }

  /** A replica never gives up rows by itself. Its owner or, after a failover, the promoted replica reports a loss. */
  #startScrubber(nodeId: NodeId, replica: Replica, scrubber: Scrubber): void {
    const { shedding } = this.#context
    const fetch: FetchRows = (range, isContinued) =>
      this.#fetcher.fetch(
        nodeId,
        { ...range, isContinued, isFromOwner: false },
        replica.follows(this.#links.get(nodeId)?.incarnation),
      )
    this.#scrubbers.set(replica, scrubber)
    scrubber.start({
      shedding,
      sources: () => [fetch],
      givesUp: () => false,
      onUnrecoverable: range => {
        if (replicatedPartsOf(range).length > 0) scrubber.log.discarded(range)
      },
    })
  }
}
