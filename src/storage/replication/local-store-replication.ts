import type { Incarnation, NodeId } from '../../../core/ids.ts'
import type { InSyncPolicy } from '../../../core/in-sync-policy.ts'
import type { InSyncRecord } from '../../../core/ports/replication/in-sync-record.ts'
import type { PeerAddress, PeerTransport } from '../../../core/ports/peer-transport.ts'
import type { Store } from '../../../core/ports/storage/store.ts'
import type { HostedReplica, StoreReplication } from '../../../core/ports/replication/store-replication.ts'
import type { Member } from '../../../core/ports/membership.ts'
import type { ReplicaArchive } from '../../../core/ports/replication/replica-stores.ts'
import { type HistoryGap, type StorePosition } from '../../../core/store-position.ts'
import { NewerReplicas } from './newer-replicas.ts'
import type { ReplicatedStore } from './replicated-store.ts'
import { decodeReplicationFrame, encodeControl } from './replication-frames.ts'
import { ReplicaHost, type ReplicaHostContext } from './replica-host.ts'
import type { ReplicaOptions } from './replica.ts'
import { ReplicaSet, type ReplicaSetContext, type ReplicaSetOptions } from './replica-set.ts'
import { RowFetcher } from './row-fetcher.ts'

type LocalStoreReplicationContext = ReplicaHostContext &
  Omit<ReplicaSetContext, 'replicaRecord' | 'store' | 'timeline'> & {
    readonly transport: PeerTransport
    /** This node's replicated store; undefined if replication is off. */
    readonly store: ReplicatedStore | undefined
    /** Absent on a promoted replica, which hosts no replicas. */
    readonly archive?: ReplicaArchive
  }

interface OwnReplicaOptions extends Omit<ReplicaSetOptions, 'incarnation' | 'isRequired'> {
  /** Default: `never`. */
  readonly inSyncPolicy?: InSyncPolicy
}

/** Dispatches replication frames to `ReplicaHost` (other nodes' replicas) or `ReplicaSet` (this node's replicas). */
export class LocalStoreReplication implements StoreReplication {
  readonly isReplicated: boolean
  readonly inSyncPolicy: InSyncPolicy
  readonly replicaCount: number
  readonly #context: LocalStoreReplicationContext
  readonly #options: OwnReplicaOptions
  readonly #host: ReplicaHost
  readonly #fetcher: RowFetcher
  readonly #newer: NewerReplicas | undefined
  /** One object for each link that is up. */
  readonly #links = new Map<NodeId, object>()
  /** The position at which this node last gave up rows. A host that was not `reachable` then may still have them. */
  #loss: (StorePosition & { readonly reachable: ReadonlySet<NodeId> }) | undefined
  #own: ReplicaSet | undefined

