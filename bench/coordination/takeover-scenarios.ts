import { limits } from '../../core/limits.ts'
import { startCluster } from '../mesh/linked-nodes.ts'
import type { Scenario } from '../scenarios/scenario.ts'

const payloadBytes = 256

/**
 * The pause between takeovers, long enough for the messages that follow a session's snapshot to finish migrating. With
 * a shorter pause, these transfers pile up and sessions move back before they have fully arrived. The scenario would
 * then measure a backlog instead of takeovers.
 */
const pauseMs = (queued: number): number => (queued > limits.snapshotMessagesMax ? 300 : 20)

const configuration = {
  sessions: { drainTimeoutMs: 0 },
  queues: { sessionMessagesMax: 100_000 },
}

function takeover(queued: number, sessions: number): Scenario {
  const messages = queued === 1 ? 'one message' : `${queued.toLocaleString('en-US')} messages`
  return {
    id: `takeover-${queued}`,
    group: 'coordination',
    title: `Takeover with ${messages} queued`,
    description:
      `${sessions} sessions with ${messages} of ${payloadBytes} B each migrate back and forth between two nodes, ` +
      'one at a time, while their client is still connected; from the TCP connect to CONNACK with Session Present 1',
    metrics: [
      { key: 'p99Ms', title: 'p99', unit: 'ms', better: 'lower' },
      { key: 'p50Ms', title: 'p50', unit: 'ms', better: 'lower' },
      { key: 'maxMs', title: 'max', unit: 'ms', better: 'lower' },
      { key: 'takeovers', title: 'takeovers', unit: '' },
      { key: 'lost', title: 'lost', unit: '' },
    ],
    budgets: [{ kind: 'at-most', value: 50 }],
    against: 'etcd',
    contestant: 'two nodes',
    tuneFor: 'latency',
    async measure(context) {
      const [first, second] = await startCluster(context, ['broker', 'load'], configuration)
      const { load, timing, target } = context
      const { latency, lost, delivered } = await load.call(
        'takeover',
        { sessions, queued, payloadBytes, pauseMs: pauseMs(queued) },
        { ports: [first.port, second.port], version: target.version },
        timing,
      )
      const { p50Ms, p99Ms, maxMs, count } = latency
      return {
        metrics: { p50Ms, p99Ms, maxMs, takeovers: count, lost, delivered },
        latencyCurve: latency.curve,
        ...(lost === 0 ? {} : { fault: `${lost} queued messages were lost` }),
      }
    },
  }
}

/** Benchmarks of taking over a session from a node that is still running. */
export const takeoverScenarios: readonly Scenario[] = [
  takeover(1, 100),
  takeover(100, 50),
  takeover(10_000, 8),
]
