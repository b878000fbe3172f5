import assert from 'node:assert/strict'
import { STORE } from '../../sim/world/network-conditions.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

describe('A node that stops before it has reclaimed its sessions in a replaced store', () => {
  let world: ClusterWorld

  beforeEach(async () => {
    world = await ClusterWorld.start(2)
    const node = world.node('node-0')
    await world.subscribe('observer', 'node-1', 'w/#')
    const device = await world.connect('device', 'node-0', { willDelaySeconds: 0, expirySeconds: 0 })
    device.disableReconnect()
    world.replaceStore('empty')
    const { epoch } = brokerOf(node).coordinator
    await advanceUntil(world, () => epoch.isSettling(0), 0.1)
    world.conditions.block('node-0', STORE)
    node.shouldRestart = false
    // A drain ends at once if no other member has registered again, so the test omits it.
    void brokerOf(node)
      .stop()
      .then(() => node.crash('graceful shutdown'))
  })

  it('keeps the will of a clean session if the store is slow', async () => {
    await world.clock.advance(500)
    world.conditions.unblock('node-0', STORE)
    await world.clock.advance(40_000)
    assert.equal(world.node('node-0').isRunning, false)
    assert.deepEqual(world.receivedBy('observer'), ['will:device:2'])
  })

  it('stops although the store stays unreachable', async () => {
    await world.clock.advance(20_000)
    assert.equal(world.node('node-0').isRunning, false)
  })
})

describe('A stopping node that resumes while it waits for a publish hook', () => {
  it('does not report nodes that have rejoined as left, or itself as joined', async () => {
    const events: string[] = []
    const world = await ClusterWorld.start(1, {}, prepared => {
      prepared.nodeEvents = {
        record: () => undefined,
        nodeChanged: (event, nodeId) => void events.push(`${event} ${nodeId}`),
      }
    })
    await world.connect('device', 'node-0', { willDelaySeconds: 0, expirySeconds: 0 })
    const broker = brokerOf(world.node('node-0'))
    const { coordinator } = broker
    world.conditions.block('node-1', STORE)
    world.replaceStore('empty')
    await advanceUntil(world, () => !coordinator.mayAcknowledge() && coordinator.members.length === 1, 0.1)
    world.conditions.block('node-0', STORE)
    world.conditions.unblock('node-1', STORE)
    const { promise: willsSettled } = Promise.withResolvers()
    broker.mqtt.ingress.hook = {
      metrics: [],
      matches: () => false,
      call: () => assert.fail(),
      whenWillsSettled: () => willsSettled,
    }
    void broker.stop()
    await world.clock.advance(500)
    assert.ok(events.lastIndexOf('node.joined node-1') > events.indexOf('node.joined node-1'))

    events.length = 0
    world.conditions.unblock('node-0', STORE)
    await advanceUntil(world, () => coordinator.mayAcknowledge())
    assert.deepEqual(events, [])
  })
})
