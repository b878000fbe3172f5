/**
 * One chaos run: applies a workload and planned faults to a cluster, heals all faults, lets the cluster settle and runs
 * the checkers. The result depends only on the options.
 */
import { check, type FoundViolation } from '../checkers/all-checkers.ts'
import type { Exemption, Outcome } from '../checkers/checker.ts'
import { type BacklogCounts, countBacklogs } from '../checkers/disk-share.ts'
import { AHEAD_MAX_MS } from '../checkers/retained-converges.ts'
import { willsFire } from '../checkers/wills.ts'
import { History } from '../clients/history.ts'
import { isolated } from '../world/ambient.ts'
import { EventsExhausted } from '../ports/virtual-clock.ts'
import type { LatencyProfile } from '../world/network-conditions.ts'
import { World } from '../world/world.ts'
import { backlogQueues, BacklogWorkload } from './backlog-workload.ts'
import { clockAheadOf, clusterOutcome } from './cluster-outcome.ts'
import { ConnectorWorkload, simulatedConnectors } from './connector-workload.ts'
import { ConsumerWorkload } from './consumer-workload.ts'
import {
  type DiskFaultMode,
  isDiskFault,
  planDiskFaults,
  recoveryShownAtMs,
  smallOutboxOf,
} from './disk-fault-plan.ts'
import { switchDedicationAtRandom, waitForEvictions } from './dedicated-workers.ts'
import { FaultInjector } from './fault-injector.ts'
import { type Fault, planFaults } from './fault-plan.ts'
import { remainingWarnings } from './health-warnings.ts'
import {
  planSourceKills,
  SHARING_START_MS,
  type SharingCounts,
  waitForEmptyReaders,
  watchSharing,
} from './index-sharing.ts'
import { planLongPartition } from './long-partition-plan.ts'
import { planMisconfigurations } from './misconfiguration-plan.ts'
import { readRetained, watchOwnerships } from './observations.ts'
import { LossWorkload } from './loss-workload.ts'
import { ProbeWorkload } from './probe-workload.ts'
import { QueueWorkload, simulatedQueues } from './queue-workload.ts'
import { watchQueues } from './queue-watch.ts'
import { CONTESTED_FILTER } from './contested-workload.ts'
import { retainedSettings, RetainedWorkload } from './retained-workload.ts'
import { waitForQuiescence } from './quiescence.ts'
import { assertSessionInvariants } from './session-assertions.ts'
import { SMALL_FLOORS } from './small-disks.ts'
import { STATUS_FILTER, StatusWorkload } from './status-workload.ts'
import { NAMESPACES, userQueues, UserWorkload } from './user-workload.ts'
import { deviceAutoSubscribe, Workload } from './workload.ts'

export interface ChaosOptions {
  readonly seed: number
  readonly nodes: number
  /** Workers per node. Default: 1. */
  readonly workers?: number | undefined
  /** Virtual time under faults, excluding the time to settle. */
  readonly minutes: number
  /** True if clients connect to any node, so that their sessions migrate. */
  readonly isRoaming: boolean
  /** True if the faults include operator actions: switching the propagation mode, draining and restarting nodes. */
  readonly isOperated?: boolean | undefined
  /** Replication factor. Above 1, faults include permanent node loss; with 3, also of two nodes. Default: 1. */
  readonly replicationFactor?: number | undefined
  /** Minimum in-sync replicas, counting the node itself (`sessions.inSyncReplicasMin`). */
  readonly inSyncReplicasMin?: number | undefined
  readonly hasQueues?: boolean | undefined
  readonly hasConnectors?: boolean | undefined
  /** Adds long-lived retained messages, short-lived tombstones, and faults that outlast them. */
  readonly hasRetained?: boolean | undefined
  /** Adds devices that are mostly offline, and makes starting nodes defer the verification of nearly all idle sessions. */
  readonly hasDevices?: boolean | undefined
  /** Adds devices that report their status with a retained message and a retained will. */
  readonly hasDeviceStatus?: boolean | undefined
  /** Adds a `ConsumerWorkload`. The seed then selects the strategy of all shared subscriptions. */
  readonly hasConsumers?: boolean | undefined
  /** Adds a `LossWorkload`. */
  readonly hasLosses?: boolean | undefined
  /** Limits the size of every disk, and adds a `BacklogWorkload`, whose backlogs reach their share of it. */
  readonly hasSmallDisks?: boolean | undefined
  /** Makes workers share their retained index in every seed instead of half of them, and adds crashes of first workers. */
  readonly hasSharedIndex?: boolean | undefined
  /** Sets `node.dedicatedIndexWorker`; see `dedicated-workers.ts`. Needs `hasSharedIndex`. */
  readonly hasDedicatedWorkers?: boolean | undefined
  /** Adds users and tenants, whose access an operator revokes and restores. */
  readonly hasUsers?: boolean | undefined
  /** Adds power cuts of one machine and of all. With `storageSync: 'batch'`, they hit one machine, and need replication. */
  readonly hasPowerCuts?: boolean | undefined
  /** See `WorldOptions.storageSync`. */
  readonly storageSync?: 'always' | 'batch' | undefined
  /** Adds the faults in `machine-faults/`. */
  readonly hasMachineFaults?: boolean | undefined
  /** Adds the faults in `misconfiguration-plan.ts`, and checks availability. Even seeds then have none of the usual faults. */
  readonly isMisconfigured?: boolean | undefined
  /** Adds full and hung disks, and checks availability. The run continues until the cluster must have recovered from the last one. */
  readonly diskFaults?: DiskFaultMode | undefined
  /** Indices of the seed's faults to inject; undefined means all. */
  readonly keptFaults?: readonly number[] | undefined
  readonly isDetailed?: boolean | undefined
}

