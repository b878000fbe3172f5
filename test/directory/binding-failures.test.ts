import assert from 'node:assert/strict'
import { decodeOwnership, encodeOwnership } from '../../coordination/records/session-record.ts'
import type { CoordinationEntry } from '../../core/ports/coordination-store.ts'
import { ANY_TOKEN, PINNED, RELEASED } from '../../core/user-binding.ts'
import { editDirectory } from '../../sim/world/directory-admin.ts'
import { PASSWORD_HASH } from '../../sim/world/sim-users.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { brokerOf } from '../regressions/support.ts'

describe('a bound client id', () => {
  let world: ClusterWorld

  beforeEach(async () => {
    world = await ClusterWorld.start(2, { users: { acls: [] } })
    const adding = editDirectory(world.node('node-0'), async ({ users }) => {
      await users.put('ann', { passwordHash: PASSWORD_HASH }, {})
      return users.put('bob', { passwordHash: PASSWORD_HASH }, {})
    })
    await world.clock.advance(2000)
    await adding
    ;(await world.connect('c', 'node-1', { username: 'ann' })).disconnect()
  })

  async function isAccepted(username: string): Promise<boolean> {
    const client = await world.connect('c', 'node-2', { username, cleanStart: true })
    await world.clock.advance(20_000)
    const { isConnected } = client
    client.disconnect()
    return isConnected
  }

  it('is refused to another user by an owner that has no link to the claimant', async () => {
    world.conditions.block('node-1', 'node-2')
    world.conditions.block('node-2', 'node-1')
    await world.clock.advance(30_000)
    assert.equal(await isAccepted('bob'), false)
    assert.ok(brokerOf(world.node('node-2')).coordinator.ownership.handoff.stats.asked > 0)
    assert.deepEqual(world.holdersOf('c'), ['node-1'])
    assert.equal(await isAccepted('ann'), true)
  })

  it('is refused to another user during and after a failover', async () => {
    world.node('node-1').crash('test')
    for (const when of ['during', 'after']) assert.equal(await isAccepted('bob'), false, when)
    assert.equal(await isAccepted('ann'), true)
  })
})

describe("an ownership record's binding", () => {
  const record = {
    node: 'a',
    incarnation: 1,
    epoch: 1,
    tokenRevision: 0,
    nonce: 'n',
    expiry: 1,
    how: 'new',
    sinceMs: 0,
  } as const
  const reread = (value: Uint8Array) =>
    decodeOwnership({ key: '', value, modRevision: 1 } as CoordinationEntry)?.user

  it('shows release 0.7.0 only the plain tag', () => {
    for (const [user, stored] of [
      ['tag', 'tag'],
      ['tag!', 'tag'],
      [RELEASED, undefined],
      [ANY_TOKEN, undefined],
      [PINNED, undefined],
    ]) {
      const value = encodeOwnership({ ...record, user })
      assert.equal((JSON.parse(Buffer.from(value).toString()) as { user?: string }).user, stored)
      assert.equal(reread(value), user)
    }
  })

  it('ignores the tag that release 0.7.0 stores for an anonymous client', () => {
    assert.equal(reread(encodeOwnership({ ...record, user: '47DEQpj8HBQ' })), undefined)
  })
})
