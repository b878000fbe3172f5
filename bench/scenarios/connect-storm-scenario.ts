import type { Scenario } from './scenario.ts'

/**
 * CONNECTs in flight. This is below Mosquitto's listen backlog of 100, above which a SYN is dropped and retried after a
 * second.
 */
const window = 64
const clients = 5000
/** Time for V8 to optimize the Node brokers' code, which takes tens of thousands of clients rather than one wave. */
const warmupMs = 5000

export const connectStormScenario: Scenario = {
  id: 'connect-storm',
  title: 'Connect storm',
  group: 'devices',
  description:
    `waves of ${clients} clients with clean sessions, ${window} CONNECTs in flight; after ${warmupMs / 1000} s of ` +
    'warm-up',
  metrics: [
    { key: 'connectsPerSecond', title: 'connects', unit: '/s', better: 'higher' },
    { key: 'connectsPerBrokerCoreSecond', title: 'per broker core', unit: '/s' },
    { key: 'p50Ms', title: 'p50', unit: 'ms', better: 'lower' },
    { key: 'p99Ms', title: 'p99', unit: 'ms', better: 'lower' },
    { key: 'maxMs', title: 'max', unit: 'ms', better: 'lower' },
    { key: 'brokerCores', title: 'broker', unit: 'cores' },
    { key: 'loadCores', title: 'load', unit: 'cores' },
  ],
  budgets: [{ metric: 'connectsPerBrokerCoreSecond', kind: 'times', peer: 'mosquitto', factor: 0.55 }],
  against: 'both',
  openFiles: clients + 200,
  async measure({ load, target, timing }) {
    const spec = { clients, window }
    const warm = { ...timing, warmupMs: Math.max(warmupMs, timing.warmupMs) }
    const { latency, ...figures } = await load.call('connect-storm', spec, target, warm)
    const { curve, count: _count, ...percentiles } = latency
    const connectsPerBrokerCoreSecond = figures.connectsPerSecond / figures.brokerCores
    return { metrics: { ...figures, connectsPerBrokerCoreSecond, ...percentiles }, latencyCurve: curve }
  },
}
