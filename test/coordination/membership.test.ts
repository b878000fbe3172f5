import assert from 'node:assert/strict'
import { Membership } from '../../coordination/members/membership.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { LEASE_TTL_MS, SimCluster, type SimNode } from './support/sim-cluster.ts'

describe('Membership', () => {
  it('keeps seenUpTo at or above the store revision of every join, even if the member has since left', async () => {
    const cluster = new SimCluster()
    const [a] = (await cluster.start('a')) as [SimNode]
    const watcher = (): Membership =>
      new Membership(
        { store: a.store, keys: coordinationKeys('test'), logger: a.logger },
        {
          onChanged: () => undefined,
          onKeyAbsent: () => undefined,
          onRegistered: () => undefined,
          staysWithoutKey: () => false,
        },
      )
    const [early, late] = [watcher(), watcher()]
    await cluster.settled(early.start(''))
    const joinOfA = early.lastJoinAt
    assert.ok(joinOfA > 0 && early.seenUpTo >= joinOfA)
    const [b] = (await cluster.start('b')) as [SimNode]
    await cluster.advance(10)
    const joinOfB = early.lastJoinAt
    assert.ok(joinOfB > joinOfA && early.seenUpTo >= joinOfB)
    // Updating the description of a member rewrites its key, but must not count as a join.
    a.coordinator.setHealth('ails')
    await cluster.advance(100)
    assert.equal(early.lastJoinAt, joinOfB)
    await b.kill()
    await cluster.advance(LEASE_TTL_MS + 1000)
    await cluster.settled(late.start(''))
    assert.ok(late.seenUpTo >= joinOfB)
    // A pending member joins by rewriting its key, so a first read must count any write.
    assert.ok(late.lastJoinAt > joinOfB && late.lastJoinAt <= late.seenUpTo)
    assert.equal(late.list().length, 1)
    early.close()
    late.close()
  })
})
