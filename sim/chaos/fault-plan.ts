/** Plans a run's faults in advance from its seed and options, as a list that can be printed and minimized. */
import type { NodeId } from '../../core/ids.ts'
import type { Random } from '../../core/ports/random.ts'
import { machineFaultNamed, machineFaults } from './machine-faults/all-machine-faults.ts'

/** A planned fault. Times are virtual ms, and every fault ends. */
export type Fault = {
  readonly atMs: number
  readonly durationMs: number
  /** True if `node` and `other` stand for all workers of their machines. */
  readonly hitsAllWorkers?: boolean
} & (
  | {
      readonly kind: 'kill' | 'stop' | 'suspend' | 'isolate' | 'disk-full' | 'disk-slow' | 'disk-rot'
      readonly node: NodeId
    }
  | { readonly kind: 'burn' | 'power-cut' | 'absence' | 'shutdown'; readonly node: NodeId }
  | {
      readonly kind:
        | 'store-cut'
        | 'store-deaf'
        | 'store-mute'
        | 'store-reconnect'
        | 'store-unwatched'
        | 'lease-revoked'
        | 'clients-cut'
      readonly node: NodeId
    }
  | { readonly kind: 'burn-pair'; readonly node: NodeId; readonly other: NodeId }
  | { readonly kind: 'burn-promoted'; readonly node: NodeId }
  | { readonly kind: 'machine'; readonly name: string; readonly node: NodeId }
  | { readonly kind: OperatorAction; readonly node: NodeId }
  | {
      readonly kind: 'partition' | 'one-way' | 'slow-link' | 'clogged-link'
      readonly node: NodeId
      readonly other: NodeId
    }
  | { readonly kind: 'clock-jump'; readonly node: NodeId; readonly byMs: number }
  | { readonly kind: (typeof CLUSTER_KINDS)[number] }
)

/** Operator actions on a live cluster. The checkers treat them like any other fault. */
type OperatorAction = 'mode-set' | 'drain' | 'restart' | 'restart-in-place'

export type FaultKind = Fault['kind']

/** Each fault kind's relative weight and its minimum and maximum duration in ms. A run uses only a random subset of the kinds. */
const kinds: readonly (readonly [
  kind: FaultKind,
  weight: number,
  fromMs: number,
  toMs: number,
  name?: string,
])[] = [
  ['kill', 10, 50, 20_000],
  ['kill-all', 1, 50, 3000],
  ['stop', 8, 500, 25_000],
  ['suspend', 4, 500, 25_000],
  ['partition', 8, 500, 20_000],
  ['one-way', 6, 500, 20_000],
  ['slow-link', 5, 1000, 10_000],
  ['clogged-link', 4, 1000, 15_000],
  ['isolate', 4, 500, 25_000],
  ['gossip-storm', 4, 1000, 20_000],
  ['store-cut', 6, 500, 25_000],
  ['store-deaf', 4, 500, 15_000],
  ['store-mute', 3, 500, 15_000],
  ['store-reconnect', 4, 1, 1],
  ['store-unwatched', 3, 500, 15_000],
  ['store-down', 4, 500, 25_000],
  ['store-elects', 4, 300, 4000],
  ['store-compacts', 4, 1, 1],
  ['store-emptied', 1, 1, 1],
  ['store-restored', 1, 1, 1],
  ['lease-revoked', 3, 1, 1],
  ['clients-cut', 5, 500, 15_000],
  ['clock-jump', 3, 1000, 20_000],
  ['disk-full', 2, 200, 5000],
  ['disk-slow', 4, 1000, 15_000],
  ['disk-rot', 2, 1000, 15_000],
]

const operatorKinds: typeof kinds = [
  ['mode-set', 25, 200, 20_000],
  ['drain', 15, 500, 20_000],
  ['restart', 8, 1, 1],
  ['restart-in-place', 7, 1, 1],
]

/** Fault kinds that are added in runs with replication. */
const nodeLossKinds: typeof kinds = [['burn', 25, 1000, 30_000]]

