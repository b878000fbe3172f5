import assert from 'node:assert/strict'
import { checkMemberReleases } from '../../coordination/members/unsupported-members.ts'
import { encodeWitnesses } from '../../coordination/peer-leases/witness-list.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { encodeMember } from '../../coordination/records/member-record.ts'
import type { Member } from '../../core/ports/membership.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { LEASE_TTL_MS, SimCluster, type SimNode } from './support/sim-cluster.ts'

describe('A member of a release older than 0.7.0', () => {
  const keys = coordinationKeys('test')
  const OLD_KEY = keys.member('old', 1)
  let cluster: SimCluster
  let a: SimNode

  beforeEach(async () => {
    cluster = new SimCluster()
    ;[a] = (await cluster.start('a')) as [SimNode]
  })

  async function write(key: string, value: Uint8Array | undefined): Promise<void> {
    const operation =
      value === undefined ? ({ type: 'delete', key } as const) : ({ type: 'put', key, value } as const)
    await cluster.settled(a.store.transact({ compare: [], success: [operation], failure: [] }))
    await cluster.advance(1000)
  }

  const register = (state: Member['state'], protocolLevel = 3): Promise<void> =>
    write(OLD_KEY, encodeMember({ ...a.coordinator.members[0]!, version: '0.6.0', state, protocolLevel }))

  const check = (): Promise<void> =>
    checkMemberReleases(
      { store: a.store, logger: a.logger, keys, clock: cluster.clock, random: new SeededRandom(1) },
      LEASE_TTL_MS,
    )

  const idsOf = (members: readonly Member[]): string[] => members.map(({ nodeId }) => nodeId)

  it('keeps a node from starting, unlike a member of 0.7.0', async () => {
    await register('ready', 4)
    await cluster.settled(check())
    await register('ready')
    const message = /old \(0\.6\.0\).*upgrade every node to 0\.7\.0.*or stop all nodes/
    await cluster.settled(assert.rejects(check(), { code: 'CLUSTER_TOO_OLD', message }))
  })

  it('only delays the start if it was killed and its key expires', async () => {
    await register('ready')
    let hasPassed = false
    void check().then(() => (hasPassed = true))
    await cluster.advance(LEASE_TTL_MS)
    assert.equal(hasPassed, false)
    await write(OLD_KEY, undefined)
    assert.equal(hasPassed, true)
  })

  it('keeps a node from starting while it is joining, unless a running member refuses it', async () => {
    await register('joining')
    await cluster.settled(check())
    a.coordinator.presence.describe({ protocolLevel: 4 })
    await cluster.advance(100)
    await cluster.settled(assert.rejects(check(), { code: 'CLUSTER_TOO_OLD' }))
  })

  it('keeps a node from joining if it became ready while that node was loading its data', async () => {
    await register('ready')
    await assert.rejects(cluster.start('b'), { code: 'CLUSTER_TOO_OLD' })
  })

  it('is listed as refused instead of as a member, until it stops', async () => {
    await register('joining')
    assert.deepEqual([idsOf(a.coordinator.members), idsOf(a.coordinator.refusedMembers)], [['a'], ['old']])
    await write(OLD_KEY, undefined)
    assert.deepEqual(a.coordinator.refusedMembers, [])
  })

  it('does not hold back the route changes of a node that joins later', async () => {
    await register('joining')
    await write(keys.relies('old', 1), encodeWitnesses(a.coordinator.members))
    const [b] = (await cluster.start('b')) as [SimNode]
    await cluster.advance(1000)
    assert.deepEqual(b.coordinator.unseen.list, [])
  })

  it('is deposed if it wins an election', async () => {
    await register('joining')
    await write(keys.leader, Buffer.from('old'))
    assert.equal(a.coordinator.leadership.isLeading, true)
  })
})