  constructor(context: LocalStoreReplicationContext, options: OwnReplicaOptions & ReplicaOptions) {
    const { transport, archive } = context
    this.isReplicated = context.store !== undefined
    this.inSyncPolicy = options.inSyncPolicy ?? 'never'
    this.replicaCount = options.replicaCount
    this.#context = context
    this.#options = options
    this.#fetcher = new RowFetcher(context.clock, transport)
    this.#host = new ReplicaHost(context, options, this.#fetcher)
    this.#newer = archive && new NewerReplicas({ ...context, archive, held: () => this.held() })
    // Until `begin`, the replicas are unknown, and a repair must wait for them.
    if (this.isReplicated) context.integrity.replicas = { sources: () => [async () => undefined] }
    transport.onFrame('copies', (from, bytes) => {
      if (!this.#take(from, bytes))
        transport.disconnect(from.nodeId, 'invalid or unexpected replication frame')
    })
    transport.addPeerListener({
      onPeerUp: peer => {
        this.#links.set(peer.nodeId, {})
        this.#fetcher.linkUp(peer.nodeId)
        this.#host.linkUp(peer)
        if (this.#loss?.reachable.has(peer.nodeId) === false)
          transport.send(peer.nodeId, 'copies', encodeControl({ type: 'loss', ...this.#loss }))
        this.#own?.linkUp(peer.nodeId)
      },
      onPeerDown: peer => {
        this.#links.delete(peer.nodeId)
        this.#fetcher.linkDown(peer.nodeId)
        this.#host.linkDown(peer)
        this.#own?.linkDown(peer.nodeId)
      },
    })
  }

  get inSyncHosts(): readonly NodeId[] {
    return this.#own?.inSyncHosts ?? []
  }

  get checkpoint(): StorePosition | undefined {
    return this.#own?.checkpoint
  }

  get gaps(): readonly HistoryGap[] {
    return this.#context.store?.position?.gaps ?? []
  }

  setMembers(members: readonly Member[]): void {
    this.#newer?.setMembers(members)
  }

  /** True while that node's replica must not be deleted, because it has yet to be set aside. */
  isSettingAside(nodeId: NodeId): boolean {
    return this.#newer?.pending(nodeId) !== undefined
  }

  storeBytes(): number {
    return this.#context.store?.sizeBytes() ?? 0
  }

  rowsCompared(host: NodeId): number {
    return this.#own?.feedOf(host)?.rowsCompared ?? 0
  }

  restore(): Promise<void> {
    return this.#host.restore()
  }

  begin(incarnation: Incarnation, replicaRecord: InSyncRecord, timeline: { now(): number }): void {
    const { store } = this.#context
    if (store === undefined) return
    store.position?.begin(incarnation)
    const own = new ReplicaSet(
      { ...this.#context, store, replicaRecord, timeline },
      { ...this.#options, incarnation, isRequired: this.inSyncPolicy === 'always' },
    )
    this.#own = own
    this.#context.integrity.replicas = {
      sources: () =>
        own.hosts.map(
          host => (range, isContinued) =>
            this.#fetcher.fetch(host, { ...range, isContinued, isFromOwner: true }, this.#flushTo(host)),
        ),
      onLoss: () => {
        this.#loss = { incarnation, number: store.appended, reachable: new Set(this.#links.keys()) }
      },
    }
  }

  replicateTo(hosts: readonly (NodeId | undefined)[]): void {
    this.#own?.follow(hosts)
  }

  requireReplica(isRequired: boolean): void {
    this.#own?.setRequired(isRequired || this.inSyncPolicy === 'always')
  }

  probeReplicas(): boolean {
    return this.#own?.probe() === true
  }

  isLinked(nodeId: NodeId): boolean {
    return this.#links.has(nodeId)
  }

  held(): readonly HostedReplica[] {
    return this.#host.held()
  }

  async isDamaged({ nodeId }: HostedReplica): Promise<boolean> {
    const scrubber = this.#host.scrubberOf(nodeId)
    return (await scrubber?.hasDamage().catch(() => true)) === true
  }

  release(replica: HostedReplica): Store | undefined {
    return this.#host.release(replica, this.replicaCount > 1)
  }

  stop(): void {
    this.#own?.stop()
  }

  async close(): Promise<void> {
    this.#newer?.stop()
    await this.#host.close()
  }

  /** See `ReplicaFeed.flush`. */
  #flushTo(host: NodeId): boolean {
    return this.#own?.feedOf(host)?.flush() === true
  }

  #take(from: PeerAddress, bytes: Uint8Array): boolean {
    const frame = decodeReplicationFrame(bytes)
    if (frame === undefined) return false
    switch (frame.type) {
      case 'ask':
        return this.#onAsk(from)
      case 'state':
        this.#own?.feedOf(from.nodeId)?.onState(frame, frame.origin)
        return true
      case 'loss':
        this.#newer?.onLoss(from.nodeId, frame)
        return true
      case 'need':
        this.#own?.feedOf(from.nodeId)?.onNeed(frame.keys)
        return true
      case 'fetch': {
        const own = {
          scrubber: this.#context.integrity.scrubber,
          isCurrent: () => this.#flushTo(from.nodeId),
        }
        void this.#fetcher.respond(from.nodeId, frame, frame.isFromOwner ? this.#host.fetchTarget(from) : own)
        return true
      }
      case 'fetched':
        this.#fetcher.onFetched(from.nodeId, frame.id, frame)
        return true
      default:
        return this.#host.take(from, frame)
    }
  }

  /** Delays the response, and with it the resync, while the replica is being set aside. */
  #onAsk(owner: PeerAddress): boolean {
    const pending = this.#newer?.pending(owner.nodeId)
    if (pending === undefined) return this.#host.take(owner, { type: 'ask' })
    const link = this.#links.get(owner.nodeId)
    void pending.then(() => {
      if (this.#links.get(owner.nodeId) === link) this.#onAsk(owner)
    })
    return true
  }
}
