import assert from 'node:assert/strict'
import { etcd } from '../../bench/peers/etcd.ts'
import { grapevine } from '../../bench/peers/grapevine.ts'
import { relay } from '../../bench/peers/relay.ts'
import { runBench } from '../../bench/run-bench.ts'
import type { Scenario } from '../../bench/scenarios/scenario.ts'

/** Runs a scenario on Grapevine, asserts that it succeeds with a value for every metric, and returns the values. */
export async function measureOnce(scenario: Scenario, seconds = 1): Promise<Record<string, number>> {
  const report = await runBench({
    ...{ scenarios: [scenario], subject: grapevine, peers: [], reference: relay, coordination: etcd },
    ...{ seconds, repeat: 1, version: 5, command: '', signal: new AbortController().signal },
    onProgress: () => {},
    onScenario: () => {},
  })
  const { status, reason, median } = report.scenarios[0]?.results[0] ?? assert.fail('no result')
  assert.deepEqual([status, reason], ['ok', undefined])
  for (const { key } of scenario.metrics) assert(Number.isFinite(median[key]), key)
  return median
}
