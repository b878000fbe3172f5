/**
 * The scenario of a convergence sweep. Some settings can have several values, and each combination is one point,
 * which runs once per seed.
 *
 * Validation reports all errors at once, each with its field: first types and bounds, then conflicts between valid
 * fields.
 */
import { z } from 'zod'
import { FLEET_TURN_MS } from '../../core/coalescing-policy.ts'
import { routingDefaults } from '../../core/routing-defaults.ts'
import { bloomBitsFor } from '../../gossip/bloom-sizing.ts'
import { gossipsubTuning } from '../../gossip/gossipsub-tuning.ts'
import { bloomTableBytes } from '../../routing/index/bloom-table.ts'
import { SAMPLES_MIN } from './median-interval.ts'
import { placements, type PlacementName } from './placed-network.ts'
import { memberCount, type PointSettings } from './point.ts'

const MEMBERS_MAX = 320
const SEED_MAX = 2 ** 32 - 1
const RUNS_MAX = 500
/** Minimum expected number of changes in a run, because percentiles of fewer samples say little. */
const CHANGES_MIN = 20
/** Maximum (change, node) pairs in one run. Each takes a few numbers in memory. */
const APPLICATIONS_MAX = 5_000_000
/** Maximum estimated simulation events in a sweep, which bounds its run time. */
const EVENTS_MAX = 2_000_000_000
const INDEX_BYTES_MAX = 2 * 1024 ** 3

const profileNames = Object.keys(placements) as [PlacementName, ...PlacementName[]]

/** Returns a schema that parses one value or a list of distinct values into a list. The default is `[otherwise]`. */
function several<T extends z.ZodType>(item: T, otherwise: z.output<T>) {
  const list = z
    .array(item)
    .min(1, 'expected at least one value')
    .max(30, 'expected at most 30 values')
    .refine(values => new Set(values).size === values.length, 'has a duplicate value')
  return z.preprocess((value): unknown => (Array.isArray(value) ? value : [value]), list).default([otherwise])
}

const partition = z.strictObject(
  {
    from: z.number().min(0).describe('seconds from the first change'),
    to: z.number().positive(),
    cut: z.enum(['one-node', 'half', 'zone']),
  },
  {
    error: ({ code }) =>
      code === 'invalid_type'
        ? 'expected FROM-TO:CUT, such as 15-30:half, or { from, to, cut } in a file'
        : undefined,
  },
)

