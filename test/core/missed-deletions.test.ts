import assert from 'node:assert/strict'
import { MissedDeletions, NO_COVERAGE, type RetainedCoverage } from '../../core/retained/retained-coverage.ts'

describe('A deletion that was still in a batch when all nodes crashed', () => {
  const holder: RetainedCoverage = { ...NO_COVERAGE, periods: [[1000, 9000]] }
  const witness: RetainedCoverage = { ...NO_COVERAGE, periods: [[1000, 8500]], forgottenMs: 10_000 }

  it('explains a missing message after its tombstone has expired, if the witness once had that message', () => {
    const missed = new MissedDeletions(holder, witness)
    assert.deepEqual(
      [5000, 8700, 9500].map(stampMs => missed.mayInclude(stampMs)),
      [true, false, false],
    )
  })

  it('explains nothing once the holder has adopted the coverage of the witness', () => {
    assert.equal(new MissedDeletions({ ...holder, forgottenMs: 10_000 }, witness).untilMs, 0)
  })
})
