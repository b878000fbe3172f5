import assert from 'node:assert/strict'
import { type DirectoryEdit, editDirectory } from '../../sim/world/directory-admin.ts'
import { PASSWORD_HASH } from '../../sim/world/sim-users.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { defaults } from '../sim/support/queue-stage.ts'
import { resultOf } from './support.ts'

describe('Access control', () => {
  let world: ClusterWorld

  const edit = (change: DirectoryEdit) => resultOf(world, editDirectory(world.node('node-0'), change))

  /** Creates or replaces a user that may use only `topic`. */
  function allow(username: string, topic: string): Promise<unknown> {
    const acl = [{ permission: 'allow', action: 'all', topic }] as const
    return edit(({ users }) => users.put(username, { passwordHash: PASSWORD_HASH, acl }, {}))
  }

  beforeEach(async () => {
    world = await ClusterWorld.start(1, {
      nodes: 1,
      users: { acls: [] },
      queues: [{ ...defaults, name: 'jobs' }],
    })
  })

  it('discards an offline client’s delayed will when its topic is revoked, even if the right is granted again', async () => {
    await world.subscribe('observer', 'node-0', 'w/#')
    for (const username of ['kept', 'revoked']) {
      await allow(username, 'w/#')
      const client = await world.connect(username, 'node-0', { username, willDelaySeconds: 5 })
      client.dropConnection(false)
    }
    await world.clock.advance(100)
    await allow('revoked', 'other')
    await allow('revoked', 'w/#')
    await world.clock.advance(6000)
    assert.deepEqual(
      world.history.deliveries.map(({ topic }) => topic),
      ['w/kept'],
    )
  })

  it('refuses a subscription to a queue that the user may not read', async () => {
    await allow('worker', '$queue/jobs')
    await allow('stranger', 'other')
    const worker = await world.subscribe('worker', 'node-0', '$queue/jobs', { username: 'worker' })
    const stranger = await world.subscribe('stranger', 'node-0', '$queue/jobs', { username: 'stranger' })
    assert.deepEqual([worker.isSubscribed, stranger.isConnected, stranger.isSubscribed], [true, true, false])
  })
})