/** The bounds and description of every scenario field. The command's flags are derived from this table. */
export const scenarioFields = {
  mode: several(z.enum(['gossip', 'etcd']), 'gossip').describe(
    'routing.mode; etcd ignores the gossipsub settings',
  ),
  nodes: several(z.int().min(2).max(MEMBERS_MAX), 20).describe('machines'),
  nodeWorkers: several(z.int().min(1).max(64), 1).describe('cluster members per machine'),
  profile: several(z.enum(profileNames), 'one-rack').describe('network'),
  latencyMs: several(z.number().min(0).max(2000), 0).describe('one-way delay added between machines'),
  loss: several(z.number().min(0).max(0.5), 0).describe('share of packets lost, which TCP retransmits'),
  changesPerSecond: several(z.number().positive().max(10_000), 20).describe(
    'subscription changes in the whole cluster',
  ),
  unsubscribeShare: several(z.number().min(0).max(1), 0).describe(
    'share of the changes that are unsubscribes',
  ),
  churnPerMinute: several(z.number().min(0).max(600), 0).describe('member restarts in the whole cluster'),
  churnKind: several(z.enum(['stop', 'crash']), 'stop').describe('how a restarting member ends'),
  batchIntervalMs: several(z.int().min(1).max(10_000), routingDefaults.batchIntervalMs).describe(
    'minimum time between two deltas of a node',
  ),
  gossipDegree: several(
    z
      .int()
      .min(1)
      .max(MEMBERS_MAX - 1),
    gossipsubTuning.D,
  ).describe('gossipsub’s D: neighbours in the mesh'),
  heartbeatMs: several(z.int().min(50).max(60_000), gossipsubTuning.heartbeatInterval).describe(
    'gossipsub’s heartbeat interval',
  ),
  gossipLazy: several(
    z
      .int()
      .min(0)
      .max(MEMBERS_MAX - 1),
    gossipsubTuning.Dlazy,
  ).describe('gossipsub’s Dlazy: recipients of IHAVE per heartbeat'),
  floodPublish: several(z.boolean(), gossipsubTuning.floodPublish).describe(
    'gossipsub publishes to all nodes, not only to its mesh',
  ),
  seeds: z
    .int()
    .min(1)
    .max(RUNS_MAX)
    .default(1)
    .describe(`runs per point; a 95 % interval and a verdict need ${SAMPLES_MIN}`),
  seed: z.int().min(0).max(SEED_MAX).default(1).describe('first of the consecutive random seeds'),
  seconds: z.number().min(1).max(3600).default(30).describe('virtual time during which subscriptions change'),
  warmUpSeconds: z
    .number()
    .min(0)
    .max(60)
    .default(0)
    .describe('unmeasured time in which the rate of changes ramps up'),
  arrivals: z
    .enum(['random', 'even'])
    .default('random')
    .describe('Poisson on random nodes, or evenly spaced round-robin'),
  nodesPerCore: z.int().min(1).max(MEMBERS_MAX).default(1).describe('members that share one core'),
  turnMs: z
    .number()
    .min(0)
    .max(100)
    .default(0)
    .describe(`length of each event loop turn; a worker with a large fleet has ${FLEET_TURN_MS}`),
  filtersPerNode: z.int().min(0).max(1_000_000).default(1000).describe('initial subscriptions per member'),
  partition: partition
    .optional()
    .describe(
      'network partition, such as 15-30:half: seconds from the first change, then one-node, half or zone',
    ),
} as const

export type ScenarioField = keyof typeof scenarioFields
export type Scenario = { readonly [Field in ScenarioField]: z.output<(typeof scenarioFields)[Field]> }

/** The fields that accept a list of values. The first field varies slowest across runs. */
export const sweptFields = [
  'mode',
  'profile',
  'nodes',
  'nodeWorkers',
  'changesPerSecond',
  'unsubscribeShare',
  'churnPerMinute',
  'churnKind',
  'batchIntervalMs',
  'floodPublish',
  'gossipDegree',
  'gossipLazy',
  'heartbeatMs',
  'latencyMs',
  'loss',
] as const

export type SweptField = (typeof sweptFields)[number]

export interface ScenarioFault {
  readonly field: string
  readonly reason: string
}

/** Validates untrusted input from a file or flags. Returns the scenario, or all of its errors. */
export function parseScenario(input: Readonly<Record<string, unknown>>): Scenario | readonly ScenarioFault[] {
  const faults: ScenarioFault[] = []
  for (const field of Object.keys(input)) {
    if (!Object.hasOwn(scenarioFields, field)) {
      const known = Object.keys(scenarioFields).join(', ')
      faults.push({ field, reason: `unknown field; valid fields are ${known}` })
    }
  }
  const valid: Partial<Record<ScenarioField, unknown>> = {}
  for (const field of Object.keys(scenarioFields) as ScenarioField[]) {
    const parsed = scenarioFields[field].safeParse(input[field])
    if (parsed.success) valid[field] = parsed.data
    else faults.push(...parsed.error.issues.map(issue => faultOf(field, input[field], issue)))
  }
  faults.push(...contradictions(valid as Partial<Scenario>))
  return faults.length > 0 ? faults : (valid as Scenario)
}

