/** Fits the capacity model's CPU costs to measured slices, and validates the model on the slices that were held out. */
import { coresOf, CPU_MARGIN, operationsOf, writes, type Operations } from '../../capacity/node-cpu.ts'
import type { ConstantName, Constants } from '../../constants/constants.ts'
import type { Comparison } from '../comparison.ts'
import type { Reading } from '../reading.ts'
import { nonNegativeLeastSquares } from '../regression.ts'
import { memberRatesOf, PEERS } from './mixes.ts'
import type { Slice } from './slices.ts'

/** The constants of one group always occur together, so they get the same value. */
export const fittedCosts: readonly (readonly ConstantName[])[] = [
  ['node.cpuUsPerTurn'],
  ['node.cpuUsPerColdTurn'],
  ['node.cpuUsPerPing'],
  ['node.cpuUsPerPublishAlone'],
  ['node.cpuUsPerDeliveryAlone'],
  ['node.cpuUsPerKept'],
  ['node.cpuUsPerKeptAlone'],
  ['node.cpuUsPerForwardOutAlone', 'node.cpuUsPerForwardInAlone'],
  ['mesh.cpuUsPerFrame'],
  ['mesh.cpuUsPerAcceptance'],
  ['mesh.cpuUsPerSiblingWrite'],
  ['copy.cpuUsPerMessageAlone'],
  ['copy.cpuUsPerRow'],
  ['node.cpuUsPerReconnect'],
  ['node.cpuUsPerWill'],
  ['node.cpuUsPerMove'],
  ['workers.cpuUsPerHandover'],
  ['retained.cpuUsPerPublish'],
  ['retained.cpuUsPerStored'],
  ['tls.cpuUsPerPacket'],
  ['tls.cpuUsPerNativePacket'],
]

/** A constants file allows no cost of 0. The fit gives that to an operation whose cost the others already explain. */
const COST_US_MIN = 0.1

/** Returns the costs of the operations that occur in the slices. `known` supplies the costs that are not fitted. */
export function readCpuCosts(all: readonly Slice[], known: Constants): Reading[] {
  const slices = all.filter(({ mix }) => !mix.isValidation)
  const counted = slices.map(slice => ({ slice, operations: countedOperations(slice) }))
  const groups = fittedCosts.filter(group => counted.some(({ operations }) => rateOf(group, operations) > 0))
  const equations = counted.map(({ slice, operations }) => {
    const rest = coresOf(
      [{ ...operations, ...Object.fromEntries(groups.flat().map(name => [name, 0])) }],
      known,
    )
    // Noise grows with the load, so each equation is divided by the mean CPU use of its mix.
    const scale = mean(ofMix(slices, slice.mix.title), ({ cores }) => cores)
    return {
      row: groups.map(group => rateOf(group, operations) / 1e6 / scale),
      mainThread: (slice.mainThread - rest.mainThread) / scale,
      otherThreads: (slice.cores - slice.mainThread - (rest.all - rest.mainThread)) / scale,
    }
  })
  const fit = (threads: 'mainThread' | 'otherThreads') =>
    nonNegativeLeastSquares(equations.map(equation => [equation.row, equation[threads]]))
  const [main, other] = [fit('mainThread'), fit('otherThreads')]
  const how = `least squares over ${slices.length} interleaved slices`
  const costs = groups.flatMap((group, index) => {
    const [mainUs, otherUs] = [main[index] ?? NaN, other[index] ?? NaN]
    const us = Math.max(COST_US_MIN, mainUs + otherUs)
    const note = us === COST_US_MIN ? '; not distinguishable from 0 beside the other costs' : ''
    return group.map(name => ({ name, runs: [us], mainThreadShare: 1 - otherUs / us, how: how + note }))
  })
  return [...costs, ...readEtcdCosts(all)]
}

function readEtcdCosts(slices: readonly Slice[]): Reading[] {
  const idle = mean(ofMix(slices, 'messages'), ({ etcdCores }) => etcdCores)
  return [
    {
      name: 'etcd.cpuUsPerMemberSecond',
      runs: [(1e6 * idle) / (PEERS + 1)],
      how: `${PEERS + 1} nodes without connects`,
    },
    {
      name: 'etcd.cpuUsPerClaim',
      runs: ofMix(slices, 'migrations').map(
        ({ mix, etcdCores }) => (1e6 * (etcdCores - idle)) / (2 * (mix.rates.moves ?? NaN)),
      ),
      how: 'sessions that migrate between two nodes, minus idle CPU time',
    },
  ]
}

/** Compares the whole model, its counts of writes included, with each validation mix. */
export function compareCpu(slices: readonly Slice[], constants: Constants): Comparison[] {
  // The margin is a share of the estimate, but a tolerance is a share of the measurement.
  const tolerance = { better: CPU_MARGIN / (1 + CPU_MARGIN), worse: CPU_MARGIN / (1 - CPU_MARGIN) }
  const common = { subject: 'cpu', unit: 'cores', tolerance } as const
  const predicted = (slice: Slice) => coresOf(modelledOperations(slice), constants)
  const mixes = Map.groupBy(
    slices.filter(({ mix }) => mix.isValidation),
    ({ mix }) => mix.title,
  )
  return [...mixes].flatMap(([title, runs]) => [
    {
      ...common,
      what: `${title}: all threads`,
      model: mean(runs, run => predicted(run).all),
      real: mean(runs, run => run.cores),
    },
    {
      ...common,
      what: `${title}: main thread`,
      model: mean(runs, run => predicted(run).mainThread),
      real: mean(runs, run => run.mainThread),
    },
  ])
}

function modelledOperations({ mix, hostedReplicas }: Slice): Operations[] {
  return Object.values(operationsOf(memberRatesOf(mix, hostedReplicas)))
}

/** Uses the node's own count of writes, because a large cluster has more writes per message than any slice. */
function countedOperations(slice: Slice): Operations {
  const sums: Record<string, number> = {}
  for (const [name, rate] of modelledOperations(slice).flatMap(each => Object.entries(each)))
    sums[name] = (sums[name] ?? 0) + rate
  const kind = slice.mix.isOnWorkers ? 'siblingWrites' : 'remoteWrites'
  return { ...sums, ...writes({ remoteWrites: 0, siblingWrites: 0, [kind]: slice.meshWritesPerSecond }) }
}

function rateOf(group: readonly ConstantName[], operations: Operations): number {
  return group.reduce((sum, name) => sum + (operations[name] ?? 0), 0)
}

function ofMix(slices: readonly Slice[], title: string): Slice[] {
  return slices.filter(({ mix }) => mix.title === title)
}

function mean(slices: readonly Slice[], valueOf: (slice: Slice) => number): number {
  return slices.reduce((sum, slice) => sum + valueOf(slice), 0) / slices.length
}
