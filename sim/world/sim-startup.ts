import { coordinationKeys } from '../../coordination/records/keys.ts'
import { checkDisk, type StartingDisk } from '../../coordination/replication/disk-check.ts'
import { resolveNodeId } from '../../coordination/replication/node-name.ts'
import type { NodeId } from '../../core/ids.ts'
import { ReplicatedStore } from '../../src/storage/replication/replicated-store.ts'
import { storeEpochMemory } from '../../src/storage/store-epoch-memory.ts'
import type { CrashDisk } from './crash-disk.ts'
import type { Environment } from './environment.ts'
import { LEASE_TTL_MS } from './node-options.ts'
import type { ProcessClock } from './process-clock.ts'
import { StoreClient } from './store-client.ts'
import { TraceLogger } from './trace-logger.ts'
import { DamageReport } from '../../core/damage-report.ts'
import { OwnerIntegrity } from '../../src/storage/integrity/owner-integrity.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { Logger } from '../../core/ports/logger.ts'

/** How long a starting node waits for its own failover to end, before it joins under its configured id plus a suffix. */
const NAME_TIMEOUT_MS = 5000
const SCRUB_BYTES_PER_SECOND = 8 * 1024 * 1024
/** Shorter than a real node's, so that a run has several passes. */
const SCRUB_REST_MS_MIN = 10_000
export const CHANGE_LOG_ENTRIES = 32

/** The circumstances of a start that is not an ordinary one. */
export type StartConditions = Partial<Pick<StartingDisk, 'mayLackWrites' | 'discardsReplica' | 'waitMaxMs'>>

interface Machine {
  /** The machine's place in the network, which differs from `nodeId` for a clone. */
  readonly site: string
  readonly nodeId: NodeId
  readonly dataDirId: string
  readonly lockId: string
}

export function openIntegrity(
  disk: CrashDisk,
  { clock, logger }: { clock: Clock; logger: Logger },
  isStandalone = false,
): OwnerIntegrity {
  const settings = {
    report: new DamageReport(),
    scrubBytesPerSecond: SCRUB_BYTES_PER_SECOND,
    scrubRestMsMin: SCRUB_REST_MS_MIN,
  }
  return new OwnerIntegrity(disk.open(clock), { ...settings, clock, logger, isStandalone })
}

/** The steps of a replicated node's process before it launches its broker, as in `openStorage` and `openMembership`. */
export class SimStartup {
  readonly clock: ProcessClock
  readonly store: StoreClient
  readonly context: Parameters<typeof checkDisk>[0] & Machine

  constructor(world: Environment, clock: ProcessClock, machine: Machine) {
    const { site, nodeId } = machine
    this.clock = clock
    this.store = new StoreClient(world.storeContext, site, clock)
    this.context = {
      ...machine,
      store: this.store,
      clock,
      random: world.processRandom(),
      keys: coordinationKeys(world.cluster),
      logger: new TraceLogger(world, site, {}),
      isMeshAnswering: () => Promise.resolve(world.acceptsConnections(site, nodeId)),
    }
  }

  /** Opens and checks the disk, and determines the member name. */
  async run(
    disk: CrashDisk,
    { lastName, machineRun, ...conditions }: StartConditions & { lastName: NodeId; machineRun: string },
  ): Promise<{ name: NodeId; integrity: OwnerIntegrity; replicated: ReplicatedStore }> {
    const { context } = this
    const integrity = openIntegrity(disk, context)
    const replicated = new ReplicatedStore(integrity.store)
    await replicated.openChangeLog({ entriesMax: CHANGE_LOG_ENTRIES, machineRun, keepsPosition: true })
    const isDamaged = await integrity.needsFailover()
    const mark = await storeEpochMemory(replicated, context.logger).load()
    const history = { nodeId: context.nodeId, disk: context.dataDirId, lastName, diskMark: mark?.title }
    const outcome = await checkDisk(context, {
      ...history,
      position: replicated.position?.atStart,
      mayLackWrites: isDamaged,
      discardsReplica: false,
      leaseTtlMs: LEASE_TTL_MS,
      waitMaxMs: 2 * LEASE_TTL_MS,
      ...conditions,
    })
    if (outcome === 'unconfirmed') replicated.position?.addGap(isDamaged)
    return {
      name: await resolveNodeId(context, { ...history, patienceMs: NAME_TIMEOUT_MS }),
      integrity,
      replicated,
    }
  }

  kill(): void {
    this.clock.kill()
    this.store.crash()
  }
}
