import assert from 'node:assert/strict'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { ReplicaAssignment } from '../../../src/node/replication/replica-assignment.ts'
import type { Placed } from '../../../src/node/replication/replica-placement.ts'

type Shortage = Pick<Placed, 'health' | 'isDiskDepleted'>

const FULL: Shortage = { health: 'the disk is nearly full' }
const DEPLETED: Shortage = { ...FULL, isDiskDepleted: true }

describe('A replica whose only possible host has two workers and is low on space', () => {
  let assignment: ReplicaAssignment

  function hostWith(first: Shortage, second: Shortage, owner: Shortage = {}, isNeeded = false) {
    const candidates = [
      { nodeId: 'b', machine: 'b', ...first },
      { nodeId: 'b.w1', machine: 'b', ...second },
    ]
    assignment.choose({
      self: { nodeId: 'a', ...owner },
      candidates,
      turn: 0,
      otherHost: undefined,
      isOtherInSync: false,
      inSyncPolicy: isNeeded ? 'always' : 'never',
      fitOn: () => 'ample',
    })
    return assignment.host?.nodeId
  }

  beforeEach(() => {
    assignment = new ReplicaAssignment(new VirtualClock(), 10, undefined)
    assert.equal(hostWith({}, {}), 'b')
  })

  it('does not move to a worker that has yet to report the full disk', () => {
    assert.equal(hostWith(FULL, {}), 'b')
  })

  it('stays off the machine while any worker reports the disk as depleted', () => {
    assert.equal(hostWith(DEPLETED, FULL), undefined)
    assert.equal(hostWith(FULL, DEPLETED), undefined)
    assert.equal(hostWith(FULL, {}), 'b')
  })

  it('does not return to the depleted disk when its owner becomes full too', () => {
    assert.equal(hostWith(DEPLETED, DEPLETED), undefined)
    assert.equal(hostWith(DEPLETED, DEPLETED, FULL), undefined)
  })

  it('returns to the depleted disk if acknowledgements wait for it', () => {
    assert.equal(hostWith(DEPLETED, DEPLETED), undefined)
    assert.equal(hostWith(DEPLETED, DEPLETED, {}, true), 'b')
  })
})
