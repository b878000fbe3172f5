import assert from 'node:assert/strict'
import { reportPage } from '../../../bench/document/report-page.ts'
import { reportText } from '../../../bench/document/report-text.ts'
import { shippedConstants } from '../../../sim/constants/constants.ts'
import { convergenceCsv } from '../../../sim/convergence/convergence-csv.ts'
import { convergenceReport } from '../../../sim/convergence/convergence-report.ts'
import { groupRuns, type Experiment } from '../../../sim/convergence/experiment.ts'
import { costsOf, type PointResult } from '../../../sim/convergence/point.ts'
import { parseScenario, runsOf, type Scenario } from '../../../sim/convergence/scenario.ts'
import { sweep } from '../../../sim/convergence/sweep.ts'

function scenarioOf(input: Record<string, unknown>): Scenario {
  const scenario = parseScenario(input)
  assert.ok('seed' in scenario, JSON.stringify(scenario))
  return scenario
}

function withLatency(ms: number): Partial<PointResult> {
  return {
    converged: ms < Infinity,
    everywhere: { count: 100, mean: ms, p50: ms, p90: ms, p95: ms, p99: ms, max: ms },
  }
}

describe('the summary of a convergence experiment', function () {
  this.timeout(30_000)
  let template: PointResult
  before(async () => {
    const [result] = await sweep(runsOf(scenarioOf({ nodes: 2, seconds: 1 })), {
      costs: costsOf(shippedConstants),
      threads: 1,
      onProgress: () => undefined,
      signal: new AbortController().signal,
    })
    assert.ok(result)
    template = result
  })

  /** Gives the scenario's runs the `outcomes` in turn. */
  function experimentOf(
    input: Record<string, unknown>,
    outcomes: readonly Partial<PointResult>[],
  ): Experiment {
    const scenario = scenarioOf({ seeds: outcomes.length, ...input })
    const runs = runsOf(scenario).map((settings, index) => ({
      ...template,
      settings,
      ...outcomes[index % outcomes.length],
    }))
    const software = { version: '1.2.3', commit: 'abc', node: '24.0.0', gossipsub: '17.0.0' }
    return { scenario, software, constants: shippedConstants, points: groupRuns(scenario, runs) }
  }

  for (const [verdict, p99s, input] of [
    ['inconclusive', [5], {}],
    ['inconclusive', [500, 500, 500, 500, 500], {}],
    ['inconclusive', [5, 5, 5, 5, 5, 100], {}],
    ['inconclusive', [99, 500, 500, 500, 500, 500], {}],
    ['met', [5, 5, 5, 5, 5, 99], {}],
    ['missed', [100, 500, 500, 500, 500, 500], {}],
    ['not-converged', [5, 5, 5, 5, 5, 5, 5, 5, Infinity], {}],
    ['not-applicable', [5], { profile: 'three-regions' }],
  ] as const) {
    it(`gives the verdict ${verdict} for p99 values of ${p99s.join(', ')}`, () => {
      assert.equal(experimentOf(input, p99s.map(withLatency)).points[0]?.summary.verdict, verdict)
    })
  }

  for (const [what, failure] of [
    ['a change never arrived', withLatency(Infinity)],
    ['the cluster did not form', { ...withLatency(0), converged: false, fault: 'overloaded' }],
  ] as const) {
    it(`shows in every output that ${what}`, () => {
      const experiment = experimentOf({ nodes: [3, 5] }, [withLatency(5), failure, withLatency(7)])
      const report = convergenceReport(experiment)
      assert.deepEqual(experiment.points[0]?.summary.unconvergedSeeds, [2])
      assert.match(
        reportText(report),
        /7\.00 \[5\.00, never\] +never +[\d.]+ +✗ not converged[^]*1 of 3 runs/,
      )
      assert.match(convergenceCsv(experiment).split('\n')[2] ?? '', /,FALSE,Inf,Inf,/)
      assert.match(reportPage(report), /✕ not converged/)
      const hopeless = convergenceReport(experimentOf({ nodes: [3, 5], loss: [0, 0.1] }, [failure]))
      assert.doesNotMatch(reportPage(report) + reportPage(hopeless), /NaN|Infinity/)
    })
  }

  it('gives no verdict on runs with too few changes, and says how long to run', () => {
    const outcomes = new Array<number>(40).fill(5).map(withLatency)
    const short = experimentOf({ seconds: 24 }, outcomes)
    assert.equal(short.points[0]?.summary.verdict, 'inconclusive')
    assert.match(reportText(convergenceReport(short)), /use --seconds 25 or more/)
    assert.equal(experimentOf({ seconds: 25 }, outcomes).points[0]?.summary.verdict, 'met')
  })

  it('says how many runs in gossip mode bypassed gossipsub', () => {
    const streamed = { stream: { ...template.stream, deltas: 1 } }
    const textOf = (mode: string): string =>
      reportText(convergenceReport(experimentOf({ mode }, [streamed, {}, streamed])))
    assert.match(textOf('gossip'), /In 2 runs, .* bypassed gossipsub/)
    assert.doesNotMatch(textOf('etcd'), /bypassed/)
  })

  const wide = { profile: ['one-rack', 'three-regions'], heartbeatMs: [100, 200], latencyMs: [0, 20] }
  const wider = { ...wide, mode: ['gossip', 'etcd'], nodes: [3, 5], loss: [0, 0.07] }

  it('fits 120 columns with three swept fields and with six', () => {
    for (const input of [wide, wider]) {
      const experiment = experimentOf(input, [12_345, 23_456, Infinity].map(withLatency))
      assert.doesNotMatch(reportText(convergenceReport(experiment)), /.{121}/)
    }
  })

  it('plots against every swept field, with one estimate per value in each curve', () => {
    const { sections } = convergenceReport(experimentOf(wider, [withLatency(5)]))
    const charts = sections.flatMap(({ charts = [] }) => charts).filter(chart => chart.kind === 'intervals')
    assert.equal(new Set(charts.map(({ xLabel }) => xLabel)).size, 6)
    assert.ok(
      charts.every(({ series }) => series.length === 8 && series.every(({ points }) => points.length === 2)),
    )
    assert.deepEqual(
      charts[0]?.series[0]?.points.map(({ x }) => x),
      [0, 7],
    )
  })
})
