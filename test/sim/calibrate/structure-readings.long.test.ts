import assert from 'node:assert/strict'
import type { Lab } from '../../../sim/calibrate/lab.ts'
import type { Reading } from '../../../sim/calibrate/reading.ts'
import { readStructures } from '../../../sim/calibrate/structure-readings.ts'

/** At this `size` the structures hold thousands of items, so about 100 KB of unrelated memory freed during a reading is only noise. */
const lab: Lab = {
  cores: null,
  windowMs: 600,
  repetitions: 1,
  size: 0.1,
  signal: new AbortController().signal,
  progress: () => {},
}

/** Asserts that the reading has one run, between `least` and `most`. Choose bounds that hold on any machine. */
function assertBetween(
  readings: readonly Reading[],
  name: Reading['name'],
  least: number,
  most: number,
): void {
  const runs = readings.find(reading => reading.name === name)?.runs ?? []
  assert.equal(runs.length, 1)
  assert.ok(runs[0]! > least && runs[0]! < most, `${name}: ${runs.join()}`)
}

describe('readStructures', function () {
  this.timeout(60_000)

  it('measures plausible memory and CPU costs for the routing structures', async () => {
    const readings = await readStructures(lab)
    assertBetween(readings, 'node.bytesPerRemotePattern', 100, 10_000)
    assertBetween(readings, 'node.bytesPerRemotePatternNode', 20, 5000)
    assertBetween(readings, 'node.bytesPerSubscription', 50, 5000)
    assertBetween(readings, 'node.bytesPerRetained', 30, 10_000)
    assertBetween(readings, 'queue.bytesPerHadId', 10, 1000)
    assertBetween(readings, 'node.cpuUsPerAppliedChange', 0.001, 1000)
  })
})
