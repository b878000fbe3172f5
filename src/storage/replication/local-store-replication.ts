import type { Incarnation, NodeId } from '../../../core/ids.ts'
import type { ReplicaLedger } from '../../../core/ports/replication/replica-ledger.ts'
import { type PeerAddress, peerFeatures, type PeerTransport } from '../../../core/ports/peer-transport.ts'
import type { Store } from '../../../core/ports/storage/store.ts'
import type { HostedReplica, StoreReplication } from '../../../core/ports/replication/store-replication.ts'
import type { ReplicatedStore } from './replicated-store.ts'
import { decodeReplicationFrame } from './replication-frames.ts'
import { ReplicaHost, type ReplicaHostContext } from './replica-host.ts'
import type { ReplicaOptions } from './replica.ts'
import { ReplicaSet, type ReplicaSetContext, type ReplicaSetOptions } from './replica-set.ts'

type LocalStoreReplicationContext = ReplicaHostContext &
  Omit<ReplicaSetContext, 'ledger' | 'store' | 'timeline'> & {
    readonly transport: PeerTransport
    /** This node's replicated store; undefined if replication is off. */
    readonly store: ReplicatedStore | undefined
  }

/** Dispatches replication frames to `ReplicaHost` (other nodes' replicas) or `ReplicaSet` (this node's replicas). */
export class LocalStoreReplication implements StoreReplication {
  readonly #context: LocalStoreReplicationContext
  readonly #options: Omit<ReplicaSetOptions, 'incarnation'>
  readonly #host: ReplicaHost
  /** Nodes that did not support replication when their link last came up. */
  readonly #withoutReplication = new Set<NodeId>()
  readonly #honoringRestarts = new Set<NodeId>()
  #withheld: readonly NodeId[] = []
  /** Nodes in `#withheld` whose link is up, which `#own` has not been told. */
  readonly #unusedLinks = new Set<NodeId>()
  #own: ReplicaSet | undefined

  constructor(
    context: LocalStoreReplicationContext,
    options: Omit<ReplicaSetOptions, 'incarnation'> & ReplicaOptions,
  ) {
    const { transport } = context
    this.#context = context
    this.#options = options
    this.#host = new ReplicaHost(context, options)
    transport.onFrame('copies', (from, bytes) => {
      if (!this.#take(from, bytes))
        transport.disconnect(from.nodeId, 'invalid or unexpected replication frame')
    })
    transport.addPeerListener({
      onPeerUp: (peer, features) => {
        if ((features & peerFeatures.copies) === 0) {
          this.#withoutReplication.add(peer.nodeId)
          return
        }
        this.#withoutReplication.delete(peer.nodeId)
        if ((features & peerFeatures.restartNotice) !== 0) this.#honoringRestarts.add(peer.nodeId)
        this.#host.linkUp(peer)
        if (this.#withheld.includes(peer.nodeId)) this.#unusedLinks.add(peer.nodeId)
        else this.#own?.linkUp(peer.nodeId)
      },
      onPeerDown: peer => {
        this.#honoringRestarts.delete(peer.nodeId)
        this.#unusedLinks.delete(peer.nodeId)
        this.#host.linkDown(peer)
        this.#own?.linkDown(peer.nodeId)
      },
    })
  }

  get isReplicated(): boolean {
    return this.#context.store !== undefined
  }

  get isRequired(): boolean {
    return this.#options.isRequired === true
  }

  get replicaCount(): number {
    return this.#options.replicaCount
  }

  get inSyncHosts(): readonly NodeId[] {
    return this.#own?.inSyncHosts ?? []
  }

  rowsCompared(host: NodeId): number {
    return this.#own?.rowsCompared(host) ?? 0
  }

  restore(): Promise<void> {
    return this.#host.restore()
  }

  begin(incarnation: Incarnation, ledger: ReplicaLedger, timeline: { now(): number }): void {
    const { store } = this.#context
    if (store === undefined) return
    this.#own = new ReplicaSet(
      { ...this.#context, store, ledger, timeline },
      { ...this.#options, incarnation },
    )
  }

  replicateTo(hosts: readonly (NodeId | undefined)[]): void {
    this.#own?.follow(hosts)
  }

  requireReplica(isRequired: boolean): void {
    this.#own?.setRequired(isRequired || this.isRequired)
  }

  withholdFrom(nodeIds: readonly NodeId[]): void {
    this.#withheld = nodeIds
    for (const nodeId of this.#unusedLinks) {
      if (nodeIds.includes(nodeId)) continue
      this.#unusedLinks.delete(nodeId)
      this.#own?.linkUp(nodeId)
    }
  }

  lacksReplication(nodeId: NodeId): boolean {
    return this.#withoutReplication.has(nodeId)
  }

  honorsRestartNotice(nodeId: NodeId): boolean {
    return this.#honoringRestarts.has(nodeId)
  }

  held(): readonly HostedReplica[] {
    return this.#host.held()
  }

  release(replica: HostedReplica): Store | undefined {
    return this.#host.release(replica, this.replicaCount > 1)
  }

  stop(): void {
    this.#own?.stop()
  }

  async close(): Promise<void> {
    await this.#host.close()
  }

  #take(from: PeerAddress, bytes: Uint8Array): boolean {
    const frame = decodeReplicationFrame(bytes)
    if (frame === undefined) return false
    switch (frame.type) {
      case 'state':
        this.#own?.onState(from.nodeId, frame, frame.origin)
        return true
      case 'need':
        this.#own?.onNeed(from.nodeId, frame.keys)
        return true
      default:
        return this.#host.take(from, frame)
    }
  }
}
