import { cpus } from 'node:os'
import { describeMachine } from '../../bench/machine.ts'
import { etcd } from '../../bench/peers/etcd.ts'
import {
  constantMeanings,
  assumedConstant,
  type Constants,
  type ConstantName,
} from '../constants/constants.ts'
import { readSessions } from './session-readings.ts'
import { readCompaction } from './compaction-readings.ts'
import { compareClaims } from './compare-claims.ts'
import { compareGossip, readChanges, readPauses, realGossip } from './compare-gossip.ts'
import { compareForwards } from './compare-forwards.ts'
import type { Comparison } from './comparison.ts'
import { readConnections } from './connection-readings.ts'
import {
  compareConvergence,
  type ConvergenceCase,
  measureConvergence,
} from './convergence/compare-convergence.ts'
import { compareCpu, readCpuCosts } from './cpu/fit-costs.ts'
import { readReturns } from './cpu/return-readings.ts'
import { measureSlices, type Slice } from './cpu/slices.ts'
import { readReplication } from './replication-readings.ts'
import { compareMemory, idleClients, readIdleClients } from './idle-clients.ts'
import type { Lab } from './lab.ts'
import { readLinks } from './link-readings.ts'
import { constantOf, type Reading } from './reading.ts'
import { readQueues } from './queue-readings.ts'
import { readStore } from './store-readings.ts'
import { readStructures } from './structure-readings.ts'
import { readTraffic } from './traffic-readings.ts'

/** The operation costs on this machine, and how closely the models built on them match real measurements. */
export interface Calibration {
  readonly constants: Constants
  readonly comparisons: readonly Comparison[]
  /** The constants whose measurement was not positive. They keep their shipped values. */
  readonly unmeasured: readonly ConstantName[]
  /** The raw measurements of the `cpu` part. */
  readonly slices: readonly Slice[]
  /** The real and simulated percentiles of the `convergence` part. */
  readonly convergence: readonly ConvergenceCase[]
}

/** The groups of measurements that `sim calibrate --only` can select. All but `convergence` have their own constants. */
export const calibrationParts = [
  'gossip',
  'structures',
  'queues',
  'compaction',
  'etcd',
  'traffic',
  'copies',
  'clients',
  'connections',
  'cpu',
  'convergence',
] as const

export type CalibrationPart = (typeof calibrationParts)[number]

/** The parts that can run without etcd. The others measure etcd itself, or nodes that use it. */
export const partsWithoutEtcd: readonly CalibrationPart[] = ['gossip', 'structures', 'queues', 'compaction']

export interface CalibrationPlan {
  readonly parts: readonly CalibrationPart[]
  /** Today's date in ISO format, recorded as `measuredOn`. */
  readonly today: string
}

/** Returns the version of the etcd on PATH, or installation advice if there is none. */
export function lookForEtcd(): { readonly version: string } | { readonly missing: string } {
  return etcd.check()
}

/**
 * Measures the constants, then compares the models with real runs. Omitted parts use the shipped constants. Throws if a
 * process fails to start.
 */
export async function calibrate(lab: Lab, { parts, today }: CalibrationPlan): Promise<Calibration> {
  const inPart = async <T>(part: CalibrationPart, measure: () => Promise<readonly T[]>) =>
    parts.includes(part) ? await measure() : []
  const gossip = await inPart('gossip', () => realGossip(lab))
  const idle = await inPart('clients', () => idleClients(lab))
  const slices = await inPart('cpu', () => measureSlices(lab))
  const readings = [
    ...(await inPart('cpu', () => readReturns(lab))),
    ...(await inPart('compaction', () => readCompaction(lab))),
    ...(await inPart('gossip', async () => [readPauses(gossip), ...(await readLinks(lab))])),
    ...(await inPart('structures', () => readStructures(lab))),
    ...(await inPart('queues', () => readQueues(lab))),
    ...(await inPart('etcd', () => readStore(lab))),
    ...(await inPart('traffic', () => readTraffic(lab))),
    ...(await inPart('copies', () => readReplication(lab))),
    ...(await inPart('connections', () => readConnections(lab))),
    ...(await inPart('clients', async () => [...readIdleClients(idle), ...(await readSessions(lab))])),
  ]
  const named = { measuredOn: today, machine: machineLine() }
  const messages = { ...named, values: valuesOf(readings) }
  // These are what the models leave unexplained with the constants above.
  const fitted = [
    ...(await inPart('gossip', async () => [await readChanges(lab, messages, gossip)])),
    ...(await inPart('cpu', async () => readCpuCosts(slices, messages))),
  ]
  const constants = { ...named, values: valuesOf([...readings, ...fitted]) }
  const convergence = await inPart('convergence', () => measureConvergence(lab, constants))
  const comparisons = [
    ...(await inPart('gossip', () => compareGossip(lab, constants, gossip))),
    ...(await inPart('etcd', () => compareClaims(lab, constants))),
    ...(await inPart('traffic', () => compareForwards(lab, constants))),
    ...compareCpu(slices, constants),
    ...(await inPart('clients', async () => compareMemory(constants, idle))),
    ...compareConvergence(convergence),
  ]
  const failed = [...readings, ...fitted].filter(reading => constantOf(reading) === undefined)
  return { constants, comparisons, unmeasured: failed.map(({ name }) => name), slices, convergence }
}

function valuesOf(readings: readonly Reading[]): Constants['values'] {
  const measured = new Map(readings.map(reading => [reading.name, constantOf(reading)]))
  const names = Object.keys(constantMeanings) as ConstantName[]
  return Object.fromEntries(
    names.map(name => [name, measured.get(name) ?? assumedConstant(name)]),
  ) as Constants['values']
}

function machineLine(): string {
  const { cpu, cores, memoryGib, system, node } = describeMachine()
  const found = lookForEtcd()
  const store = 'version' in found ? `etcd ${found.version}` : 'no etcd'
  const clock = cpus()[0]?.speed ?? 0
  return `${cores} cores of ${cpu}${clock > 0 ? ` at ${clock} MHz` : ''}, ${memoryGib} GiB, ${system}, Node ${node}, ${store}`
}
