import assert from 'node:assert/strict'
import { prepareStop } from '../../cli/prepare-stop.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'

const DRAIN = { ratePerSecond: 100, isForced: false }

describe('The first worker of a stopping node', () => {
  it('drains although another worker has begun to drain before it', async () => {
    const world = await ClusterWorld.start(1, { nodes: 2, workers: 2 })
    const [first, second] = world.workersOf('node-0').map(({ broker }) => broker)
    assert.ok(first && second)
    ;(await world.connect('device', 'node-0')).disableReconnect()
    second.control.drain(DRAIN)
    await world.clock.advance(200)
    assert.equal(first.readiness().find(({ name }) => name === 'workers')?.ok, false)

    const never = new Promise<never>(() => undefined)
    const preparing = prepareStop(
      {
        nodeId: 'node-0',
        stopped: never,
        readiness: () => first.readiness(),
        clusterStatus: () => first.clusterStatus(),
        drain: () => first.control.drainWithin(DRAIN, undefined),
        drainStatus: () => first.control.drainStatus(),
        prepareRestart: () => first.prepareRestart(DRAIN),
      },
      { onStop: 'drain' },
      { fault: undefined, isGraceful: true, forced: never },
    )
    await world.clock.advance(5000)
    assert.equal(first.control.drainStatus().sessionsMoved, 1)
    assert.equal(await preparing, true)
  })
})
