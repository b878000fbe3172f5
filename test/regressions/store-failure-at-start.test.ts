import assert from 'node:assert/strict'
import { pause } from '../../core/backoff.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil } from './support.ts'

describe('A node whose store fails at the end of its start', () => {
  it('stops, so that its supervisor can restart it', async () => {
    const world = await ClusterWorld.start(1, { nodes: 1 })
    const node = world.node('node-0')
    let failure: string | undefined
    world.onProcess = broker => {
      const start = broker.start.bind(broker)
      broker.onFailed(({ message }) => (failure = message))
      // A real node writes some files between the start of its broker and its subscription to failures.
      broker.start = async addresses => {
        await start(addresses)
        node.disk.isFull = true
        while (failure === undefined) await pause(world.clock, 100)
      }
    }
    node.crash('killed by the test')
    await advanceUntil(world, () => failure !== undefined)

    node.shouldRestart = false
    await world.clock.advance(5000)
    assert.equal(node.isRunning, false)
  })
})