/** Returns every combination of the swept values, in order, with the first seed. */
export function pointsOf(scenario: Scenario): readonly PointSettings[] {
  const shared: Record<string, unknown> = { ...scenario }
  delete shared['seeds']
  let points = [shared]
  for (const field of sweptFields)
    points = points.flatMap(point => scenario[field].map(value => ({ ...point, [field]: value })))
  return points as unknown as readonly PointSettings[]
}

/** Returns each point once per seed. All points use the same seeds. */
export function runsOf(scenario: Scenario): readonly PointSettings[] {
  return pointsOf(scenario).flatMap(point =>
    Array.from({ length: scenario.seeds }, (_, index) => ({ ...point, seed: point.seed + index })),
  )
}

function faultOf(field: string, value: unknown, issue: z.core.$ZodIssue): ScenarioFault {
  const path = Array.isArray(value) || field === 'partition' ? [field, ...issue.path] : [field]
  return {
    field: path.map(String).join('.'),
    reason: issue.message.replace(/^(Invalid (input|option)|Too (big|small)): /, ''),
  }
}

/** Returns conflicts between fields that are individually valid. */
function contradictions(scenario: Partial<Scenario>): readonly ScenarioFault[] {
  const faults: ScenarioFault[] = []
  const fault = (field: ScenarioField, reason: string): void => void faults.push({ field, reason })
  const { profile, changesPerSecond, seconds, gossipDegree, nodesPerCore, batchIntervalMs } = scenario
  const members = mostMembers(scenario)
  if (members !== undefined && members > MEMBERS_MAX)
    fault(
      'nodeWorkers',
      `the largest cluster has ${members} members; the limit is ${MEMBERS_MAX}: use fewer nodes or workers`,
    )
  if (members !== undefined && gossipDegree !== undefined) {
    const degree = Math.max(...gossipDegree)
    if (degree >= members && degree > gossipsubTuning.D)
      fault('gossipDegree', `${degree} neighbours need at least ${degree + 1} members, there are ${members}`)
  }
  if (members !== undefined && nodesPerCore !== undefined && nodesPerCore > members)
    fault('nodesPerCore', `${nodesPerCore} members per core exceeds the cluster size of ${members}`)
  if (
    scenario.churnKind?.includes('crash') === true &&
    scenario.churnPerMinute?.every(rate => rate === 0) === true
  )
    fault('churnKind', 'no member would crash: set churnPerMinute too')
  const apart = profile?.find(name => placements[name].zones > 1)
  if (apart !== undefined && nodesPerCore !== undefined && nodesPerCore > 1)
    fault('nodesPerCore', `nodes of different zones cannot share a core, and profile ${apart} has zones`)
  if (seconds !== undefined && changesPerSecond !== undefined) {
    const fewest = Math.floor(seconds * Math.min(...changesPerSecond))
    if (fewest < CHANGES_MIN)
      fault(
        'changesPerSecond',
        `${seconds} s give only ${fewest} changes; percentiles need at least ${CHANGES_MIN}`,
      )
    if (batchIntervalMs !== undefined && Math.max(...batchIntervalMs) > seconds * 500)
      fault(
        'batchIntervalMs',
        `${Math.max(...batchIntervalMs)} ms allows fewer than two batches in ${seconds} s`,
      )
  }
  const { seed = 0, seeds = 1, churnPerMinute = [] } = scenario
  if (seed + seeds - 1 > SEED_MAX)
    fault('seeds', `the last seed would exceed ${SEED_MAX}: start from a lower seed`)
  const slowChurn = churnPerMinute.find(rate => rate > 0 && rate * (seconds ?? Infinity) < 60)
  if (slowChurn !== undefined)
    fault(
      'churnPerMinute',
      `${slowChurn} per minute is less than one restart per run: use at least ${Math.ceil(60 / slowChurn)} seconds`,
    )
  faults.push(...partitionFaults(scenario), ...sizeFaults(scenario))
  return faults
}

