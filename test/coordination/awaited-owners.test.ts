import assert from 'node:assert/strict'
import { AwaitedOwners } from '../../coordination/members/awaited-owners.ts'

describe('AwaitedOwners', () => {
  let owners: AwaitedOwners

  beforeEach(() => {
    owners = new AwaitedOwners('a')
    const members = ['a', 'b', 'c'].map(nodeId => ({ nodeId, claimedEpoch: 1 }))
    assert.ok(owners.observe(members, () => false))
  })

  it('lists the other nodes, live or down, that have not reclaimed their sessions in the given epoch', () => {
    assert.deepEqual(owners.in(1), [])
    assert.deepEqual(owners.in(2), ['b', 'c'])
    assert.ok(owners.observe([{ nodeId: 'b', claimedEpoch: 2 }], () => false))
    assert.deepEqual(owners.in(2), ['c'])
  })

  it('ignores a member that reports no epoch in which it reclaimed its sessions, or an older epoch than before', () => {
    owners.observe([{ nodeId: 'b', claimedEpoch: 2 }], () => false)
    assert.equal(
      owners.observe([{ nodeId: 'b', claimedEpoch: 1 }, { nodeId: 'old' }], () => false),
      false,
    )
    assert.deepEqual(owners.in(2), ['c'])
  })

  it('forgets retired nodes unless they are members', () => {
    assert.ok(owners.observe([{ nodeId: 'b', claimedEpoch: 1 }], id => ['b', 'c'].includes(id)))
    assert.deepEqual(owners.in(2), ['b'])
  })

  it('restores its state after a restart', () => {
    const next = new AwaitedOwners('a')
    next.restore(owners.claims())
    assert.deepEqual(next.in(2), ['b', 'c'])
  })
})
