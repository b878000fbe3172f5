import assert from 'node:assert/strict'
import { limits } from '../../../core/limits.ts'
import { ClusterWorld } from '../../node/support/cluster-world.ts'
import {
  ACCEPT_TIMEOUT_MS,
  MigrationCluster,
  textsOf,
  type MigrationNode,
} from '../../support/migration-cluster.ts'
import type { MemoryClient } from '../support/memory-stream.ts'

describe('A migrated session with an older message on the way to its previous owner', function () {
  this.timeout(30_000)
  let cluster: MigrationCluster
  let previous: MigrationNode
  let owner: MigrationNode
  let sender: MigrationNode
  let client: MemoryClient

  const outcome = (): unknown => [textsOf(client), owner.broker.stats.tailsLate]

  beforeEach(async () => {
    cluster = new MigrationCluster()
    const nodes = await cluster.start(['previous', 'owner', 'sender'], { queueMessagesMax: 20 })
    ;[previous, owner, sender] = nodes as [MigrationNode, MigrationNode, MigrationNode]
    const first = previous.dial('x')
    await cluster.advance(20)
    first.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 't', qos: 1 }] })
    await cluster.advance(100)
    sender.gate.hold('previous')
    sender.publish('t', 'older')
    client = cluster.acknowledging(owner.dial('x'))
    await cluster.advance(200)
    sender.publish('t', 'newer')
  })

  it('waits while the previous owner is a member', async () => {
    await cluster.advance(25_000)
    sender.gate.release('previous')
    await cluster.advance(1000)
    assert.deepEqual(outcome(), [['older', 'newer'], 0])
  })

  it('keeps the order of a publisher whose pending forwards reach the tail before older messages', async () => {
    const packet = { cmd: 'publish', topic: 't', qos: 1, dup: false, retain: false } as const
    const before = sender.dial('p')
    await cluster.advance(200)
    before.send({ ...packet, messageId: 1, payload: 'p-1' })
    await cluster.advance(ACCEPT_TIMEOUT_MS + 500)
    const after = owner.dial('p')
    await cluster.advance(500)
    after.send({ ...packet, messageId: 2, payload: 'p-2' })
    await cluster.advance(1000)
    sender.gate.release('previous')
    await cluster.advance(2000)
    const texts = textsOf(client).filter(text => text.startsWith('p-'))
    assert.deepEqual([texts, owner.broker.stats.tailsLate], [['p-1', 'p-2'], 0])
  })

  it('stops waiting at the limit, and still receives the older message', async () => {
    await cluster.advance(limits.tailWaitMs - 1000)
    assert.deepEqual(outcome(), [[], 0])
    await cluster.advance(1000)
    assert.deepEqual(outcome(), [['newer'], 1])
    sender.gate.release('previous')
    await cluster.advance(1000)
    assert.deepEqual(outcome(), [['newer', 'older'], 1])
  })

  for (const role of ['previous owner', 'sender']) {
    it(`stops waiting five seconds after the ${role} has left the cluster`, async () => {
      await cluster.advance(10_000)
      await cluster.kill(role === 'sender' ? sender : previous)
      await cluster.advance(3000)
      assert.deepEqual(outcome(), [[], 0])
      await cluster.advance(3000)
      assert.deepEqual(outcome(), [['newer'], 1])
    })
  }

  it('keeps waiting while the previous owner restarts', async () => {
    await cluster.kill(previous)
    await cluster.advance(3000)
    await cluster.restart(previous)
    await cluster.advance(10_000)
    sender.gate.release('previous')
    await cluster.advance(2000)
    assert.deepEqual(outcome(), [['older', 'newer'], 0])
  })

  it('stops waiting before the held messages overflow its queue', async () => {
    const texts = Array.from({ length: 50 }, (_, index) => `${index}`)
    for (const text of texts) {
      sender.publish('t', text)
      await cluster.advance(400)
    }
    assert.deepEqual(outcome(), [['newer', ...texts], 1])
  })
})