export interface ChaosResult {
  readonly seed: number
  readonly faults: readonly Fault[]
  readonly violations: readonly FoundViolation[]
  /** One entry for each violation that the protocol allows. */
  readonly exemptions: readonly Exemption[]
  readonly traceHash: string
  readonly events: number
  readonly virtualMs: number
  readonly publishes: number
  readonly deliveries: number
  readonly connections: number
  readonly sharing?: SharingCounts | undefined
  readonly backlogs?: BacklogCounts | undefined
  readonly timeline: readonly string[]
}

export interface ScriptContext {
  readonly world: World
  readonly history: History
  readonly workload: Workload
  /** Starts a fault now, and makes it known to the checkers. */
  readonly inject: (fault: Fault) => void
}

/** Takes the place of a run's random faults. It starts after the quiet period, and advances the clock itself. */
type Script = (context: ScriptContext) => Promise<void>

type Ending = Pick<Outcome, 'unsettled' | 'retained'>

/** Fault-free time at the start, in which clients connect and create their sessions. */
const QUIET_MS = 6000
/** Event budget per node and virtual minute, well above normal use. Each run gets one more minute's budget for settling. */
const EVENTS_PER_NODE_MINUTE_MAX = 300_000
const STRATEGIES = ['round-robin', 'random', 'local-first', 'sticky', 'hash-topic'] as const
const MEAN_GAPS_MS = [4000, 10_000, 25_000] as const

const latencies: readonly LatencyProfile[] = [
  { baseMs: 0.1, jitterMs: 0.1, tailShare: 0.001, tailMs: 20, bytesPerMs: 100_000 },
  { baseMs: 1, jitterMs: 0.5, tailShare: 0.01, tailMs: 200, bytesPerMs: 100_000 },
  { baseMs: 20, jitterMs: 10, tailShare: 0.02, tailMs: 250, bytesPerMs: 10_000 },
]

/** Must run in a simulation thread. `tamper` modifies the world before the start; tests use it to plant bugs. */
export async function runChaos(
  options: ChaosOptions,
  tamper: (world: World) => void = () => undefined,
  script?: Script,
): Promise<ChaosResult> {
  const world = makeWorld(options)
  tamper(world)
  return isolated(
    () => run(world, options, script),
    reason => world.reportUncaught(`unhandled rejection: ${stackOf(reason)}`),
  )
}

