import assert from 'node:assert/strict'
import { limits, NEVER_EXPIRES } from '../../../core/limits.ts'
import type { IngressGap } from '../../../core/ports/storage/watermark-archive.ts'
import type { WorldOptions } from '../../../sim/world/environment.ts'
import { ClusterWorld } from '../../node/support/cluster-world.ts'
import { advanceUntil, brokerOf, resultOf } from '../../regressions/support.ts'

async function roamingDevice(options: Partial<WorldOptions> = {}) {
  const world = await ClusterWorld.start(1, options)
  const device = await world.subscribe('device', 'node-0', 'commands')
  device.disconnect()
  const gapsOn = (nodeId: string): readonly IngressGap[] => {
    const session = brokerOf(world.node(nodeId)).mqtt.sessions.held.get('device') ?? assert.fail()
    return session.history.readWatermarks().gaps?.list() ?? []
  }
  const visit = async (nodeId: string): Promise<readonly IngressGap[]> => {
    device.connect(nodeId)
    await advanceUntil(world, () => device.isConnected && world.holdersOf('device').join() === nodeId)
    device.disconnect()
    await world.clock.advance(100)
    return gapsOn(nodeId)
  }
  return { world, device, visit }
}

/** Moves the device to `node-1`. Its previous owner crashes before the tail has ended. */
async function deviceWithOpenTail(options: Partial<WorldOptions> = {}) {
  const { world, device, visit } = await roamingDevice(options)
  const lost = world.node('node-0')
  const { mqtt } = brokerOf(world.node('node-1'))
  device.connect('node-1')
  while (!device.isConnected) await world.clock.advance(0.2)
  lost.shouldRestart = false
  lost.crash('killed by the test')
  device.disconnect()
  await world.clock.advance(15_000)
  const session = mqtt.sessions.held.get('device') ?? assert.fail()
  assert.equal(session.tails.length, 1)
  return { world, device, visit, session, lost }
}

/** Like `deviceWithOpenTail`, and the previous owner is forgotten. */
async function deviceWithLostTail(options: Partial<WorldOptions> = {}) {
  const scene = await deviceWithOpenTail(options)
  const { knownNodes } = brokerOf(scene.world.node('node-1')).coordinator
  assert.equal(await resultOf(scene.world, knownNodes.retire('node-0')), 'retired')
  return scene
}

