import assert from 'node:assert/strict'
import type { QoS } from '../../core/qos.ts'
import { check } from '../../sim/checkers/all-checkers.ts'
import { OutcomeBuilder } from './support/outcome-builder.ts'

/** Returns the violations of a run in which `receivers` got the group's only message. */
function violationsOf(qos: QoS, receivers: readonly string[]): string {
  const run = new OutcomeBuilder()
  run.subscribe(run.connect('old', 'node-0', 0), 't/+', 10, { group: 'g' })
  const publish = run.publish(run.connect('sensor', 'node-0', 0), 1, 100, { qos })
  for (const clientId of receivers) run.deliver(run.connect(clientId, 'node-1', 200), publish, 300)
  return check({ ...new OutcomeBuilder().build(), consumers: run.history })
    .map(({ detail }) => detail)
    .join()
}

describe('The checker of a group with replaced consumers', () => {
  it('reports an acknowledged message that no consumer received', () => {
    assert.match(violationsOf(1, []), /reached no consumer/)
    assert.equal(violationsOf(1, ['new']), '')
  })

  it('reports a message that two consumers received, but only at QoS 2', () => {
    assert.match(violationsOf(2, ['old', 'new']), /again to new/)
    assert.equal(violationsOf(1, ['old', 'new']), '')
  })
})
