import { startClaimant } from '../../bench/coordination/coordination-scenarios.ts'
import { median } from '../../bench/report/statistics.ts'
import type { Constants } from '../constants/constants.ts'
import { modelClaims, type ClaimFigures, type ClaimLoad } from './claim-model.ts'
import type { Comparison, Tolerance } from './comparison.ts'
import { repeated, type Lab } from './lab.ts'
import { storeCosts } from './queued-store.ts'
import { withEtcd } from './store-readings.ts'

interface ClaimCase extends ClaimLoad {
  readonly compared: readonly (readonly [figure: keyof ClaimFigures, tolerance: Tolerance])[]
}

/** Tolerance for throughput, which varies from minute to minute with other writes to the disk that holds etcd's log. */
const THROUGHPUT: Tolerance = { better: 0.35, worse: 0.35 }
/**
 * Tolerance for latency. The costs per transaction and per claim come from runs at full load and include the client's own work. Under a
 * lighter load that work overlaps etcd's write, so the model overestimates latency.
 */
const LATENCY: Tolerance = { better: 0.5, worse: 1, floor: 2 }

/** The claim loads that test the model. They deliberately differ from the loads under which its constants were measured. */
const CASES: readonly ClaimCase[] = [
  { how: 'single', load: { perSecond: 500 }, compared: [['p50', LATENCY]] },
  { how: 'single', load: { inflight: 16 }, compared: [['perSecond', THROUGHPUT]] },
  { how: 'batched', load: { perSecond: 1000 }, compared: [['p50', LATENCY]] },
  { how: 'batched', load: { perSecond: 8000 }, compared: [['p50', LATENCY]] },
  {
    how: 'batched',
    load: { inflight: 300 },
    compared: [
      ['perSecond', THROUGHPUT],
      ['p50', LATENCY],
    ],
  },
]

/** Compares claim rates and latencies in the queueing model with those of a real etcd. */
export async function compareClaims(lab: Lab, constants: Constants): Promise<Comparison[]> {
  const costs = storeCosts(constants)
  const rounds = await repeated(lab, async round => {
    lab.progress(`claims: comparing real etcd with the model, run ${round + 1} of ${lab.repetitions}`)
    return await withEtcd(lab, async (etcd, scope) => {
      const claimant = startClaimant(scope, etcd)
      const results: ClaimFigures[] = []
      for (const [index, { how, load }] of CASES.entries()) {
        const timing = { warmupMs: lab.windowMs / 2, measureMs: lab.windowMs }
        const common = { prefix: `case-${index}`, how, ...timing }
        results.push(
          await claimant.call(
            'run',
            'inflight' in load
              ? { ...common, kind: 'storm', inflight: load.inflight }
              : { ...common, kind: 'paced', perSecond: load.perSecond },
          ),
        )
      }
      return results
    })
  })
  const comparisons: Comparison[] = []
  for (const [index, claimCase] of CASES.entries()) {
    const model = await modelClaims(claimCase, costs)
    for (const [figure, tolerance] of claimCase.compared) {
      comparisons.push({
        subject: 'etcd',
        what: nameOf(claimCase, figure),
        tolerance,
        unit: figure === 'perSecond' ? '/s' : 'ms',
        model: model[figure],
        real: median(rounds.map(results => results[index]?.[figure] ?? Number.NaN)),
      })
    }
  }
  return comparisons
}

function nameOf({ how, load }: ClaimCase, figure: keyof ClaimFigures): string {
  const under = 'inflight' in load ? `${load.inflight} in flight` : `${load.perSecond}/s`
  return `claims ${how}, ${under}: ${figure === 'perSecond' ? 'rate' : figure}`
}