async function run(world: World, options: ChaosOptions, script: Script | undefined): Promise<ChaosResult> {
  const { clock, trace } = world
  const history = new History()
  const ownerships = watchOwnerships(world)
  assertSessionInvariants(world)
  const workload = new Workload(world, history, options.isRoaming)
  if (options.hasDevices === true) workload.addDevices()
  const work = world.queues.length > 0 ? watchQueues(world) : undefined
  const queueWork =
    work && options.hasQueues === true ? new QueueWorkload(world, work.history, options.isRoaming) : undefined
  const connectorWork =
    work && options.hasConnectors === true
      ? new ConnectorWorkload(world, work.routedMs, options.isRoaming)
      : undefined
  const retainedWork = options.hasRetained === true ? new RetainedWorkload(world) : undefined
  const statusWork =
    options.hasDeviceStatus === true ? new StatusWorkload(world, options.isRoaming) : undefined
  const consumers = options.hasConsumers === true ? new ConsumerWorkload(world) : undefined
  const lossWork = options.hasLosses === true ? new LossWorkload(world, options.isRoaming) : undefined
  const backlogWork =
    work && options.hasSmallDisks === true ? new BacklogWorkload(world, work, options.isRoaming) : undefined
  const namespaces =
    options.hasUsers === true
      ? NAMESPACES.map(tenant => new UserWorkload(world, tenant, options.isRoaming))
      : []
  const probes =
    options.diskFaults !== undefined || options.isMisconfigured === true
      ? new ProbeWorkload(world)
      : undefined
  const workloads = [
    workload,
    queueWork,
    connectorWork,
    retainedWork,
    retainedWork?.contested,
    statusWork,
    consumers,
    lossWork,
    backlogWork,
    probes,
    ...namespaces,
  ]
  const sharing = options.hasSharedIndex === true ? watchSharing(world) : undefined
  if (options.hasDedicatedWorkers === true && options.seed % 2 === 1) switchDedicationAtRandom(world)
  const faults = script === undefined ? randomFaults(world, options) : []
  const injector = new FaultInjector(world, faults)
  const inject = (fault: Fault): void => {
    faults.push(fault)
    injector.inject(fault)
  }
  for (const node of world.nodes) node.boot()
  for (const each of workloads) each?.start(faults)
  const { unsettled, retained } = await withinEventBudget(async () => {
    await clock.advance(quietMsOf(options))
    world.backUpStore()
    const durationMs = Math.max(options.minutes * 60_000, recoveryShownAtMs(faults) - quietMsOf(options))
    await (script?.({ world, history, workload, inject }) ?? clock.advance(durationMs))
    trace.note('RUN', 'all faults end')
    injector.heal()
    for (const each of workloads) each?.windDown()
    let unsettled = await waitForQuiescence(world, workloads, [
      history,
      work?.history,
      retainedWork?.history,
      retainedWork?.contested.history,
      statusWork?.history,
      consumers?.history,
      lossWork?.history,
      backlogWork?.outcome.history,
      probes?.history,
      ...namespaces.map(namespace => namespace.history),
    ])
    if (unsettled.length === 0) await statusWork?.waitForWills()
    // After a large clock jump, indexes need not agree, and readers keep the messages whose stamps are in the future.
    if (unsettled.length === 0 && sharing !== undefined && clockAheadOf(faults) <= AHEAD_MAX_MS)
      unsettled = await waitForEmptyReaders(world)
    if (unsettled.length === 0 && options.hasDedicatedWorkers === true)
      unsettled = await waitForEvictions(world)
    return { unsettled, retained: unsettled.length === 0 ? await readRetained(world, 'r/#') : [] }
  })
  const longLived = retainedWork && {
    history: retainedWork.history,
    holderCount: Math.max(2, Math.min(world.replicationFactor, world.machines.length)),
    lostMachines: world.machines.reduce((sum, [first]) => sum + (first?.lostMachines ?? 0), 0),
    values: unsettled.length === 0 ? await readRetained(world, 'k/#') : [],
  }
  const contested = longLived && {
    ...longLived,
    history: retainedWork.contested.history,
    values: unsettled.length === 0 ? await readRetained(world, CONTESTED_FILTER) : [],
  }
  const deviceStatus = statusWork && {
    history: statusWork.history,
    values: unsettled.length === 0 ? await readRetained(world, STATUS_FILTER) : [],
  }
  const warnings =
    probes && unsettled.length === 0 ? await remainingWarnings(world, !faults.every(isDiskFault)) : []
  const outcomeNow = (): Outcome => ({
    ...clusterOutcome(world, faults),
    history,
    work,
    connectors: connectorWork?.outcome,
    longLived,
    contested,
    deviceStatus,
    consumers: consumers?.history,
    losses: lossWork?.outcome,
    backlogs: backlogWork?.outcome,
    availability: probes && { ...probes.outcome(faults), warnings },
    namespaces,
    unsettled,
    retained,
    ownerships,
  })
  const outcome = await afterWillDeadlines(world, outcomeNow)
  const exemptions: Exemption[] = []
  return {
    seed: options.seed,
    faults,
    violations: check(outcome, exemption => exemptions.push(exemption)),
    exemptions,
    traceHash: trace.hash,
    events: clock.events,
    virtualMs: clock.now(),
    publishes: history.publishes.length,
    deliveries: history.deliveries.length,
    connections: history.connections.length,
    sharing,
    backlogs: outcome.backlogs && countBacklogs(outcome, outcome.backlogs),
    timeline: trace.lines,
  }
}

/** A cluster usually settles before the deadline of a will that a fault may have delayed, so a lost will would go unreported. */
export async function afterWillDeadlines(
  { clock }: Pick<World, 'clock'>,
  outcomeNow: () => Outcome,
): Promise<Outcome> {
  const outcome = outcomeNow()
  const deadlineMs = Math.max(...willsFire({ ...outcome, endMs: Infinity }).map(({ atMs }) => atMs))
  if (outcome.unsettled.length > 0 || deadlineMs < clock.now()) return outcome
  const { unsettled } = await withinEventBudget(async () => {
    await clock.advance(deadlineMs - clock.now() + 1)
    return outcome
  })
  return { ...outcomeNow(), unsettled }
}

