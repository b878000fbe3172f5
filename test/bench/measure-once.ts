import assert from 'node:assert/strict'
import type { BrokerPeer } from '../../bench/peers/broker-peer.ts'
import { etcd } from '../../bench/peers/etcd.ts'
import { grapevine } from '../../bench/peers/grapevine.ts'
import { relay } from '../../bench/peers/relay.ts'
import type { ContestantResult } from '../../bench/report/bench-report.ts'
import { runBench } from '../../bench/run-bench.ts'
import type { Scenario } from '../../bench/scenarios/scenario.ts'

/** Runs a scenario on Grapevine and the peers, and returns the rows that were not skipped. Asserts that they succeeded with a value for every metric. */
export async function measureOnce(
  scenario: Scenario,
  seconds = 1,
  peers: readonly BrokerPeer[] = [],
): Promise<[ContestantResult, ...ContestantResult[]]> {
  const report = await runBench({
    scenarios: [scenario],
    subject: grapevine,
    peers,
    reference: relay,
    coordination: etcd,
    seconds,
    repeat: 1,
    version: 5,
    command: '',
    signal: new AbortController().signal,
    onProgress: () => {},
    onScenario: () => {},
  })
  const results = report.scenarios[0]?.results.filter(({ status }) => status !== 'skipped') ?? []
  for (const { status, reason, median } of results) {
    assert.deepEqual([status, reason], ['ok', undefined])
    for (const { key } of scenario.metrics) assert(Number.isFinite(median[key]), key)
  }
  return [results[0] ?? assert.fail('the scenario did not run'), ...results.slice(1)]
}
