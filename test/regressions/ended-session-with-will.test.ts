import assert from 'node:assert/strict'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

describe('A session with a stored will that ends while a replaced store awaits a node', () => {
  for (const endedId of ['device', 'other'])
    it(`has its will deleted without letting that node revive an older session (will of ${endedId})`, async () => {
      const world = await ClusterWorld.start(1)
      const keys = coordinationKeys(world.cluster)
      const late = world.node('node-0')
      const old = await world.subscribe('device', 'node-0', 't')
      old.disconnect()
      await world.clock.advance(2000)
      late.shouldRestart = false
      late.crash('killed by the test')
      await world.clock.advance(20_000)
      world.replaceStore('empty')
      await world.clock.advance(20_000)

      for (const clientId of ['device', 'other']) {
        const hasWill = clientId === endedId
        const profile = { cleanStart: true, expirySeconds: 0, ...(hasWill && { willDelaySeconds: 0 }) }
        const client = await world.connect(clientId, 'node-1', profile)
        await advanceUntil(world, () => client.isConnected)
        const { incarnation } = brokerOf(world.node('node-1')).coordinator
        const willKey = keys.will('node-1', incarnation, clientId)
        assert.equal(world.service.state.get(willKey) !== undefined, hasWill)
        client.disconnect()
        await world.clock.advance(1000)
        assert.equal(world.service.state.get(willKey), undefined)
      }

      late.boot()
      await advanceUntil(world, () => late.isReady)
      await world.clock.advance(2000)
      assert.deepEqual(world.holdersOf('device'), [])
      for (const clientId of ['device', 'other'])
        assert.equal(world.service.state.get(keys.session(clientId)), undefined)
    })
})
