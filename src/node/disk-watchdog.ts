/**
 * Gives the writes to a node's disk a deadline, and decides when a node with a stalled disk fails over (PROTOCOL 16.16).
 *
 * All periods are counted in checks, not in elapsed time. The event loop collects completed writes between any two checks, so a paused or
 * starved process is not mistaken for a stalled disk.
 */
import type { Coordinator } from '../../coordination/coordinator.ts'
import { GrapevineError } from '../../core/errors.ts'
import { gauge } from '../../core/metric-builders.ts'
import type { NodeId } from '../../core/ids.ts'
import type { Timer } from '../../core/ports/clock.ts'
import { onOtherMachines } from '../../core/ports/membership.ts'
import type { BrokerPorts } from './broker-ports.ts'
import type { ReplicaManager } from './replication/replica-manager.ts'

interface DiskWatchdogPorts extends Pick<
  BrokerPorts,
  'clock' | 'logger' | 'store' | 'integrity' | 'replication'
> {
  readonly coordinator: Coordinator
  readonly nodeId: NodeId
}

const CHECK_INTERVAL_MS = 1000
/** After this many checks without a write, the node writes a probe. */
const IDLE_CHECKS = 5
/** The disk is stalled after this many checks with a pending write and no commit. */
const STALL_CHECKS = 10
/** A replica must confirm this many probes before the node fails over. Disks that stalled together get that long to recover too. */
const REPLICA_PROBES = 20
/** After this many checks without a confirmation, the replica's disk may be stalled too, and its probes are counted from 0 again. */
const REPLICA_SILENT_CHECKS = 5

/** A probe deletes this key, which is never put and is not replicated. */
const PROBE_KEY = '\0probe'
const STALL = `the disk is stalled: no write has completed for at least ${(STALL_CHECKS * CHECK_INTERVAL_MS) / 1000} seconds`

export class DiskWatchdog {
  readonly metric = gauge('storage_stalled', `1 while ${STALL}.`, () => Number(this.stall !== undefined))
  readonly #ports: DiskWatchdogPorts
  readonly #replicas: ReplicaManager | undefined
  #timer: Timer | undefined
  #committed = 0
  #idleChecks = 0
  #pendingChecks = 0
  #confirmedProbes = 0
  #silentChecks = 0
  #isRequesting = false
  #isStopped = false

  constructor(ports: DiskWatchdogPorts, replicas: ReplicaManager | undefined) {
    this.#ports = ports
    this.#replicas = replicas
    ports.store.onFailed(() => this.stop())
  }

  /** Describes the stall for operators; undefined while the disk responds. */
  get stall(): string | undefined {
    return this.#pendingChecks >= STALL_CHECKS ? STALL : undefined
  }

  /** `onFailedOver` is called once the node has given up its lease, after which it must be stopped. */
  start(onFailedOver: (error: Error) => void): void {
    if (this.#isStopped) return
    this.#timer = this.#ports.clock.repeat(CHECK_INTERVAL_MS, () => {
      this.#checkDisk()
      if (this.stall === undefined) return
      this.#probeReplicas()
      if (this.#confirmedProbes > REPLICA_PROBES && !this.#isRequesting) void this.#failOver(onFailedOver)
    })
  }

  stop(): void {
    this.#timer?.cancel()
    this.#isStopped = true
  }

  #checkDisk(): void {
    const { appended, committed } = this.#ports.integrity.store
    if (committed > this.#committed) this.#onProgress(committed)
    else if (appended > committed) this.#onPending()
    else if (++this.#idleChecks >= IDLE_CHECKS) this.#probeDisk()
  }

  /** A probe costs an fsync, which wears flash memory. It is worth that only if another machine can take over. */
  #probeDisk(): void {
    const { store, coordinator, nodeId } = this.#ports
    if (store.isBacklogged !== true && onOtherMachines(coordinator.members, nodeId).length > 0)
      store.append([{ type: 'del', key: PROBE_KEY }])
  }

  #onProgress(committed: number): void {
    if (this.stall !== undefined) {
      this.#ports.logger.info('the disk completes writes again', { event: 'storage.stall-ended' })
      this.#replicas?.setDiskStalled(false)
    }
    this.#committed = committed
    this.#idleChecks = this.#pendingChecks = this.#confirmedProbes = 0
  }

  #onPending(): void {
    if (++this.#pendingChecks !== STALL_CHECKS) return
    this.#ports.logger.error(`${STALL}; this node is not ready, and acknowledgements wait for the disk`, {
      event: 'storage.stalled',
    })
    this.#replicas?.setDiskStalled(true)
  }

  #probeReplicas(): void {
    if (this.#ports.replication?.probeReplicas() === true) {
      this.#confirmedProbes++
      this.#silentChecks = 0
    } else if (++this.#silentChecks >= REPLICA_SILENT_CHECKS) {
      this.#confirmedProbes = 0
    }
  }

  /** The decision is final once the coordination store has recorded the request. Without that store, nothing could fail over. */
  async #failOver(onFailedOver: (error: Error) => void): Promise<void> {
    this.#isRequesting = true
    const isRequested = await this.#ports.coordinator.replication.requestFailover()
    this.#isRequesting = false
    if (!isRequested || this.#isStopped) return
    this.stop()
    const message =
      'the disk is still stalled, so this node stops and its replica takes over; check the disk, then start the node again'
    this.#ports.logger.error(message, { event: 'storage.failing-over' })
    // Ends the membership without waiting for the shutdown, which needs the disk. A lease that cannot be revoked expires.
    this.#ports.coordinator.presence.leave().catch(() => undefined)
    onFailedOver(new GrapevineError('STORE_FAILED', message))
  }
}
