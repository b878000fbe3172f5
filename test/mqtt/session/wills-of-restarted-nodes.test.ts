import assert from 'node:assert/strict'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { MemoryStore } from '../../../src/storage/memory-store.ts'
import { MigrationCluster, type MigrationNode } from '../../support/migration-cluster.ts'
import type { MemoryClient } from '../support/memory-stream.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

const DELAY_MS = 5000

const will = {
  topic: 'will/x',
  payload: Buffer.from('gone'),
  qos: 1 as const,
  retain: false,
  properties: { willDelayInterval: DELAY_MS / 1000 },
}

describe('The delayed will of a client that disconnected before its node crashed', () => {
  let cluster: MigrationCluster
  let a: MigrationNode
  let b: MigrationNode
  let watcher: MemoryClient

  beforeEach(async () => {
    cluster = new MigrationCluster()
    const [first, second, third] = await cluster.start(['a', 'b', 'c'])
    assert.ok(first !== undefined && second !== undefined && third !== undefined)
    a = first
    b = second
    watcher = cluster.acknowledging(third.dial('watcher'))
    await cluster.advance(20)
    watcher.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'will/#', qos: 1 }] })
    await cluster.advance(100)
    const client = a.dial('x', { will })
    await cluster.advance(50)
    client.vanish()
    await cluster.advance(100)
  })

  const fired = (): number => watcher.of('publish').length

  it('is published once by the restarted node when the will delay ends', async () => {
    await cluster.kill(a)
    await cluster.advance(1000)
    a = await cluster.restart(a)
    await cluster.advance(DELAY_MS - 1500)
    assert.equal(fired(), 0)
    await cluster.advance(500)
    assert.equal(fired(), 1)
    await cluster.kill(a)
    await cluster.restart(a)
    await cluster.advance(2 * DELAY_MS)
    assert.equal(fired(), 1)
  })

  it('is published right after the restart if it is overdue', async () => {
    const neighbour = a.dial('neighbour')
    await cluster.advance(20)
    neighbour.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'will/#', qos: 1 }] })
    await cluster.advance(20)
    await cluster.kill(a)
    await cluster.advance(2 * DELAY_MS)
    a = await cluster.restart(a)
    const again = a.dial('neighbour')
    await cluster.advance(100)
    assert.equal(again.of('publish').length, 1)
  })

  it('is not published if the client returns in time', async () => {
    await cluster.kill(a)
    a = await cluster.restart(a)
    const again = a.dial('x')
    await cluster.advance(2 * DELAY_MS)
    assert.equal(again.of('connack')[0]?.sessionPresent, true)
    assert.equal(fired(), 0)
  })

  it('is not published by the old owner after the session migrated with its client', async () => {
    const there = b.dial('x')
    while (there.of('connack').length === 0) await cluster.advance(1)
    assert.equal(there.of('connack')[0]?.sessionPresent, true)
    assert.notEqual(a.broker.sessions.sessions.get('x')?.departure, undefined)
    await cluster.kill(a)
    await cluster.advance(2 * DELAY_MS)
    await cluster.restart(a)
    await cluster.advance(2 * DELAY_MS)
    assert.equal(fired(), 0)
  })

  it('is published by a node that keeps the session after an interrupted migration', async () => {
    const there = b.dial('x')
    while (a.broker.sessions.sessions.get('x')?.departure === undefined) await cluster.advance(1)
    await cluster.advance(2) // until the old owner has stored that the session is migrating
    await cluster.kill(b)
    await cluster.kill(a)
    a = await cluster.restart(a)
    assert.deepEqual(there.of('connack'), [])
    await cluster.advance(60_000)
    assert.equal(a.broker.sessions.sessions.get('x')?.departure, undefined)
    assert.equal(fired(), 1)
  })

  it('is published even if the session expired before the node started serving', async () => {
    const clock = new VirtualClock()
    const store = new MemoryStore({ clock })
    const before = new MqttHarness({}, store)
    const settle = async (): Promise<void> => {
      for (let i = 0; i < 3; i++) {
        await before.settle()
        await clock.advance(5)
      }
    }
    const properties = { sessionExpiryInterval: 1 }
    const client = await before.connect('x', { clean: false, properties, will })
    await settle()
    assert.equal(client.of('connack').length, 1)
    client.vanish()
    await settle()

    const next = new MqttHarness({}, store, false)
    await next.journal.load(stored => next.broker.sessions.restore(stored))
    assert.equal(next.broker.sessions.sessionCount, 1)
    await next.clock.advance(5000)
    next.broker.serve('0.0.0')
    const subscriber = await next.connect('watcher')
    await next.subscribe(subscriber, 'will/#')
    await next.clock.advance(2000)
    assert.equal(subscriber.of('publish').length, 1)
    assert.equal(next.broker.sessions.sessions.has('x'), false)
  })
})
