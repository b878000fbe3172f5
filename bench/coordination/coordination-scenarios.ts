import { type Helper, startHelper } from '../helper-process.ts'
import type { RunningBroker } from '../peers/broker-peer.ts'
import type { Measurement, RunContext, Scenario } from '../scenarios/scenario.ts'
import type { Scope } from '../scope.ts'
import { siblingScript } from '../sibling-script.ts'
import type { ClaimApi } from './claim-process.ts'

/** Session claims that each process keeps in flight during the connection storm. */
const STORM_CLAIMS = 1000
/** Session claims in flight for the unbatched baseline. With only one, it would measure etcd's round trip instead of its throughput. */
const SINGLE_CLAIMS = 64

/** Starts a claim process. Its node id and incarnation are derived from `index`. */
export function startClaimant(scope: Scope, etcd: RunningBroker, index = 0): Helper<ClaimApi> {
  const args = [`http://127.0.0.1:${etcd.port}`, `node-${index}`, 1000 + index]
  return startHelper(scope, 'load', siblingScript(import.meta.url, './claim-process'), args)
}

async function measureStorm(context: RunContext): Promise<Measurement> {
  const { timing, broker } = context
  const first = startClaimant(context, broker)
  const others = [1, 2].map(index => startClaimant(context, broker, index))
  const storm = { kind: 'storm', how: 'batched', inflight: STORM_CLAIMS, ...timing } as const
  const single = await first.call('run', {
    ...storm,
    how: 'single',
    inflight: SINGLE_CLAIMS,
    prefix: 'single',
  })
  const one = await first.call('run', { ...storm, prefix: 'one' })
  const three = await Promise.all(
    [first, ...others].map(worker => worker.call('run', { ...storm, prefix: 'three' })),
  )
  return {
    metrics: {
      claims: one.perSecond,
      claimsOfThree: three.reduce((sum, { perSecond }) => sum + perSecond, 0),
      singleClaims: single.perSecond,
      gain: one.perSecond / single.perSecond,
      stormP50: one.p50,
      stormP99: one.p99,
      stormP99OfThree: Math.max(...three.map(({ p99 }) => p99)),
      perBatch: one.perBatch,
      claimCores: one.cores,
    },
    latencyCurve: one.curve,
  }
}

/** Measures the throughput of session claims against a real etcd. */
export const claimsScenario: Scenario = {
  id: 'coordination-claims',
  group: 'coordination',
  title: 'Claims through etcd, connection storm',
  description:
    `One process keeps ${STORM_CLAIMS} claims of new sessions in flight, then three do; the baseline keeps ` +
    `${SINGLE_CLAIMS} single-claim transactions in flight`,
  metrics: [
    { key: 'claims', title: 'claims', unit: '/s', better: 'higher' },
    { key: 'claimsOfThree', title: 'three processes', unit: '/s', better: 'higher' },
    { key: 'singleClaims', title: 'not batched', unit: '/s', better: 'higher' },
    { key: 'gain', title: 'speedup', unit: '', better: 'higher' },
    { key: 'stormP50', title: 'median', unit: 'ms', better: 'lower' },
    { key: 'stormP99', title: 'p99', unit: 'ms', better: 'lower' },
    { key: 'stormP99OfThree', title: 'p99 of three', unit: 'ms', better: 'lower' },
    { key: 'perBatch', title: 'per batch', unit: '' },
    { key: 'claimCores', title: 'claim process', unit: 'cores' },
  ],
  budgets: [
    { kind: 'at-least', value: 20_000 },
    { metric: 'gain', kind: 'at-least', value: 15 },
  ],
  against: 'etcd',
  measure: measureStorm,
}