/** In every fifth seed, faults begin while the workers are still changing to a shared index. */
function quietMsOf({ seed, hasSharedIndex }: ChaosOptions): number {
  return QUIET_MS + (hasSharedIndex === true && seed % 5 !== 0 ? SHARING_START_MS : 0)
}

function randomFaults(world: World, options: ChaosOptions): Fault[] {
  const random = world.random('faults')
  const fromMs = quietMsOf(options)
  const span = { fromMs, toMs: fromMs + options.minutes * 60_000 }
  const usual = planFaults(random, {
    machines: world.machines.map(workers => workers.map(({ nodeId }) => nodeId)),
    ...span,
    meanGapMs: MEAN_GAPS_MS[random.uint32() % MEAN_GAPS_MS.length] as number,
    isOperated: options.isOperated,
    hasPowerCuts: options.hasPowerCuts,
    isSynced: world.storageSync === 'always',
    hasMachineFaults: options.hasMachineFaults,
    hasLongFaults: options.hasRetained,
    hasNodeLoss: world.replicationFactor > 1,
    hasDoubleLoss: world.replicationFactor > 2,
  })
  const isMisconfigured = options.isMisconfigured === true
  const hasUsual = options.diskFaults !== 'only' && !(isMisconfigured && options.seed % 2 === 0)
  const planned = [
    ...(hasUsual ? usual : []),
    ...(isMisconfigured ? planMisconfigurations(world, span) : []),
    ...(options.diskFaults === undefined ? [] : planDiskFaults(world, span)),
    ...(options.hasSharedIndex === true ? planSourceKills(world, span) : []),
    ...(hasUsual && options.hasSmallDisks === true && options.seed % 2 === 0
      ? planLongPartition(world, span)
      : []),
  ].sort((a, b) => a.atMs - b.atMs)
  return planned.filter((_, index) => options.keptFaults?.includes(index) ?? true)
}

/** Returns the result of `course`, or a failure to settle if the simulation exceeds its event budget. */
async function withinEventBudget(course: () => Promise<Ending>): Promise<Ending> {
  try {
    return await course()
  } catch (error) {
    if (!(error instanceof EventsExhausted)) throw error
    return { unsettled: [error.message], retained: [] }
  }
}

function makeWorld({
  seed,
  nodes,
  workers = 1,
  minutes,
  replicationFactor = 1,
  inSyncReplicasMin,
  isDetailed = false,
  hasQueues = false,
  hasConnectors = false,
  hasRetained = false,
  hasDevices = false,
  hasDeviceStatus = false,
  hasConsumers = false,
  hasSmallDisks = false,
  hasSharedIndex = false,
  hasDedicatedWorkers = false,
  hasUsers = false,
  storageSync,
  diskFaults,
}: ChaosOptions): World {
  // The last disk fault and the recovery from it can last two minutes beyond `minutes`.
  const minutesMax = minutes + (diskFaults === undefined ? 0 : 2)
  return new World({
    seed,
    nodes,
    workers,
    hasDedicatedWorkers,
    queues: [
      ...(hasQueues ? simulatedQueues : []),
      ...(hasConnectors ? simulatedConnectors : []),
      ...(hasUsers ? userQueues : []),
      ...(hasSmallDisks ? backlogQueues : []),
    ],
    backlogFloors: hasSmallDisks ? SMALL_FLOORS : undefined,
    users: hasUsers ? { acls: [] } : undefined,
    retained: { ...(hasRetained && retainedSettings(seed)), isIndexShared: hasSharedIndex || seed % 4 < 2 },
    autoSubscribe: hasDevices ? deviceAutoSubscribe : [],
    onUnavailable: hasDeviceStatus ? 'close' : 'refuse',
    sharedStrategy: hasConsumers ? STRATEGIES[seed % STRATEGIES.length] : undefined,
    verificationStep: hasDevices ? 1 : undefined,
    latency: latencies[seed % latencies.length] as LatencyProfile,
    gossip: { lost: seed % 4 === 0 ? 0.3 : 0.02, doubled: 0.05, delayMs: 10 },
    isDetailed,
    replicationFactor,
    inSyncReplicasMin,
    storageSync,
    outboxMessagesMax: smallOutboxOf(seed, diskFaults),
    hasAtomicWrites: diskFaults !== undefined,
    eventsMax: nodes * workers * (minutesMax + 1) * EVENTS_PER_NODE_MINUTE_MAX,
  })
}

export function stackOf(reason: unknown): string {
  return reason instanceof Error
    ? (reason.stack ?? reason.message).split('\n').slice(0, 6).join(' | ')
    : String(reason)
}
