import type { ConnectStormResult } from '../load/connect-storm.ts'
import { ownNode } from '../peers/grapevine.ts'
import type { RunContext, Scenario } from '../scenarios/scenario.ts'
import { scoped } from '../scope.ts'

/** Connects clients one at a time: `window` is the number of CONNECTs in flight. */
const LOW = { clients: 200, window: 1 }
/** Connects many clients at once, as after an outage. */
const STORM = { clients: 2000, window: 64 }
/** Time for V8 to optimize the node's connect path, which takes tens of thousands of clients. */
const WARM_UP_MS = 5000

interface Connects {
  readonly low: ConnectStormResult
  readonly storm: ConnectStormResult
}

/** Measures CONNACK latency on a fresh node that uses the given coordination store. */
function connects(context: RunContext, coordination: object): Promise<Connects> {
  return scoped(context, async scope => {
    const { port, pid } = await ownNode(scope, { coordination })
    const run = (spec: typeof LOW, warmupMs: number): Promise<ConnectStormResult> =>
      scope.load.call('connect-storm', spec, { version: 4, port, pid }, { ...scope.timing, warmupMs })
    return { storm: await run(STORM, WARM_UP_MS), low: await run(LOW, 500) }
  })
}

export const connackScenario: Scenario = {
  id: 'coordination-connack',
  group: 'coordination',
  title: 'CONNACK through etcd',
  description:
    `Clean sessions on one node, with ${STORM.window} CONNECTs in flight and then one at a time, from opening the ` +
    "socket to CONNACK: first with the embedded store, then with etcd, which shares the node's core; added is the " +
    'difference',
  metrics: [
    { key: 'addedP99', title: 'added p99', unit: 'ms', better: 'lower' },
    { key: 'addedP50', title: 'added median', unit: 'ms', better: 'lower' },
    { key: 'lowP50', title: 'median', unit: 'ms', better: 'lower' },
    { key: 'lowP99', title: 'p99', unit: 'ms', better: 'lower' },
    { key: 'stormAddedP50', title: 'storm: added median', unit: 'ms', better: 'lower' },
    { key: 'stormAddedP99', title: 'added p99', unit: 'ms', better: 'lower' },
    { key: 'stormP99', title: 'p99', unit: 'ms', better: 'lower' },
    { key: 'connects', title: 'connects', unit: '/s', better: 'higher' },
    { key: 'connectsEmbedded', title: 'embedded', unit: '/s' },
  ],
  budgets: [{ kind: 'at-most', value: 10 }],
  against: 'etcd',
  tuneFor: 'latency',
  openFiles: STORM.clients + 200,
  async measure(context) {
    const embedded = await connects(context, { store: 'embedded' })
    const endpoints = [`http://127.0.0.1:${context.broker.port}`]
    const etcd = await connects(context, { store: 'etcd', etcd: { endpoints } })
    const added = (load: keyof Connects, percentile: 'p50Ms' | 'p99Ms'): number =>
      Math.max(0, etcd[load].latency[percentile] - embedded[load].latency[percentile])
    return {
      metrics: {
        addedP50: added('low', 'p50Ms'),
        addedP99: added('low', 'p99Ms'),
        lowP50: etcd.low.latency.p50Ms,
        lowP99: etcd.low.latency.p99Ms,
        stormAddedP50: added('storm', 'p50Ms'),
        stormAddedP99: added('storm', 'p99Ms'),
        stormP99: etcd.storm.latency.p99Ms,
        connects: etcd.storm.connectsPerSecond,
        connectsEmbedded: embedded.storm.connectsPerSecond,
      },
      latencyCurve: etcd.low.latency.curve,
    }
  },
}
