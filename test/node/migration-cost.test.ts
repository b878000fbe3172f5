import assert from 'node:assert/strict'
import { ClusterWorld } from './support/cluster-world.ts'

describe('The migration of an empty session', () => {
  for (const replicationFactor of [1, 2])
    for (const count of [1, 100])
      it(`takes six session frames (${count} at once, replication factor ${replicationFactor})`, async () => {
        const world = await ClusterWorld.start(replicationFactor, { isDetailed: true })
        const clientIds = Array.from({ length: count }, (_, index) => `device-${index}`)
        const clients = clientIds.map(clientId => world.client(clientId, 'node-0'))
        for (const client of clients) {
          client.connect()
          client.subscribe({ filter: `commands/${client.profile.clientId}`, qos: 1, barrier: 'all' })
        }
        await world.clock.advance(1000)
        for (const client of clients) client.disconnect()
        await world.clock.advance(1000)

        let frames = 0
        world.trace.detail = (_node, event) => {
          if (/^→ \S+ session /.test(event)) frames++
        }
        for (const clientId of clientIds) world.client(clientId, 'node-1').connect()
        await world.clock.advance(5000)
        assert.deepEqual(
          new Set(clientIds.flatMap(clientId => world.holdersOf(clientId))),
          new Set(['node-1']),
        )
        assert.equal(frames, 6 * count)
      })
})