function mostMembers({ nodes, nodeWorkers }: Partial<Scenario>): number | undefined {
  return nodes && nodeWorkers && Math.max(...nodes) * Math.max(...nodeWorkers)
}

function partitionFaults({ partition, seconds, profile }: Partial<Scenario>): readonly ScenarioFault[] {
  if (partition === undefined) return []
  const { from, to, cut } = partition
  const faults: ScenarioFault[] = []
  if (to <= from)
    faults.push({ field: 'partition.to', reason: `ends at ${to} s, before it begins at ${from} s` })
  if (seconds !== undefined && from >= seconds)
    faults.push({
      field: 'partition.from',
      reason: `begins at ${from} s, after the last change (seconds: ${seconds})`,
    })
  if (seconds !== undefined && to > seconds)
    faults.push({
      field: 'partition.to',
      reason: `ends at ${to} s, after the last change (seconds: ${seconds})`,
    })
  const flat = profile?.find(name => placements[name].zones === 1)
  if (cut === 'zone' && flat !== undefined)
    faults.push({
      field: 'partition.cut',
      reason: `profile ${flat} has only one zone, so no zone can be cut off`,
    })
  return faults
}

/** Returns errors for scenarios that would take unreasonable memory or time. */
function sizeFaults(scenario: Partial<Scenario>): readonly ScenarioFault[] {
  const faults: ScenarioFault[] = []
  const { filtersPerNode } = scenario
  const members = mostMembers(scenario)
  if (members !== undefined && filtersPerNode !== undefined) {
    const bytes = indexBytes(members, filtersPerNode)
    if (bytes > INDEX_BYTES_MAX)
      faults.push({
        field: 'filtersPerNode',
        reason:
          `${filtersPerNode} filters on each of ${members} members take about ` +
          `${(bytes / 1024 ** 3).toFixed(1)} GiB of routing tables; the limit is 2 GiB`,
      })
  }
  if ([...sweptFields, 'seconds' as const].some(field => scenario[field] === undefined)) return faults
  // Count before expanding, because the lists can have more combinations than fit in memory.
  const { seeds = 1 } = scenario
  const runs = sweptFields.reduce((product, field) => product * (scenario[field]?.length ?? 1), seeds)
  if (runs > RUNS_MAX) {
    const reason = `the sweep has ${runs} runs; the limit is ${RUNS_MAX}: use fewer values or seeds`
    return [...faults, { field: seeds > 1 ? 'seeds' : 'nodes', reason }]
  }
  const points = pointsOf(scenario as Scenario)
  const most = Math.max(...points.map(point => point.seconds * point.changesPerSecond * memberCount(point)))
  if (most > APPLICATIONS_MAX)
    faults.push({
      field: 'changesPerSecond',
      reason:
        `one run has ${Math.round(most / 1e6)} million changes to apply; the limit is ${APPLICATIONS_MAX / 1e6} ` +
        'million: use fewer seconds',
    })
  const events = seeds * points.reduce((sum, point) => sum + eventsOf(point), 0)
  if (events > EVENTS_MAX)
    faults.push({
      field: 'seconds',
      reason:
        `the sweep has about ${Math.round(events / 1e6)} million events; the limit is ${EVENTS_MAX / 1e6} million: ` +
        'use fewer values, seeds or seconds',
    })
  return faults
}

/** Roughly estimates the bytes of all nodes' routing tables, each of which holds a Bloom filter of every other node. */
function indexBytes(nodes: number, filters: number): number {
  return nodes * bloomTableBytes(bloomBitsFor(filters, nodes - 1), nodes)
}

function eventsOf(point: PointSettings): number {
  const { seconds, warmUpSeconds, changesPerSecond, gossipDegree } = point
  const members = memberCount(point)
  const perChange = members * (3 * Math.min(gossipDegree + 2, members) + 8)
  return (warmUpSeconds / 2 + seconds + 5) * (changesPerSecond * perChange + 12 * members * members)
}
