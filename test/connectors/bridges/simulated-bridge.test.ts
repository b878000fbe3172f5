import assert from 'node:assert/strict'
import { encodeUserProperty } from '../../../src/mqtt/wire/properties.ts'
import { assertDeliveredInOrder, Regions, type Client, type Region } from '../../mqtt/bridges/regions.ts'

const BOTH = [{ filter: 'fleet/#', direction: 'both' }]
const PERSISTENT = { clientId: 'kept', sessionExpirySeconds: 3600 }

describe('a bridge in a simulated cluster', () => {
  let regions: Regions
  let plant: Region
  let cloud: Region

  async function start(options: object, nodes = 1, replicationFactor = 1): Promise<void> {
    regions = new Regions()
    plant = await regions.add('plant', nodes, replicationFactor)
    cloud = await regions.add('cloud')
    await plant.apply({ name: 'up', type: 'mqtt', urls: cloud.urls, topics: BOTH, ...options })
    await regions.until(() => plant.statuses[0]?.state === 'connected')
  }

  it('has one connection per cluster, and echoes nothing in either direction', async () => {
    await start({}, 3)
    assert.equal(cloud.brokers[0]?.mqtt.sessions.connectionCount, 1)
    const [here, there] = [await plant.client('fleet/#', plant.roles.other), await cloud.client('fleet/#')]
    here.publish('fleet/up', 1)
    await regions.pass(1)
    there.publish('fleet/down', 2)
    await regions.pass(2)
    assert.deepEqual(here.received, ['fleet/up=1', 'fleet/down=2'])
    assert.deepEqual(there.received, here.received)
  })

  it('does not loop when both brokers have an outbound bridge to each other', async () => {
    await start({ topics: [{ filter: 'fleet/#' }] })
    await cloud.apply({ name: 'down', type: 'mqtt', urls: plant.urls, topics: [{ filter: 'fleet/#' }] })
    const [here, there] = [await plant.client('fleet/#'), await cloud.client('fleet/#')]
    here.publish('fleet/a', 1)
    await regions.pass(3)
    assert.deepEqual([here.received, there.received], [['fleet/a=1'], ['fleet/a=1']])
  })

  it('gets its own message back exactly once over MQTT 3.1.1, which lacks No Local', async () => {
    await start({ protocolVersion: '3.1.1' })
    const [here, there] = [await plant.client('fleet/#'), await cloud.client('fleet/#')]
    here.publish('fleet/a', 1)
    await regions.pass(3)
    assert.deepEqual([here.received, there.received], [['fleet/a=1', 'fleet/a=1'], ['fleet/a=1']])
  })

  it('exports a reply that carries the properties of an imported request', async () => {
    await start({})
    const [responder, requester] = [await plant.client('fleet/request'), await cloud.client('fleet/reply')]
    requester.publish('fleet/request', 'ping', { properties: encodeUserProperty('trace', '7') })
    await regions.until(() => responder.messages.length > 0)
    responder.publish('fleet/reply', 'pong', { properties: responder.messages[0]?.properties })
    await regions.until(() => requester.messages.length > 0)
  })

  for (const delayMs of [0, 0.05, 0.5])
    it(`loses no inbound message when its node crashes ${delayMs} ms after reading it`, async () => {
      await start({})
      ;(await plant.client('fleet/#', undefined, PERSISTENT)).mqtt.close()
      const { owner } = plant.roles
      regions.onRead = chunk => {
        if (!Buffer.from(chunk).includes('fleet/a')) return
        regions.onRead = () => undefined
        regions.clock.schedule(delayMs, () => owner.crash('test'))
      }
      ;(await cloud.client()).publish('fleet/a', 1)
      await regions.until(() => !owner.isRunning)
      await regions.until(() => owner.isReady)
      const subscriber = await plant.client(undefined, undefined, PERSISTENT)
      await regions.until(() => subscriber.received.includes('fleet/a=1'))
    })

  it('drops and counts an inbound message whose topic is invalid locally, and imports the next', async () => {
    await start({ topics: [{ filter: 'fleet/#', direction: 'in', localPrefix: 'a/b/' }] })
    const [here, there] = [await plant.client('#'), await cloud.client()]
    there.publish(`fleet${'/x'.repeat(127)}`, 'too many levels with the prefix')
    there.publish('fleet/ok', 1)
    await regions.pass(2)
    assert.deepEqual(here.received, ['a/b/fleet/ok=1'])
    const { failures, imported, importsDropped } = plant.statuses[0] ?? {}
    assert.deepEqual({ failures, imported, importsDropped }, { failures: 0, imported: 1, importsDropped: 1 })
  })

  it('reconnects after a half-open connection, and resends in order', async () => {
    await start({ timeoutMs: 2000 })
    const [here, there] = [await plant.client(), await cloud.client('fleet/#')]
    const heal = regions.partition(plant, cloud)
    for (let i = 0; i < 5; i++) here.publish('fleet/a', i)
    await regions.until(() => plant.statuses[0]?.state === 'failing', 4)
    assert.equal(plant.statuses[0]?.queue.messages, 5)
    heal()
    await regions.until(() => plant.statuses[0]?.queue.messages === 0)
    await regions.pass(1)
    assertDeliveredInOrder(here.acknowledged, there.received)
  })

  it('retries a message that makes the remote broker disconnect, and gives it up only after another message succeeds', async () => {
    await start({ protocolVersion: '3.1.1', topics: [{ filter: 'fleet/#', remotePrefix: 'a/b/' }] })
    const [here, there] = [await plant.client(), await cloud.client('#')]
    here.publish(`fleet${'/x'.repeat(127)}`, 'too many levels with the prefix')
    await regions.pass(30)
    assert.equal(plant.statuses[0]?.queue.messages, 1)
    here.publish('fleet/ok', 1)
    await regions.until(() => plant.statuses[0]?.queue.messages === 0)
    assert.deepEqual(there.received, ['a/b/fleet/ok=1'])
  })

  it('rejects the messages of a topic that the remote broker denies, without reconnecting or delaying others', async () => {
    await start({ topics: [{ filter: 'denied', remotePrefix: '$SYS/' }, ...BOTH] })
    const [here, there] = [await plant.client(), await cloud.client('fleet/#')]
    for (let i = 0; i < 20; i++) {
      here.publish('denied', i, { retain: true })
      here.publish('fleet/a', i)
      await regions.pass(0.2)
      assert.equal(there.messages.length, i + 1)
    }
    await regions.until(() => plant.statuses[0]?.queue.refused === 20)
    assert.equal(regions.traffic.split('grapevine-plant-up').length - 1, 1, 'number of CONNECT packets')
  })

  for (const [filter, how] of [
    ['$queue/unknown', 'with 0x'],
    ['$share/without-filter', 'by closing the connection'],
  ])
    it(`keeps its other topics, and reports the fault, if a subscription is refused ${how}`, async () => {
      await start({ topics: [{ filter, direction: 'in' }, ...BOTH] })
      await regions.pass(60) // until the retries have backed off
      const [here, there] = [await plant.client('fleet/down'), await cloud.client('fleet/up')]
      here.publish('fleet/up', 1)
      there.publish('fleet/down', 2)
      await regions.pass(1)
      assert.deepEqual([here.received, there.received], [['fleet/down=2'], ['fleet/up=1']])
      const { failures, lastError } = plant.statuses[0] ?? {}
      assert.ok(lastError?.text.includes(`refused the subscription to ${filter} ${how}`), lastError?.text)
      await regions.pass(31)
      assert.equal(plant.statuses[0]?.failures, failures)
    })

  it('paces a backlog with publishesPerSecond', async () => {
    await start({ publishesPerSecond: 50 })
    const [here, there] = [await plant.client(), await cloud.client('fleet/#')]
    for (let i = 0; i < 200; i++) here.publish('fleet/a', i)
    await regions.pass(2)
    assert.ok(there.messages.length <= 110, `${there.messages.length} messages in two seconds`)
    await regions.until(() => there.messages.length === 200, 5)
  })

  describe('whose backlog floods a slow subscriber', () => {
    const BACKLOG = 400
    let sent: string[]
    let slow: Client
    let fast: Client
    const backlog = (): number => plant.statuses[0]?.queue.messages ?? assert.fail('no node runs the bridge')
    const dropped = (): number => cloud.brokers[0]?.mqtt.stats.droppedQueueFull ?? assert.fail('no node runs')

    beforeEach(async () => {
      await start({ inflightMax: 16 })
      ;[slow, fast] = [await cloud.client('fleet/#'), await cloud.client('fleet/#')]
      // The simulator's own queue limit is too high to reach. All client sessions of a broker share these options.
      const [connection] = cloud.brokers[0]?.mqtt.sessions.connections ?? []
      Object.assign(connection?.services.options ?? assert.fail('no client'), { queueMessagesMax: 100 })
      slow.mqtt.setPaused(true)
      const publisher = await plant.client()
      const heal = regions.partition(plant, cloud)
      for (let i = 0; i < BACKLOG; i++) publisher.publish('fleet/a', i)
      await regions.until(() => publisher.acknowledged.length === BACKLOG)
      sent = publisher.acknowledged
      heal()
      await regions.until(() => cloud.brokers[0]?.mqtt.slow.heldTotal !== 0)
    })

    it('is paused by backpressure, and loses nothing if the subscriber resumes within ten seconds', async () => {
      await regions.pass(9)
      assert.ok(backlog() > BACKLOG / 2, `${backlog()} messages are left`)
      slow.mqtt.setPaused(false)
      await regions.until(() => backlog() === 0, 5)
      await regions.pass(1)
      assert.deepEqual([slow.received, fast.received, dropped()], [sent, sent, 0])
    })

    it('resumes on the same connection after ten seconds, and only that subscriber loses messages', async () => {
      await regions.pass(1)
      const held = backlog()
      await regions.pass(8.8)
      assert.deepEqual([backlog(), dropped()], [held, 0])
      await regions.pass(0.5)
      assert.ok(backlog() < held, 'the bridge is still paused')
      await regions.until(() => backlog() === 0, 5)
      slow.mqtt.setPaused(false)
      await regions.pass(1)
      assert.notEqual(dropped(), 0)
      assert.deepEqual(slow.received, sent.slice(0, BACKLOG - dropped()))
      assert.deepEqual([fast.received, plant.statuses[0]?.failures], [sent, 0])
    })
  })

  it('keeps sending while inbound messages wait for a node that is paused', async () => {
    await start({}, 2)
    const { owner, other } = plant.roles
    const [local, remote] = [await plant.client('fleet/down', other), await cloud.client('fleet/up')]
    const publisher = await plant.client(undefined, owner)
    other.stop()
    for (let i = 0; i < 100; i++) remote.publish('fleet/down', i)
    for (let i = 0; i < 1100; i++) publisher.publish('fleet/up', i)
    // The outbound messages exceed the in-flight window, so PUBACKs must be read while the inbound ones wait.
    await regions.pass(0.8)
    assert.equal(plant.statuses[0]?.queue.messages, 0)
    other.continue(false)
    await regions.until(() => local.messages.length === 100 && remote.messages.length === 1100)
  })

  it('exports existing retained messages when it connects, and again on resync', async () => {
    await start({ topics: [{ filter: 'other' }] })
    ;(await plant.client()).publish('fleet/a', 1, { retain: true })
    await plant.apply({ name: 'up', type: 'mqtt', urls: cloud.urls, topics: BOTH })
    await regions.pass(3)
    assert.deepEqual(cloud.retained(), [['fleet/a=1']])
    await plant.apply({ name: 'up', type: 'mqtt', urls: cloud.urls, topics: [{ filter: 'fleet/#' }] })
    await regions.pass(3)
    ;(await cloud.client()).publish('fleet/a', '', { retain: true })
    await regions.pass(1)
    assert.deepEqual(cloud.retained(), [[]])
    assert.equal(plant.brokers[0]?.features.connectors.resync('up'), 1)
    await regions.pass(2)
    assert.deepEqual(cloud.retained(), [['fleet/a=1']])
  })
})
