import assert from 'node:assert/strict'
import { join } from 'node:path'
import { prepareStop } from '../../cli/prepare-stop.ts'
import { STORE } from '../../sim/world/network-conditions.ts'
import type { BrokerNode } from '../../src/node/broker-node.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from '../regressions/support.ts'

const DRAIN = { ratePerSecond: 100, isForced: false }

function stopGracefully(
  broker: BrokerNode,
  sessions: Parameters<typeof prepareStop>[1] = { onStop: 'drain' },
): Promise<boolean> {
  const never = new Promise<never>(() => undefined)
  return prepareStop(
    {
      nodeId: 'node-0',
      stopped: never,
      readiness: () => broker.readiness(),
      clusterStatus: () => broker.clusterStatus(),
      drain: ({ timeoutMs, isRemoval = false } = {}) =>
        broker.control.drainWithin({ ...DRAIN, awaitsPayloads: isRemoval }, timeoutMs),
      drainStatus: () => broker.control.drainStatus(),
      prepareRestart: () => broker.prepareRestart(DRAIN),
    },
    sessions,
    { fault: undefined, isGraceful: true, forced: never },
  )
}

describe('The first worker of a stopping node', () => {
  it('drains although another worker has begun to drain before it', async () => {
    const world = await ClusterWorld.start(1, { nodes: 2, workers: 2 })
    const [first, second] = world.workersOf('node-0').map(({ broker }) => broker)
    assert.ok(first && second)
    ;(await world.connect('device', 'node-0')).disableReconnect()
    second.control.drain(DRAIN)
    await world.clock.advance(200)
    assert.equal(first.readiness().find(({ name }) => name === 'workers')?.ok, false)

    const preparing = stopGracefully(first)
    await world.clock.advance(5000)
    assert.equal(first.control.drainStatus().sessionsMoved, 1)
    assert.equal(await preparing, true)
  })
})

describe('A stopping node that is isolated from etcd', () => {
  it('hands over its sessions', async () => {
    const world = await ClusterWorld.start(1)
    const node = world.node('node-0')
    ;(await world.connect('device', 'node-0')).disableReconnect()
    world.conditions.block('node-0', STORE)
    await advanceUntil(world, () => !node.isReady, 250)
    const preparing = stopGracefully(brokerOf(node))
    await world.clock.advance(5000)
    assert.equal(brokerOf(node).control.drainStatus().sessionsMoved, 1)
    assert.equal(await preparing, true)
  })
})

describe('A stopping node with onStop: keep and sessions.restartMarker', () => {
  const PRESENT = { onStop: 'keep', restartMarker: import.meta.filename } as const
  const MISSING = { onStop: 'keep', restartMarker: join(import.meta.dirname, 'no-such-file') } as const

  for (const [title, sessions, moved] of [
    ['keeps its offline session if the file exists', PRESENT, 0],
    ['hands over its offline session if the file is missing', MISSING, 1],
    ['also does so with drainTimeoutMs: 0', { ...MISSING, drainTimeoutMs: 0 }, 1],
  ] as const)
    it(title, async () => {
      const world = await ClusterWorld.start(2)
      const broker = brokerOf(world.node('node-0'))
      ;(await world.subscribe('device', 'node-0', 'commands')).disconnect()
      await world.clock.advance(200)
      const preparing = stopGracefully(broker, sessions)
      await world.clock.advance(5000)
      assert.equal(broker.control.drainStatus().sessionsMoved, moved)
      assert.equal(await preparing, moved > 0)
    })

  it('does not leave for good while it has the replica of a node that is down', async () => {
    const world = await ClusterWorld.start(2)
    const owner = world.node('node-1')
    const host = brokerOf(world.node(brokerOf(owner).replica!.at!))
    ;(await world.subscribe('device', 'node-1', 'commands')).disconnect()
    owner.shouldRestart = false
    owner.restart('keep')
    await advanceUntil(world, () => !owner.isRunning, 250)
    const preparing = stopGracefully(host, MISSING)
    await world.clock.advance(8000)
    owner.boot()
    await world.clock.advance(15_000)
    assert.equal(await preparing, true)
  })
})