describe('A session that migrates while only its previous owner takes a sender for offline', function () {
  this.timeout(30_000)

  it('keeps the order of a publisher that moves from the sender with pending forwards', async () => {
    const cluster = new MigrationCluster()
    const nodes = await cluster.start(['previous', 'owner', 'sender'])
    const [previous, owner, sender] = nodes as [MigrationNode, MigrationNode, MigrationNode]
    const packet = { cmd: 'publish', topic: 't', qos: 1, dup: false, retain: false } as const
    const first = previous.dial('x')
    const before = sender.dial('p')
    await cluster.advance(200)
    first.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 't', qos: 1 }] })
    await cluster.advance(100)
    cluster.setLink(previous, sender, false)
    previous.forwarder.setMembers(cluster.members().filter(({ nodeId }) => nodeId === 'owner'))
    before.send({ ...packet, messageId: 1, payload: 'older' })
    await cluster.advance(ACCEPT_TIMEOUT_MS + 500)
    const client = cluster.acknowledging(owner.dial('x'))
    await cluster.advance(500)

    const { departures } = previous.broker.sessions
    const tail = departures.tail.bind(departures)
    departures.tail = () => ({ messages: [], hasMore: true, isHeld: true })
    const after = owner.dial('p')
    await cluster.advance(200)
    after.send({ ...packet, messageId: 2, payload: 'newer' })
    await cluster.advance(200)
    departures.tail = tail
    cluster.setLink(previous, sender, true)
    await cluster.advance(3000)
    assert.deepEqual([textsOf(client), owner.broker.stats.tailsLate], [['older', 'newer'], 0])
  })
})

describe('A session that migrates from a promoted replica', function () {
  this.timeout(60_000)

  it('receives its messages in order although the replica sends its tail eight seconds late', async () => {
    const world = await ClusterWorld.start(2)
    const subscriber = await world.subscribe('sub', 'node-1', 't')
    subscriber.disableReconnect()
    const publisher = await world.connect('pub', 'node-0')
    let isBusy = true
    const { onPromoted } = world
    world.onPromoted = broker => {
      onPromoted(broker)
      const { departures } = broker.mqtt.sessions
      const tail = departures.tail.bind(departures)
      departures.tail = (...page) => (isBusy ? { messages: [], hasMore: true, isHeld: true } : tail(...page))
    }
    world.node('node-1').shouldRestart = false
    world.node('node-1').loseMachine()
    // The backlog exceeds a snapshot, so that its end travels in the tail.
    const flow = world.clock.repeat(5, () => void publisher.publish('t', 1))
    while (world.holdersOf('sub').length === 0) await world.clock.advance(100)
    await world.connect('sub', world.holdersOf('sub')[0]!)
    flow.cancel()
    await world.clock.advance(8000)
    isBusy = false
    await world.clock.advance(3000)
    const sent = world.history.publishes.map(({ sequence }) => `pub-${sequence}`)
    assert.deepEqual([...new Set(world.receivedBy('sub'))], sent)
  })
})

describe('A session whose new owner crashed before announcing its routes', function () {
  this.timeout(60_000)

  it('receives its messages in order if it migrates again before the restarted owner is linked with the publisher’s node', async () => {
    const world = await ClusterWorld.start(1)
    const { clock, conditions } = world
    const crashed = world.node('node-1')
    const publisher = await world.connect('pub', 'node-2')
    const first = await world.subscribe('sub', 'node-0', 't')
    first.disableReconnect()
    const { faultRates } = world.gossip
    world.gossip.faultRates = { ...faultRates, lost: 1 }
    const second = world.client('sub', 'node-1')
    second.connect()
    second.disableReconnect()
    while (!world.holdersOf('sub').includes('node-1')) await clock.advance(1)
    crashed.shouldRestart = false
    crashed.crash('killed')
    world.gossip.faultRates = faultRates
    // node-2 sees the incarnation leave, so it keeps that incarnation's routes until it is linked with the next.
    await clock.advance(15_000)

    const previous = world.node('node-0').broker!
    conditions.block('node-1', 'node-2')
    crashed.boot()
    while (crashed.broker === undefined || !previous.interest.isKnownTo('node-1')) await clock.advance(10)
    const flow = clock.repeat(20, () => void publisher.publish('t', 1))
    await world.connect('sub', 'node-0')
    // The delay keeps the tail open after the link is up, so that later messages take both paths.
    conditions.slow('node-1', 'node-2', 100)
    conditions.unblock('node-1', 'node-2')
    await clock.advance(3000)
    flow.cancel()
    await clock.advance(3000)
    const sent = world.history.publishes.map(({ sequence }) => `pub-${sequence}`)
    assert.deepEqual(world.receivedBy('sub'), sent)
  })
})
