/** Measures what QoS 1, storage and TLS add to a device's message, and compares the capacity model with whole workloads. */
import { median } from '../../bench/report/statistics.ts'
import { commitsPerSecond } from '../capacity/replication-load.ts'
import type { Constants } from '../constants/constants.ts'
import type { Comparison } from './comparison.ts'
import { DEVICE_NODES, DEVICE_RATE, withDeviceCluster, type MessageCost } from './device-cluster.ts'
import { clusterCores, fit } from './fit.ts'
import { repeated, type Lab } from './lab.ts'
import type { Reading } from './reading.ts'

/** On loopback, a PUBACK arrives in time to cancel the write of its message (PROTOCOL 16.13). A real device's does not. */
const ACK_DELAY_MS = 50
const LOW_RATE = 450
const prompt = { qos: 1, reconnectsPerSecond: 0 } as const
const stored = { ...prompt, ackDelayMs: ACK_DELAY_MS }
const WORKLOAD = `256 B to persistent sessions across ${DEVICE_NODES} nodes, ${DEVICE_RATE} messages/s`
const PROMPT_FLAGS = { 'tls-share': 0, 'stored-share': 0 }

type Variant = 'qos0' | 'clean' | 'prompt' | 'quiet' | 'stored' | 'storedTls'
export type DeviceRuns = readonly Readonly<Record<Variant, MessageCost>>[]

export function deviceRuns(lab: Lab): Promise<DeviceRuns> {
  return repeated(lab, round => {
    lab.progress(`device messages with QoS 1, storage and TLS, run ${round + 1} of ${lab.repetitions}`)
    return withDeviceCluster(lab, async ({ costOf }) => {
      await costOf(stored, 'tls') // warm-up
      return inBothOrders<Variant>({
        storedTls: () => costOf(stored, 'tls'),
        stored: () => costOf(stored),
        // The baseline without writes. On a busy machine, many PUBACKs of `prompt` are too late to cancel theirs.
        clean: () => costOf({ qos: 1 }),
        prompt: () => costOf(prompt),
        qos0: () => costOf({}),
        quiet: () => costOf({ ...prompt, ratePerSecond: LOW_RATE }),
      })
    })
  })
}

/** Measures each variant twice, the second time in reverse order, so that warm-up and drift cancel out of the differences between them. */
export async function inBothOrders<Name extends string>(
  variants: Record<Name, () => Promise<MessageCost>>,
): Promise<Record<Name, MessageCost>> {
  const names = Object.keys(variants) as Name[]
  const costs = {} as Record<Name, MessageCost>
  for (const name of names) costs[name] = await variants[name]()
  for (const name of names.toReversed()) {
    const [first, second] = [costs[name], await variants[name]()]
    costs[name] = {
      fixedRate: (first.fixedRate + second.fixedRate) / 2,
      saturated: (first.saturated + second.saturated) / 2,
    }
  }
  return costs
}

export function readDevices(runs: DeviceRuns): Reading[] {
  // At a fixed rate, a busier node batches more, which can hide a small cost. Saturation gives its lower bound.
  const extra = (variant: Variant, base: Variant, factor: number): number[] =>
    runs.map(
      ({ [variant]: more, [base]: less }) =>
        factor * Math.max(more.fixedRate - less.fixedRate, more.saturated - less.saturated),
    )
  const perNode = DEVICE_RATE / DEVICE_NODES
  return [
    {
      name: 'node.cpuUsPerKept',
      runs: runs.map(run => run.clean.saturated - run.qos0.saturated),
      how: `256 B to clean sessions across ${DEVICE_NODES} nodes, at saturation, QoS 1 minus QoS 0`,
    },
    {
      name: 'copy.cpuUsPerMessageAlone',
      runs: extra('stored', 'clean', perNode / commitsPerSecond(perNode)),
      how: `${WORKLOAD}, acknowledged after ${ACK_DELAY_MS} ms, minus clean sessions, per commit`,
    },
    {
      name: 'tls.cpuUsPerPacket',
      runs: extra('storedTls', 'stored', 1 / 4),
      how: `${WORKLOAD}, TLS minus TCP`,
    },
  ]
}

/** Returns the cost of a turn's first QoS 1 message with which the model, given all other constants, matches the run. */
export function readKeptAlone(constants: Constants, runs: DeviceRuns): Reading {
  const name = 'node.cpuUsPerKeptAlone'
  const messageUs = (candidate: Constants): number =>
    (1e6 * modelCores(candidate, DEVICE_RATE, PROMPT_FLAGS)) / DEVICE_RATE
  // If the other constants already explain the run, the batched cost is the lower bound.
  const batched = constants.values['node.cpuUsPerKept'].value
  return {
    name,
    runs: runs.map(run => Math.max(batched, fit(constants, name, messageUs, run.prompt.fixedRate))),
    how: `${WORKLOAD}, QoS 1, CPU time in excess of the model without this cost`,
  }
}

function modelCores(constants: Constants, rate: number, flags: Record<string, number>): number {
  return clusterCores(constants, {
    clients: rate,
    'publishes-per-minute': 60,
    'cross-node-share': 1,
    'reconnect-minutes': 1_000_000,
    ...flags,
  })
}

export function compareDevices(constants: Constants, runs: DeviceRuns): Comparison[] {
  const compare = (
    variant: Variant,
    title: string,
    rate: number,
    flags: Record<string, number>,
  ): Comparison => ({
    ...{ subject: 'forwarding', unit: 'cores', tolerance: { better: 0.25, worse: 0.25 } },
    what: `devices across ${DEVICE_NODES} nodes, ${rate}/s, ${title}`,
    model: modelCores(constants, rate, flags),
    real: (rate * median(runs.map(run => run[variant].fixedRate))) / 1e6,
  })
  return [
    compare('qos0', 'QoS 0', DEVICE_RATE, { 'tls-share': 0, 'acknowledged-share': 0 }),
    compare('quiet', 'QoS 1', LOW_RATE, PROMPT_FLAGS),
    compare('storedTls', 'QoS 1, stored, TLS', DEVICE_RATE, {}),
  ]
}
