/**
 * Replicates a member's retained messages (PROTOCOL 10). It connects five components, and orders their lifecycles:
 *
 * - `clockSync` keeps the time from which stamps are taken in agreement with the other machines;
 * - `batches` sends new messages to the members that only store them;
 * - `sync` repairs missed changes through anti-entropy;
 * - `placement` keeps large payloads on their holders;
 * - `sharedIndex` decides whether this member keeps an index. Routing and the MQTT core reach the batches and the index through it.
 */
import type { Incarnation } from '../../core/ids.ts'
import type { Member } from '../../core/ports/membership.ts'
import type { Reception } from '../../core/ports/retained.ts'
import type { RetainedSharing } from '../../core/ports/retained-sharing.ts'
import type { PeerForwarder } from '../forward/peer-forwarder.ts'
import type { MeshRouter } from '../mesh-router.ts'
import { BatchSender } from './batch-sender.ts'
import type { ClockSync } from './clock-sync.ts'
import { receiveRetainedFrames } from './retained-channel.ts'
import type { RetainedPlacement } from './retained-placement.ts'
import { RetainedSync, type SyncComponents } from './retained-sync.ts'
import { SharedIndex, type SharingComponents, type SharingOptions } from './sharing/shared-index.ts'

/** Shows this worker's relay which messages are deferred (PROTOCOL 8.9). */
interface DeferredMarks {
  checkpoint: BatchSender['checkpoint']
  mark(topic: string): void
}

type ReplicationComponents = SyncComponents &
  Omit<SharingComponents, 'batches' | 'sync' | 'flushes' | 'interestedIn'> & {
    readonly replica: {
      sharing: RetainedSharing | undefined
      start(incarnation: Incarnation, reception: Reception): void
    }
    readonly clockSync: ClockSync
    /** Built by the caller, because `replica` depends on it. */
    readonly placement: RetainedPlacement
    readonly router: Pick<MeshRouter, 'retained' | 'beforeRetained' | 'local' | 'interestedIn'>
    readonly forwarder: Pick<PeerForwarder, 'receiver' | 'flushes' | 'peers'>
    readonly interest: {
      mayConfirm: SharedIndex['flushMatching']
      readonly sharing?: { readonly deferred: DeferredMarks } | undefined
    }
  }

interface ReplicationOptions extends SharingOptions {
  readonly digestIntervalMs: number
  /** The number of other members that store a message before it is acknowledged; 1 by default. */
  readonly backupCount: number | undefined
}

export class RetainedReplication {
  readonly clockSync: ClockSync
  readonly placement: RetainedPlacement
  readonly batches: BatchSender
  readonly sync: RetainedSync
  readonly sharedIndex: SharedIndex
  readonly channelStats: { readonly rejected: number }
  readonly #replica: ReplicationComponents['replica']
  readonly #digestIntervalMs: number

  constructor(components: ReplicationComponents, options: ReplicationOptions) {
    const { transport, replica, placement, router, forwarder, interest } = components
    const { interestedIn } = router
    this.#replica = replica
    this.#digestIntervalMs = options.digestIntervalMs
    this.clockSync = components.clockSync
    this.placement = placement
    this.batches = new BatchSender(
      { ...components, interestedIn, isResponsive: peer => forwarder.peers.isResponsive(peer) },
      options.nodeId,
      options.backupCount,
    )
    this.sync = new RetainedSync(components, options)
    this.sharedIndex = new SharedIndex(
      { ...components, interestedIn, batches: this.batches, sync: this.sync, flushes: forwarder.flushes },
      options,
    )
    this.channelStats = receiveRetainedFrames(transport, this)

    this.clockSync.onStep(() => replica.clockConfirmed())
    placement.serve(replica, this.sharedIndex)
    replica.sharing = this.sharedIndex
    router.retained = this.sharedIndex
    router.local.wills.retained = this.sharedIndex
    forwarder.receiver.retained = this.sharedIndex
    interest.mayConfirm = (peer, confirm, added) => this.sharedIndex.flushMatching(peer, confirm, added)
    const deferred = interest.sharing?.deferred
    if (deferred === undefined) return
    deferred.checkpoint = () => this.batches.checkpoint()
    router.beforeRetained = topic => deferred.mark(topic)
  }

  /** True if this member can serve retained messages, from its own index or from a shared one. */
  get isSynchronized(): boolean {
    return !this.clockSync.hasUnmeasuredLinks && this.sharedIndex.isSynchronized
  }

  get progress(): string | undefined {
    return this.sync.progress
  }

  get clockComplaints(): RetainedSync['clockComplaints'] {
    return this.sync.clockComplaints
  }

  /** Calls back when `isSynchronized` may have changed. */
  onSynchronizedChanged(listener: () => void): void {
    this.clockSync.addPeerListener({ onPeerUp: listener, onPeerDown: listener })
    this.sync.onSynchronizedChanged(listener)
    this.sharedIndex.onChanged(listener)
  }

  /** Call when the journal is loaded. It determines the `SharedIndex.role` with which the member joins. */
  restore(): void {
    this.sharedIndex.restore()
  }

  /** Call after joining. `receivesChanges` tells whether the cluster's changes currently reach this member. */
  start(incarnation: Incarnation, receivesChanges: () => boolean): void {
    this.#replica.start(incarnation, {
      isReceiving: () => this.sharedIndex.hasCompleteIndex && this.sync.wasSynchronized && receivesChanges(),
      pauseMsMin: 3 * this.#digestIntervalMs,
    })
    this.sync.start()
    this.placement.start()
    this.sharedIndex.start()
  }

  /** Call before the first client is served. */
  serve(): void {
    this.sync.serve()
  }

  /** Replaces the members, including this one. `sharedIndex` chooses the partners of `sync` among them. */
  setMembers(members: readonly Member[]): void {
    this.clockSync.setMembers(members)
    this.batches.setMembers(members)
    this.placement.setMembers(members)
    // Last, because this can end the synchronization, and the node then publishes at once.
    this.sharedIndex.setMembers(members)
  }

  /** Call while the links are still up, so that the pending batches are sent. */
  stop(): void {
    this.batches.stop()
    this.sharedIndex.stop()
    this.sync.stop()
    this.placement.stop()
    this.clockSync.stop()
  }
}
