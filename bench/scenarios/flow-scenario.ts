import type { FlowResult, FlowSpec } from '../load/flow-spec.ts'
import type { RunningBroker } from '../peers/broker-peer.ts'
import type { Metric, Scenario, RunContext } from './scenario.ts'

const delivered: Metric = { key: 'deliveredPerSecond', title: 'delivered', unit: '/s', better: 'higher' }
/** The metric to compare when brokers use more than one core or wait for the load generator. */
const perCore: Metric = { key: 'perBrokerCore', title: 'per broker core', unit: '/s', better: 'higher' }
const latencies: readonly [Metric, ...Metric[]] = [
  { key: 'p99Ms', title: 'p99', unit: 'ms', better: 'lower' },
  { key: 'p50Ms', title: 'p50', unit: 'ms', better: 'lower' },
  { key: 'p999Ms', title: 'p99.9', unit: 'ms', better: 'lower' },
  { key: 'maxMs', title: 'max', unit: 'ms', better: 'lower' },
]
const published: Metric = { key: 'publishedPerSecond', title: 'published', unit: '/s' }
const accounts: readonly Metric[] = [
  { key: 'lost', title: 'lost', unit: '' },
  { key: 'duplicated', title: 'duplicated', unit: '' },
  { key: 'brokerCores', title: 'broker', unit: 'cores' },
  { key: 'loadCores', title: 'load', unit: 'cores' },
]

/** Small QoS 0 messages in flight per publisher: enough to saturate a broker, few enough not to overflow its queues. */
const smallWindow = 1024
/** Messages in flight per publisher in closed-loop flows at QoS ≥ 1. Other brokers gain nothing from more. */
export const acknowledgedWindow = 250

/** 10 publishers, each to a subscriber of its own. */
export const pairs: FlowSpec = {
  shape: 'pairs',
  qos: 0,
  payloadBytes: 256,
  publishers: 10,
  subscribers: 10,
  cleanSession: true,
  window: smallWindow,
  ratePerSecond: null,
}

export type FlowScenarioInit = Pick<Scenario, 'id' | 'title' | 'description'> &
  Partial<Pick<Scenario, 'budgets' | 'against' | 'variants' | 'tuneFor'>> & { spec: FlowSpec }

/**
 * Builds a scenario from one message flow. A closed loop is compared by deliveries per second, since its latency only
 * reflects full windows; a fixed rate is compared by p99 latency.
 */
export function flowScenario({ spec, ...init }: FlowScenarioInit): Scenario {
  const shared = spec.shape === 'shared'
  return {
    against: 'brokers',
    ...init,
    metrics:
      spec.ratePerSecond === null
        ? [delivered, perCore, published, ...latencies.slice(0, 2), ...accounts]
        : [...latencies, delivered, ...accounts],
    ...(spec.ratePerSecond === null ? {} : { tuneFor: 'latency' as const }),
    needs: { ...(spec.qos === 0 ? {} : { qos: spec.qos }), ...(shared ? { shared } : {}) },
    async measure({ load, target, timing }) {
      const result = await load.call('flow', spec, target, timing)
      const { latency, ...figures } = result
      const { curve, count: _count, ...percentiles } = latency
      const fault = flowFault(spec, result)
      return {
        metrics: {
          ...figures,
          ...percentiles,
          perBrokerCore: figures.deliveredPerSecond / figures.brokerCores,
        },
        latencyCurve: curve,
        fault,
      }
    },
  }
}

/** Returns why a flow's results are invalid, or undefined if they are valid. */
export function flowFault(
  spec: FlowSpec,
  { lost, duplicated, published: sent, delivered: got }: FlowResult,
): string | undefined {
  if (got === 0) return 'nothing was delivered'
  if (spec.qos > 0 && lost > 0) return `${lost} deliveries at QoS ${spec.qos} were lost (${sent} published)`
  if (spec.qos === 2 && duplicated > 0) return `${duplicated} deliveries at QoS 2 were duplicated`
  return undefined
}

/** Runs a flow with its publishers at `from`, and its subscribers at `to` if that is given. */
export function runFlow(
  { load, timing, target: { version } }: RunContext,
  spec: FlowSpec,
  from: RunningBroker,
  to?: Pick<RunningBroker, 'port' | 'pid'>,
): Promise<FlowResult> {
  const target = {
    version,
    port: from.port,
    pid: from.pid,
    ...(to && { subscribers: { port: to.port, pid: to.pid } }),
  }
  return load.call('flow', spec, target, timing)
}