/** Fault kinds that are added with a replication factor of 3. */
const doubleLossKinds: typeof kinds = [
  ['burn-pair', 25, 1000, 30_000],
  ['burn-promoted', 25, 8000, 30_000],
]

const powerCutKinds: typeof kinds = [['power-cut', 25, 200, 10_000]]
/** Added to `powerCutKinds` if commits are synced. Otherwise acknowledged writes would be lost. */
const syncedPowerCutKinds: typeof kinds = [['power-cut-all', 5, 200, 10_000]]

function machineKinds(hasReplicas: boolean): typeof kinds {
  return machineFaults
    .filter(({ needsReplica }) => hasReplicas || !needsReplica)
    .map(({ name, weight, durationMs }) => ['machine', weight, durationMs.from, durationMs.to, name])
}

/** Faults that outlast the tombstones of the retained workload. A run has each at most once, so that the cluster is not always down. */
const longKinds = [
  { kind: 'absence', startWithinMs: 15_000, fromMs: 60_000, toMs: 110_000 },
  { kind: 'shutdown', startWithinMs: 70_000, fromMs: 45_000, toMs: 90_000 },
] as const

/** The share of a kind's faults that hit all workers of a machine, where it is not one half. */
const ALL_WORKERS_SHARE: Partial<Record<FaultKind, number>> = {
  burn: 1,
  'burn-pair': 1,
  'burn-promoted': 1,
  'power-cut': 1,
  suspend: 1,
  'clock-jump': 1,
  drain: 1,
  shutdown: 1,
  'mode-set': 0,
  'disk-rot': 0,
  machine: 0,
}

const CLUSTER_KINDS = [
  'store-down',
  'store-compacts',
  'store-elects',
  'store-emptied',
  'store-restored',
  'gossip-storm',
  'kill-all',
  'power-cut-all',
] as const

export function planFaults(
  random: Random,
  {
    machines,
    fromMs,
    toMs,
    meanGapMs,
    isOperated = false,
    hasNodeLoss = false,
    hasDoubleLoss = false,
    hasPowerCuts = false,
    isSynced = true,
    hasLongFaults = false,
    hasMachineFaults = false,
  }: {
    /** The ids of each machine's workers. */
    readonly machines: readonly (readonly NodeId[])[]
    readonly fromMs: number
    readonly toMs: number
    readonly meanGapMs: number
    /** True if an operator switches modes and drains and restarts nodes. */
    readonly isOperated?: boolean | undefined
    /** True if nodes can be permanently lost with their disks. */
    readonly hasNodeLoss?: boolean
    readonly hasDoubleLoss?: boolean
    /** Ignored without `isSynced` or `hasNodeLoss`: only a replica restores the commits that a power cut loses. */
    readonly hasPowerCuts?: boolean | undefined
    /** True for `storage.sync: always`. */
    readonly isSynced?: boolean
    readonly hasMachineFaults?: boolean | undefined
    readonly hasLongFaults?: boolean | undefined
  },
): readonly Fault[] {
  const faults: Fault[] = []
  const nodeIds = machines.flat()
  const drawScope = (kind: FaultKind): Pick<Fault, 'hitsAllWorkers'> =>
    nodeIds.length === machines.length || CLUSTER_KINDS.some(other => other === kind)
      ? {}
      : { hitsAllWorkers: random.fraction() < (ALL_WORKERS_SHARE[kind] ?? 0.5) }
  // Each run uses about half of `kinds`, chosen at random, so that runs differ in which faults they combine.
  const drawn = kinds.filter(() => random.fraction() < 0.5)
  const allowed = [
    ...(drawn.length === 0 ? kinds : drawn),
    ...(isOperated ? operatorKinds : []),
    ...(hasNodeLoss ? nodeLossKinds : []),
    ...(hasPowerCuts && (isSynced || hasNodeLoss) ? powerCutKinds : []),
    ...(hasPowerCuts && isSynced ? syncedPowerCutKinds : []),
    ...(hasDoubleLoss ? doubleLossKinds : []),
    ...(hasMachineFaults ? machineKinds(hasNodeLoss) : []),
  ]
  const total = allowed.reduce((sum, [, weight]) => sum + weight, 0)
  const gap = (): number => -Math.log(1 - random.fraction()) * meanGapMs
  for (let atMs = fromMs + gap(); atMs < toMs; atMs += gap()) {
    let lot = random.fraction() * total
    const [kind, , shortestMs, longestMs, name] =
      allowed.find(([, weight]) => (lot -= weight) < 0) ?? allowed[0]!
    const scope = drawScope(kind)
    const targets = scope.hitsAllWorkers === true ? machines.map(([first]) => first) : nodeIds
    const node = targets[random.uint32() % targets.length]
    const others = targets.filter(other => other !== node)
    const other = others[random.uint32() % Math.max(1, others.length)] ?? node
    // A log-uniform duration covers short and long faults equally.
    const durationMs = shortestMs * (longestMs / shortestMs) ** random.fraction()
    // The size of a clock jump ranges from a tenth of a second to four months.
    const byMs = Math.round((random.fraction() < 0.5 ? -1 : 1) * 10 ** (2 + random.fraction() * 8))
    faults.push({
      kind,
      node,
      other,
      byMs,
      atMs,
      durationMs,
      ...scope,
      ...(name !== undefined && { name }),
    } as Fault)
  }
  for (const long of hasLongFaults ? longKinds : []) {
    const atMs = fromMs + random.fraction() * Math.min(long.startWithinMs, toMs - fromMs)
    const durationMs = long.fromMs + random.fraction() * (long.toMs - long.fromMs)
    const node = nodeIds[random.uint32() % nodeIds.length] as NodeId
    if (random.fraction() < 0.7)
      faults.push({ kind: long.kind, node, atMs, durationMs, ...drawScope(long.kind) })
  }
  return faults.sort((a, b) => a.atMs - b.atMs)
}