describe('A session that roams', () => {
  it('collects no gaps while it has the tail of a lost node', async () => {
    const { world, visit } = await deviceWithLostTail()
    await world.subscribe('backend', 'node-2', 'readings')
    const sensor = await world.connect('sensor', 'node-1')
    for (const nodeId of ['node-2', 'node-1', 'node-2']) {
      sensor.publish('readings', 2)
      await world.clock.advance(100)
      assert.deepEqual(await visit(nodeId), [])
    }
  })

  it('gives up the tail of a lost node after the member horizon', async () => {
    const { world, device, session } = await deviceWithLostTail({ memberHorizonMs: 15_000 })
    ;(await world.connect('sender', 'node-2')).publish('commands', 2)
    await world.clock.advance(45_000)
    assert.deepEqual([session.tails, session.history.isArchived], [[], true])
    device.connect('node-2')
    await world.clock.advance(1000)
    assert.equal(world.receivedBy('device').length, 1)
  })

  it('gives up the tail of a node that has returned with an empty disk, after the member horizon', async () => {
    const { world, device, session, lost } = await deviceWithOpenTail({ memberHorizonMs: 30_000 })
    lost.loseMachine()
    lost.boot()
    await advanceUntil(world, () => lost.isReady)
    ;(await world.connect('sender', 'node-2')).publish('commands', 2)
    await world.clock.advance(15_000)
    assert.equal(session.tails.length, 1, 'the node may still return to its former disk')
    lost.crash('restarted by the test')
    lost.boot()
    await world.clock.advance(25_000)
    assert.deepEqual([session.tails, session.history.isArchived], [[], true])
    device.connect('node-2')
    await world.clock.advance(1000)
    assert.equal(world.receivedBy('device').length, 1)
  })

  it('keeps the tail of a node that has returned with its data in another directory', async () => {
    const { world, device } = await roamingDevice({ memberHorizonMs: 15_000 })
    const [previous, down] = [world.node('node-0'), world.node('node-2')]
    const sender = await world.connect('sender', 'node-2', { expirySeconds: NEVER_EXPIRES })
    previous.shouldRestart = down.shouldRestart = false
    previous.crash('killed by the test')
    sender.publish('commands', 1)
    await advanceUntil(world, () => sender.outstanding === 0)
    down.crash('killed by the test')
    previous.boot()
    await advanceUntil(world, () => previous.isReady)
    device.connect('node-1')
    await advanceUntil(world, () => device.isConnected)
    await world.clock.advance(20_000)

    const data = previous.snapshot()
    previous.loseMachine()
    previous.rollBack(data)
    previous.boot()
    await world.clock.advance(45_000)
    assert.deepEqual(world.receivedBy('device'), [])
    down.boot()
    await world.clock.advance(15_000)
    assert.equal(world.receivedBy('device').length, 1)
  })

  it('receives each message once while a node that is down keeps its tail open for very many messages', async () => {
    const { world, device } = await roamingDevice()
    const down = world.node('node-2')
    down.shouldRestart = false
    down.crash('killed by the test')
    await world.clock.advance(15_000)
    device.connect('node-1')
    const sender = await world.connect('sender', 'node-1')
    await world.clock.advance(5000)
    const arrival = brokerOf(world.node('node-1')).mqtt.sessions.held.get('device')?.arrival ?? assert.fail()
    for (let number = 1; number <= limits.tailIdsMax; number++)
      arrival.isRepeated({ incarnation: 10_000_000, number })
    for (let count = 0; count < 3; count++) sender.publish('commands', 2)
    await world.clock.advance(2000)
    assert.deepEqual(
      [world.receivedBy('device').length, world.holdersOf('device')],
      [3, ['node-0', 'node-1']],
    )
  })

  it('keeps no gaps while no node fails', async () => {
    const { world, visit } = await roamingDevice()
    await world.subscribe('backend', 'node-0', 'readings')
    const sensor = await world.connect('sensor', 'node-1')
    for (let wake = 1; wake <= 6; wake++) {
      sensor.publish('readings', 2)
      await world.clock.advance(100)
      assert.deepEqual(await visit(`node-${wake % 3}`), [])
    }
  })

  it('keeps one gap for an incarnation that has ended, however far each node got with its messages', async () => {
    const { world, visit } = await roamingDevice()
    const incarnation = 10_000_000
    const message = { topic: 'other', payload: Buffer.from('x'), retain: false, publisher: '' }
    for (const [index, node] of world.nodes.entries()) {
      const id = { incarnation, number: 10 * (index + 1) }
      const publication = { ...message, id, qos: 2 as const, properties: undefined, expiresAtMs: undefined }
      brokerOf(node).parts.localRouter.deliverOnce(publication, id, { nodeId: 'origin', incarnation })
    }
    await visit('node-1')
    assert.deepEqual(await visit('node-2'), [{ from: 'node-0', incarnation, above: 10, upTo: 30 }])
  })

  it('receives the retransmission of a message that a crashed node never forwarded, even if its new owner noticed the crash late', async () => {
    const { world, device } = await roamingDevice()
    const [crashing, newOwner] = [world.node('node-1'), world.node('node-2')]
    await world.subscribe('observer', 'node-2', 'commands')
    const publisher = await world.connect('publisher', 'node-1')
    world.conditions.block('node-1', 'node-0')
    publisher.publish('commands', 2)
    await advanceUntil(world, () => world.receivedBy('observer').length === 1)
    device.connect('node-2')
    await world.clock.advance(200)
    newOwner.setWatching(false)
    crashing.crash('killed by the test')
    world.conditions.unblock('node-1', 'node-0')
    await advanceUntil(world, () => world.holdersOf('device').join() === 'node-2')
    assert.deepEqual(world.receivedBy('device'), [])
    newOwner.setWatching(true)
    await advanceUntil(world, () => publisher.outstanding === 0)
    await world.clock.advance(200)
    assert.deepEqual(world.receivedBy('device'), world.receivedBy('observer'))
  })
})
