import assert from 'node:assert/strict'
import { shippedConstants } from '../../../sim/constants/constants.ts'
import { converge } from '../../../sim/convergence/convergence-command.ts'
import { runsThatFit } from '../../../sim/convergence/sweep.ts'
import { reportText } from '../../../bench/document/report-text.ts'

const software = { version: '1.2.3', commit: 'abc', node: '24.0.0', gossipsub: '17.0.0' }

describe('converge', function () {
  this.timeout(30_000)

  it('returns the finished runs when aborted, and starts the report with a notice', async () => {
    const stop = new AbortController()
    const { isComplete, document, report, csv } = await converge(
      { nodes: [2, 10], seeds: 2, seconds: 10, changesPerSecond: 5 },
      shippedConstants,
      {
        software,
        threads: 1,
        onProgress: share => {
          if (share > 0.5) stop.abort() // the third run has started
        },
        signal: stop.signal,
      },
    )
    assert.equal(isComplete, false)
    assert.deepEqual(
      document.runs.map(({ settings }) => settings.nodes),
      [2, 2],
    )
    assert.equal(csv.trimEnd().split('\n').length, 3)
    assert.equal(report.sections[0]?.heading, 'Interrupted')
    assert.match(reportText(report), /interrupted after 2 of 4 runs/)
  })

  it('reports no runs when aborted before any finished', async () => {
    const { report, document } = await converge({ nodes: 5 }, shippedConstants, {
      software,
      threads: 1,
      onProgress: () => undefined,
      signal: AbortSignal.abort(),
    })
    assert.equal(document.runs.length, 0)
    assert.match(reportText(report), /interrupted after 0 of 1 runs/)
  })

  it('lists gossipLazy and floodPublish in the JSON scenario only if they are swept', async () => {
    const options = { software, threads: 1, onProgress: () => undefined, signal: AbortSignal.abort() }
    const { document } = await converge({ floodPublish: [true, false] }, shippedConstants, options)
    assert.deepEqual([document.scenario.gossipLazy, document.scenario.floodPublish], [0, [true, false]])
  })

  it('rejects an invalid scenario with all of its errors', async () => {
    await assert.rejects(
      converge({ nodes: 1, loss: 7 }, shippedConstants, {
        software,
        threads: 1,
        onProgress: () => undefined,
        signal: new AbortController().signal,
      }),
      (error: Error) => /nodes: .*\n {2}loss: /.test(error.message),
    )
  })
})

describe('runsThatFit', () => {
  it('runs small clusters in parallel, and the largest one at a time, on a small machine', () => {
    assert.ok(runsThatFit([{ nodes: 20, nodeWorkers: 1 }], 2e9) >= 4)
    assert.equal(
      runsThatFit(
        [1, 16].map(nodeWorkers => ({ nodes: 20, nodeWorkers })),
        2e9,
      ),
      1,
    )
  })
})
