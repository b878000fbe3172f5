import assert from 'node:assert/strict'
import { CYCLE } from '../../bench/age/age-cluster.ts'
import { runAge } from '../../bench/age/age-run.ts'
import { FIGURES, pointsOf } from '../../bench/age/figures.ts'

describe('grapevine bench age', function () {
  this.timeout(600_000)

  it('loses nothing in its cycle of events, and measures every figure', async () => {
    const signal = new AbortController().signal
    const run = await runAge({ durationMs: 180_000, devices: 30, signal, onSample() {}, onEvent() {} })
    assert.deepEqual(run.problems, [])
    assert.equal(run.isComplete, true)
    assert.deepEqual(
      Object.keys(run.events),
      CYCLE.map(([event]) => event),
    )
    assert.ok(run.counts.acknowledged > 0 && run.counts.jobs > 0)
    for (const figure of FIGURES) assert.ok(pointsOf(run.samples, figure).length > 0, figure.title)
  })

  it('returns the samples so far when it is interrupted', async () => {
    const abort = new AbortController()
    const options = { durationMs: 60_000, devices: 10, signal: abort.signal, onEvent() {} }
    const run = await runAge({ ...options, onSample: () => abort.abort() })
    assert.deepEqual([run.samples.length, run.isComplete, run.problems], [1, false, []])
  })
})