export function describeFault(fault: Fault): string {
  return describeEffect(fault) + (fault.hitsAllWorkers === true ? ' (all workers)' : '')
}

function describeEffect(fault: Fault): string {
  const lasting = fault.durationMs > 1 ? ` for ${(fault.durationMs / 1000).toFixed(2)} s` : ''
  switch (fault.kind) {
    case 'partition':
    case 'slow-link':
    case 'clogged-link':
      return `${fault.kind} ${fault.node} – ${fault.other}${lasting}`
    case 'one-way':
      return `one-way: nothing from ${fault.node} reaches ${fault.other}${lasting}`
    case 'clock-jump':
      return `clock-jump ${fault.node} by ${Math.round(fault.byMs)} ms${lasting}`
    case 'disk-rot':
      return (
        `disk-rot ${fault.node}: one bit of a record flips and is restored after ` +
        `${(fault.durationMs / 1000).toFixed(2)} s`
      )
    case 'burn':
      return (
        `burn ${fault.node}: the node and its disk are permanently lost; a new machine starts after ` +
        `${(fault.durationMs / 1000).toFixed(2)} s`
      )
    case 'burn-pair':
      return `burn-pair ${fault.node} and ${fault.other}: both lose their disks at once, and are down${lasting}`
    case 'burn-promoted':
      return `burn-promoted ${fault.node}: it loses its disk and is down${lasting}; so does the host that promotes its replica`
    case 'machine':
      return `${fault.name} ${fault.node}${lasting}: ${machineFaultNamed(fault.name).effect}`
    case 'shutdown':
      return `shutdown of all nodes${lasting}; ${fault.node} starts first`
    case 'mode-set':
      return `mode-set on ${fault.node}: to etcd${lasting}, then to gossip`
    case 'restart':
      return `restart ${fault.node}: the node drains, stops and starts again`
    case 'restart-in-place':
      return `restart-in-place ${fault.node}: the node stops with sessions.onStop: keep and starts again`
    case 'store-restored':
      return 'store-restored from the backup taken before the first fault'
    case 'store-down':
    case 'store-compacts':
    case 'store-elects':
    case 'store-emptied':
    case 'gossip-storm':
    case 'kill-all':
    case 'power-cut-all':
      return `${fault.kind}${lasting}`
    default:
      return `${fault.kind} ${fault.node}${lasting}`
  }
}
