import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { DirectoryCache } from '../../coordination/directory/directory-cache.ts'
import { PASSWORD_HASH } from '../../sim/world/sim-users.ts'
import { DirectoryStamps } from '../../src/auth/directory/directory-stamps.ts'
import { LISTED } from '../../src/auth/directory/listed-user.ts'
import { DirectoryTenants } from '../../src/auth/tenants/directory-tenants.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'

describe('identity stamps', function () {
  this.timeout(60_000)
  afterEach(() => mock.restoreAll())

  function stampsAt(sequence: number, record: object | undefined, id = 'first'): DirectoryStamps {
    const cache = new DirectoryCache()
    const head = { id, sequence, nonce: 'n', parent: '', changes: [] }
    cache.replace(head, new Map(record && [['users/ann', JSON.stringify(record)]]))
    return new DirectoryStamps(cache, new DirectoryTenants(cache, false))
  }

  it('count a user as deleted only on the evidence of a current cache of the same directory', () => {
    const ann = { clientId: 'c', username: 'ann' }
    const stamp = stampsAt(5, { createdAtMs: 100 }).update(ann, LISTED)
    for (const [situation, stamps, expected] of [
      ['deleted', stampsAt(6, undefined), 'deleted'],
      ['created again by a slower clock', stampsAt(7, { createdAtMs: 50 }), 'deleted'],
      ['updated through release 0.3.0', stampsAt(6, {}), 'current'],
      ['not yet known here', stampsAt(4, undefined), 'current'],
      ['still the predecessor here', stampsAt(3, { createdAtMs: 50 }), 'other'],
      ['imported into a new directory', stampsAt(9, { createdAtMs: 200 }, 'second'), 'current'],
    ] as const)
      assert.equal(stamps.standingOf({ ...ann, stamp }), expected, situation)
  })

  for (const isStamped of [true, false])
    it(`keep a session ${isStamped ? 'with a stamp' : 'of release 0.3.0'} from the next user in a failover`, async () => {
      const world = await ClusterWorld.start(2, { users: { acls: [] } })
      const record = { passwordHash: PASSWORD_HASH, superuser: true }
      const write = async (name: string, exists: boolean): Promise<void> => {
        const { records } = world.node('node-0').broker!.features.directory!
        const written = records.write(() => [{ kind: 'users', name, record: exists ? record : undefined }])
        await Promise.all([written, world.clock.advance(100)])
      }
      const names = ['reused', 'kept']
      for (const name of names) await write(name, true)
      if (!isStamped) mock.method(DirectoryStamps.prototype, 'update', () => undefined)
      for (const username of names)
        (await world.subscribe(username, 'node-2', 't', { username })).disconnect()
      const publisher = await world.connect('publisher', 'node-0')
      publisher.publish('t', 1)
      await world.clock.advance(2000)
      world.node('node-2').loseMachine()
      mock.restoreAll()
      await write('reused', false)
      for (const name of names) await write(name, true)
      await world.clock.advance(20_000)
      assert.deepEqual(world.holdersOf('reused'), [])
      for (const username of names) await world.connect(username, 'node-0', { username })
      await world.clock.advance(1000)
      assert.deepEqual(
        names.map(name => world.receivedBy(name).length),
        [0, 1],
      )
    })
})
