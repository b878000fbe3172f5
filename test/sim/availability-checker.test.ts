import assert from 'node:assert/strict'
import { check } from '../../sim/checkers/all-checkers.ts'
import type { AvailabilityOutcome, Probe } from '../../sim/checkers/checker.ts'
import { History } from '../../sim/clients/history.ts'
import { OutcomeBuilder } from './support/outcome-builder.ts'

const fault = { machine: 'faulty', fromMs: 10_000, toMs: 100_000, sessionOutageMs: 60_000, peerOutageMs: 0 }

/** By default, the probe runs between healthy machines during the fault, and never completes. */
function violations(probe: Partial<Probe>, more: Partial<AvailabilityOutcome> = {}): string {
  const defaults = { machines: ['a', 'b'], isRoaming: false, startMs: 20_000, completedMs: Infinity }
  const availability = {
    history: new History(),
    probes: [{ description: 'probe', ...defaults, ...probe }],
    faults: [fault],
    firstOtherFaultMs: Infinity,
    warnings: [],
    ...more,
  }
  return check({ ...new OutcomeBuilder().build(), availability, endMs: 200_000 })
    .map(({ detail }) => detail)
    .join('\n')
}

describe('The availability checker', () => {
  it('allows five seconds for traffic between healthy machines', () => {
    assert.equal(violations({ completedMs: 25_000 }), '')
    assert.equal(violations({ completedMs: 25_001 }), 'probe at 20.000 took 5.001 s')
    assert.equal(violations({}), 'probe at 20.000 failed')
  })

  it('exempts the faulty machine only until 20 seconds after the fault', () => {
    const isExempt = (startMs: number): boolean => violations({ machines: ['a', 'faulty'], startMs }) === ''
    assert.deepEqual([4999, 5000, 120_000, 120_001].map(isExempt), [false, true, true, false])
  })

  it('requires that a roaming subscriber is served by the end of the failover, or else of the recovery', () => {
    assert.equal(violations({ isRoaming: true, completedMs: 70_000 }), '')
    assert.notEqual(violations({ isRoaming: true, completedMs: 70_001 }), '')
    const unreplicated = { faults: [{ ...fault, sessionOutageMs: Infinity }] }
    assert.equal(violations({ isRoaming: true, completedMs: 120_000 }, unreplicated), '')
    assert.notEqual(violations({ isRoaming: true, completedMs: 120_001 }, unreplicated), '')
  })

  it('exempts healthy machines while they replace a required replica', () => {
    const required = { faults: [{ ...fault, peerOutageMs: 60_000 }] }
    assert.equal(violations({}, required), '')
    assert.notEqual(violations({ startMs: 70_000 }, required), '')
  })

  it('checks no deadline after a fault of another kind, but still reports remaining warnings', () => {
    assert.equal(violations({}, { firstOtherFaultMs: 24_000, warnings: ['a warning'] }), 'a warning')
  })

  it('reports the loss of an acknowledged probe message, also on the faulty machine', () => {
    const run = new OutcomeBuilder()
    run.subscribe(run.connect('sub', 'faulty', 0), 't/1', 10)
    run.publish(run.connect('pub', 'a', 0), 1, 20_000)
    assert.match(violations({ machines: ['faulty'] }, { history: run.history }), /never reached sub/)
  })
})
