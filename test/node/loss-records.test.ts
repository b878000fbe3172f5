import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { mergeRecords, recordViewOf, sumRecords, type LossView } from '../../src/schemas/admin/losses.ts'
import { defaults } from '../sim/support/queue-stage.ts'
import { ClusterWorld } from './support/cluster-world.ts'

describe('Loss records', function () {
  this.timeout(60_000)
  let world: ClusterWorld
  let backend: SimClient

  async function start(...parameters: Parameters<typeof ClusterWorld.start>): Promise<void> {
    world = await ClusterWorld.start(...parameters)
    backend = await world.connect('backend', world.nodes.at(-1)!.nodeId)
  }

  async function publish(
    topics: readonly string[],
    options: Parameters<SimClient['publish']>[2] = {},
  ): Promise<void> {
    for (const topic of topics) {
      // The client has a limit of unacknowledged messages, which it reaches during a failover.
      while (!backend.publish(topic, 1, options)) await world.clock.advance(100)
      await world.clock.advance(20)
    }
  }

  async function leave(client: SimClient): Promise<void> {
    client.disconnect()
    await world.clock.advance(100)
  }

  function losses(): LossView[] {
    const views = world.nodes.map(({ broker }) => ({
      records: broker?.features.losses.ledger.find(() => true, Infinity).map(recordViewOf) ?? [],
      isTruncated: false,
      completeSinceMs: null,
    }))
    return sumRecords(mergeRecords(views).records)
  }

  const summary = (): string[] =>
    losses().map(({ name, count, reason, wasSent }) => `${name} ${count} ${reason}${wasSent ? ' sent' : ''}`)

  const warnings = (): string[] =>
    world.nodes
      .flatMap(({ broker }) => broker?.healthReport().findings ?? [])
      .flatMap(({ kind, detail }) => (kind === 'messages-lost' ? [detail] : []))

  it('name the count, times and latest topics of the commands in an expired session', async () => {
    await start(1)
    await leave(await world.subscribe('charger', 'node-0', 'cmd/#', { expirySeconds: 5 }))
    await publish(['cmd/a', 'cmd/b', 'cmd/c', 'cmd/d', 'cmd/c'])
    assert.deepEqual(losses(), [])
    const beforeMs = world.node('node-0').broker!.parts.context.clock.wallNow()
    await world.clock.advance(8000)
    const [loss] = losses()
    assert.partialDeepStrictEqual(loss, {
      type: 'client',
      name: 'charger',
      reason: 'session-expired',
      count: 5,
    })
    assert.deepEqual(loss?.topics, ['cmd/b', 'cmd/d', 'cmd/c'])
    assert.ok(loss.firstAtMs > beforeMs && loss.lastAtMs < beforeMs + 8000)
    assert.deepEqual(warnings(), [])
  })

  it('tell the messages that were sent from those that were not', async () => {
    await start(1)
    const charger = await world.subscribe('charger', 'node-0', 'cmd/#')
    charger.setStalled(true)
    await publish(['cmd/sent', 'cmd/sent'])
    await leave(charger)
    await publish(['cmd/unsent'])
    await world.connect('charger', 'node-1', { cleanStart: true })
    await world.clock.advance(1000)
    assert.deepEqual(summary().sort(), ['charger 1 session-replaced', 'charger 2 session-replaced sent'])
  })

  it('still know after a crash that messages may have been sent', async () => {
    await start(1)
    const charger = await world.subscribe('charger', 'node-0', 'cmd/#')
    charger.setStalled(true)
    charger.disableReconnect()
    await publish(['cmd/sent', 'cmd/sent'])
    world.node('node-0').crash('test')
    await world.clock.advance(30_000)
    await publish(['cmd/unsent'])
    await world.connect('charger', 'node-1', { cleanStart: true })
    await world.clock.advance(1000)
    assert.deepEqual(summary().sort(), ['charger 1 session-replaced', 'charger 2 session-replaced sent'])
  })

  for (const crashAfterMs of [0, 0.5, 1, 2, 4, 100])
    it(`count a long backlog once, with a crash ${crashAfterMs} ms after its session has ended`, async () => {
      await start(1, { nodes: 1 })
      await leave(await world.subscribe('charger', 'node-0', 'cmd/#'))
      const count = limits.orphanedPageMessagesMax + 30
      await publish(Array.from({ length: count }, () => 'cmd/a'))
      world.client('charger', 'node-0', { cleanStart: true }).connect()
      while (world.node('node-0').broker?.mqtt.sessions.orphans.count === 0) await world.clock.advance(0.1)
      await world.clock.advance(crashAfterMs)
      world.node('node-0').crash('test')
      await world.clock.advance(30_000)
      assert.deepEqual(summary(), [`charger ${count} session-replaced`])
    })

  it('have nothing for sessions that migrate, drain or fail over with their messages', async () => {
    await start(2)
    await leave(await world.subscribe('charger', 'node-0', 'cmd/#'))
    await publish(Array.from({ length: 300 }, () => 'cmd/a'))
    world.node('node-0').restart()
    await publish(Array.from({ length: 300 }, () => 'cmd/a'))
    await world.clock.advance(20_000)
    await leave(await world.connect('charger', 'node-1'))
    world.node('node-1').loseMachine()
    await publish(Array.from({ length: 300 }, () => 'cmd/a'))
    await world.clock.advance(40_000)
    await world.connect('charger', 'node-0')
    await world.clock.advance(5000)
    assert.equal(new Set(world.receivedBy('charger')).size, 900)
    assert.deepEqual(losses(), [])
  })

  const endings: Record<string, () => Promise<void> | void> = {
    'a crash': () => world.node('node-0').crash('test'),
    'a failover': () => world.node('node-0').loseMachine(),
    'the removal of a drained node': async () => {
      world.node('node-0').drain()
      await world.clock.advance(10_000)
      assert.equal(world.node('node-0').broker?.control.drainStatus().state, 'drained')
      assert.equal(world.node('node-0').broker?.features.losses.ledger.size, 0)
      world.node('node-0').loseMachine()
    },
  }
  for (const [ending, end] of Object.entries(endings))
    it(`survive ${ending}, and add up across nodes`, async () => {
      await start(2)
      await leave(await world.subscribe('charger', 'node-0', 'cmd/#'))
      await publish(['cmd/a', 'cmd/a'], { expirySeconds: 1 })
      await world.clock.advance(5000)
      assert.deepEqual(summary(), ['charger 2 expired'])
      await end()
      await world.clock.advance(40_000)
      await leave(await world.connect('charger', 'node-1'))
      await publish(['cmd/b'], { expirySeconds: 1 })
      await world.clock.advance(5000)
      assert.deepEqual(summary(), ['charger 3 expired'])
      assert.deepEqual(losses()[0]?.topics, ['cmd/a', 'cmd/b'])
    })

  it('warn of a full queue, also after a crash, and of a message that was too large', async () => {
    await start(1, {
      nodes: 1,
      queues: [{ ...defaults, name: 'billing', filters: ['meter/#'], maxBytes: 10_000 }],
    })
    await world.subscribe('tiny', 'node-0', 'image', { maximumPacketSize: 1000 })
    await publish(
      Array.from({ length: 10 }, () => 'meter/1'),
      { isLarge: true },
    )
    await publish(['image'], { isLarge: true })
    world.node('node-0').crash('test')
    await world.clock.advance(30_000)
    assert.equal(world.node('node-0').broker?.features.queues.here()[0]?.messages, 3)
    assert.deepEqual(summary(), ['tiny 1 too-large', 'billing 7 full'])
    assert.match(
      warnings().join(),
      /1 message for the client tiny, .*; discarded 7 messages for the queue or connector billing/,
    )
  })

  it('have the messages that expire in the outbox of a node that is down', async () => {
    await start(1, { nodes: 2 })
    await leave(await world.subscribe('charger', 'node-0', 'cmd/#'))
    world.node('node-0').shouldRestart = false
    world.node('node-0').crash('test')
    await world.clock.advance(20_000)
    await publish(['cmd/a', 'cmd/b'], { expirySeconds: 5 })
    await world.clock.advance(30_000)
    assert.partialDeepStrictEqual(losses(), [
      { type: 'to-node', name: 'node-0', reason: 'expired', count: 2, topics: ['cmd/a', 'cmd/b'] },
    ])
  })
})
