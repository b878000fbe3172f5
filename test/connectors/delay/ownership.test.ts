import assert from 'node:assert/strict'
import type { SimNode } from '../../../sim/world/sim-node.ts'
import { kill } from '../../node/support/skewed-cluster.ts'
import { DelayWorld } from './delay-world.ts'

/** A backlog takes a while to migrate over these links. */
const SLOW_LINKS = { baseMs: 20, jitterMs: 0, tailShare: 0, tailMs: 0, bytesPerMs: 2000 }

describe('A delay connector', function () {
  this.timeout(60_000)
  let delay: DelayWorld

  afterEach(() => assert.deepEqual(delay.world.uncaughtErrors, []))

  const events: Record<string, (owner: SimNode) => void> = {
    'is permanently lost': owner => {
      owner.shouldRestart = false
      owner.loseMachine()
    },
    'crashes and restarts': owner => owner.crash('test'),
    drains: owner => owner.drain(),
  }
  for (const [event, cause] of Object.entries(events))
    it(`publishes each message once, and none early, if its owner ${event}`, async () => {
      delay = await DelayWorld.start({}, { replicationFactor: 2 })
      const { owner, others } = delay
      const subscriber = await delay.subscribe(others[0])
      const publisher = await delay.connect(others[1])
      const send = (seconds: number, topic: string) =>
        publisher.publish(
          `$delayed/${seconds}/${topic}`,
          String(delay.world.clock.wallNow() + seconds * 1000),
        )
      send(20, 'last')
      send(2, 'second')
      send(0, 'first')
      await delay.pass(0.5)
      cause(owner)
      await delay.pass(0.1)
      send(18, 'sent-meanwhile')
      await delay.pass(21)
      assert.deepEqual(subscriber.topics, ['first', 'second', 'sent-meanwhile', 'last'])
      const lateness = subscriber.messages.map(({ atMs, payload }) => atMs - Number(String(payload)))
      assert.ok(lateness.every(ms => ms >= 0) && lateness.slice(2).every(ms => ms < 50), lateness.join())
      assert.deepEqual([publisher.codes, delay.status.queue.messages], [[0, 0, 0, 0], 0])
    })

  for (const replicationFactor of [1, 2])
    it(`publishes overdue messages in the order of their due times after a ${replicationFactor === 1 ? 'restart' : 'failover'}, although they are stored in another`, async () => {
      delay = await DelayWorld.start({}, { nodes: replicationFactor, replicationFactor, latency: SLOW_LINKS })
      const { owner } = delay
      const publisher = await delay.connect(owner)
      publisher.publish('$delayed/5/valve', 'closed', { retain: true })
      for (let count = 0; count < 600; count++)
        publisher.publish('$delayed/60/other', 'x'.repeat(2000), { qos: 0 })
      publisher.publish('$delayed/3/valve', 'open', { retain: true })
      await delay.pass(2.5)
      kill(delay.world, owner.nodeId)
      await delay.pass(4)
      if (replicationFactor === 1) owner.boot()
      await delay.pass(10)
      assert.deepEqual(
        [delay.status.queue.done, (await delay.subscribe(delay.owner)).payloads],
        [2, ['closed']],
      )
    })

  it('keeps a due message while its subscriber’s node has no space, and reports the lag', async () => {
    delay = await DelayWorld.start({}, { nodes: 1 })
    const { owner, world } = delay
    const session = { clientId: 's', clean: false, properties: { sessionExpiryInterval: 60 } }
    const offline = await delay.subscribe(owner, 'a', session)
    offline.publish('$delayed/1/a')
    await delay.pass(0.1)
    offline.drop()
    world.capacityOf(owner.nodeId).level = 'low'
    await delay.pass(4)
    assert.ok((delay.status.queue.oldestMs ?? 0) >= 3000 && delay.status.failures > 0)
    world.capacityOf(owner.nodeId).level = 'ample'
    await delay.pass(2)
    assert.deepEqual((await delay.connect(owner, session)).topics, ['a'])
  })

  it('publishes nothing early after it has moved to a node whose clock is an hour ahead', async () => {
    delay = await DelayWorld.start()
    const { owner, world } = delay
    const client = await delay.subscribe(delay.others[0])
    client.publish('$delayed/25/a')
    await delay.pass(0.5)
    kill(world, owner.nodeId)
    world.jumpWallClock(owner.nodeId, 3_600_000)
    owner.boot()
    await delay.pass(24)
    assert.deepEqual([delay.owner, client.topics], [owner, []])
    await delay.pass(2)
    assert.deepEqual(client.topics, ['a'])
  })
})
