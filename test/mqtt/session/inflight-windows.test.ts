import assert from 'node:assert/strict'
import type { IConnectPacket, IPublishPacket } from 'mqtt-packet'
import { limits } from '../../../core/limits.ts'
import type { MqttOptions } from '../../../src/mqtt/mqtt-options.ts'
import { BACKPRESSURE_TIMEOUT_MS } from '../../../src/mqtt/session/slow-subscribers.ts'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { ClusterWorld } from '../../node/support/cluster-world.ts'
import { MemoryClient } from '../support/memory-stream.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

function termsOf(receiveMaximum?: number): Partial<IConnectPacket> {
  return {
    clean: false,
    properties: { sessionExpiryInterval: 600, ...(receiveMaximum !== undefined && { receiveMaximum }) },
  }
}

function publish(client: MemoryClient, count: number, packet: Partial<IPublishPacket> = {}): void {
  for (let messageId = 1; messageId <= count; messageId++)
    client.send({
      cmd: 'publish',
      topic: `a/${messageId}`,
      payload: 'x',
      qos: 1,
      dup: false,
      retain: false,
      messageId,
      ...packet,
    })
}

const duplicatesOf = (client: MemoryClient): number => client.of('publish').filter(({ dup }) => dup).length

describe('the in-flight window', () => {
  describe('on one node', () => {
    let harness: MqttHarness
    let publisher: MemoryClient
    let entries: Map<string, Uint8Array>

    beforeEach(() => {
      entries = new Map()
    })

    /** Starts a node with the stored data of the previous one, if any. */
    async function start(options: Partial<MqttOptions> = {}): Promise<void> {
      const clock = { defer: (task: () => void) => void Promise.resolve().then(task) }
      const defaults = { inflightMax: 8, requestedInflightMax: 64, queueWindow: 16, receiveMax: 1000 }
      harness = new MqttHarness({ ...defaults, ...options }, new MemoryStore({ clock, entries }))
      await harness.restore()
      publisher = await harness.connect('p')
    }

    async function consume(
      receiveMaximum: number | undefined,
      count: number,
      packet?: Partial<IPublishPacket>,
    ): Promise<MemoryClient> {
      const client = await harness.connect('s', termsOf(receiveMaximum))
      await harness.subscribe(client, 'a/#')
      publish(publisher, count, packet)
      await harness.settle()
      return client
    }

    for (const [receiveMaximum, window] of [
      [undefined, 8],
      [3, 3],
      [50, 50],
      [65_535, 64],
    ] as const) {
      it(`is ${window} for Receive Maximum ${String(receiveMaximum)}`, async () => {
        await start()
        assert.equal((await consume(receiveMaximum, 80)).of('publish').length, window)
      })
    }

    for (const [limit, options, receiveMaximum, payloadBytes] of [
      ['count', { queueMessagesMax: 20 }, 50, 1],
      ['count, below the standard window', { queueMessagesMax: 4 }, undefined, 1],
      ['a single message', { queueMessagesMax: 1 }, undefined, 1],
      ['bytes, which one message nearly fills', { queueBytesMax: 1500 }, 50, 900],
      ['bytes', { queueBytesMax: 20_000 }, 50, 900],
      ['bytes, which two messages nearly fill', { queueBytesMax: 2500 }, 50, 900],
    ] as const) {
      it(`leaves room for the newest messages under the drop policy oldest (${limit})`, async () => {
        await start({ ...options, queueDrop: 'oldest' })
        const client = await consume(receiveMaximum, 60, { payload: 'x'.repeat(payloadBytes) })
        await harness.clock.advance(BACKPRESSURE_TIMEOUT_MS + 1000)
        await harness.settle()
        for (let index = 0; index < client.of('publish').length; index++) {
          client.send({ cmd: 'puback', messageId: client.of('publish')[index]!.messageId! })
          await harness.settle()
        }
        const topics = client.of('publish').map(({ topic }) => topic)
        assert.deepEqual([topics[0], topics.at(-1), topics.length < 60], ['a/1', 'a/60', true])
      })
    }

    for (const qos of [1, 2] as const)
      for (const event of ['a disconnect', 'a crash'])
        it(`[MQTT-4.4.0-1] is resent after ${event}, although the policy oldest has dropped messages (QoS ${qos})`, async () => {
          const options = { queueMessagesMax: 4, queueDrop: 'oldest' } as const
          await start(options)
          const client = await harness.connect('s', termsOf())
          client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'a/#', qos }] })
          await harness.settle()
          publish(publisher, 4, { qos, topic: 'a/old' })
          await harness.settle()
          if (event === 'a crash') await start(options)
          else client.vanish()
          publish(await harness.connect('later'), 10)
          await harness.settle()
          const returned = await harness.connect('s', termsOf())
          for (const { messageId = 0 } of returned.of('publish')) {
            returned.send({ cmd: qos === 1 ? 'puback' : 'pubrec', messageId })
            if (qos === 2) returned.send({ cmd: 'pubcomp', messageId })
          }
          await harness.settle()
          assert.deepEqual(
            returned.of('publish').map(({ topic }) => topic),
            ['a/old', 'a/old', 'a/9', 'a/10'],
          )
        })

    it('loses no waiting message to one that exceeds the whole limit under the policy oldest', async () => {
      await start({ queueBytesMax: 1000, queueDrop: 'oldest' })
      ;(await consume(undefined, 0)).vanish()
      publish(publisher, 3)
      publish(publisher, 1, { payload: 'x'.repeat(1000), messageId: 4 })
      await harness.settle()
      assert.equal((await consume(undefined, 0)).of('publish').length, 3)
    })

    it('[MQTT-4.4.0-1] is resent after a crash, even if a narrower connection came in between', async () => {
      await start()
      await consume(50, 60)
      await harness.connect('s', termsOf(2))
      await start()
      const client = await consume(64, 0)
      assert.deepEqual([client.of('publish').length, duplicatesOf(client)], [60, 50])
    })

    it('does not cover messages that were queued for the offline client', async () => {
      await start()
      const client = await consume(64, 20)
      client.vanish()
      publish(publisher, 40)
      await harness.settle()
      await start()
      assert.equal(duplicatesOf(await consume(64, 0)), 20)
    })

    it('survives a crash while the session is staged', async () => {
      await start()
      const token = { epoch: 1, revision: 1 }
      const publication = {
        topic: 'a',
        payload: Buffer.from('x'),
        qos: 1,
        retain: false,
        publisher: '',
        properties: undefined,
        expiresAtMs: undefined,
      } as const
      const entry = { qos: 1, retain: false, subscriptionIdentifiers: [], publication } as const
      const { arrivals } = harness.broker.sessions
      arrivals.begin(
        { clientId: 's', token, expiryIntervalSeconds: 600, disconnectedAtMs: harness.timeline.now() },
        { nodeId: 'old', token },
      )
      arrivals.stage(
        's',
        Array.from({ length: 40 }, (_, position) => ({
          type: 'entry',
          entry: { ...entry, position },
          wasSent: position < 30,
        })),
      )
      await harness.settle()
      await start()
      harness.ownership.own('s', token)
      harness.broker.sessions.arrivals.activate('s', token, true)
      assert.equal(duplicatesOf(await consume(64, 0)), 30)
    })

    it('is limited in bytes', async () => {
      await start({ queueBytesMax: 2 * limits.wideWindowBytesMax })
      const client = await consume(64, 40, { payload: Buffer.alloc(limits.wideWindowBytesMax / 32) })
      assert.equal(client.of('publish').length, 32)
    })

    it('holds fewer bytes while the node has much in flight', async () => {
      await start()
      harness.broker.stats.queued.inflightBytes += limits.inflightBytesTotalMax
      const client = await consume(64, 20, { payload: Buffer.alloc(limits.wideWindowBytesMin / 16) })
      assert.equal(client.of('publish').length, 16)
    })

    it('keeps backpressure if it is wider than the queue', async () => {
      await start({ queueMessagesMax: 20 })
      await harness.subscribe(await harness.connect('s', { properties: { receiveMaximum: 64 } }), 'a/#', 2)
      publish(publisher, 40, { qos: 2 })
      await harness.settle()
      assert.equal(publisher.of('pubrec').length, 20)
    })

    it('does not attract shared-subscription messages to a full queue', async () => {
      await start({ queueMessagesMax: 16 })
      await consume(64, 16)
      assert.equal(harness.broker.sessions.held.get('s')?.canTakeShared, false)
    })

    it('lets retained messages fill only half of the queue', async () => {
      await start({ queueMessagesMax: 16 })
      publish(publisher, 40, { retain: true })
      assert.equal((await consume(64, 0)).of('publish').length, 9)
    })
  })

  describe('in a cluster', () => {
    let world: ClusterWorld

    beforeEach(async () => {
      world = await ClusterWorld.start(2)
    })

    async function connect(
      nodeIndex: number,
      clientId: string,
      receiveMaximum?: number,
    ): Promise<MemoryClient> {
      const client = new MemoryClient(5)
      world.nodes[nodeIndex]?.broker?.accept(client.stream)
      client.send({ cmd: 'connect', clientId, protocolVersion: 5, keepalive: 0, ...termsOf(receiveMaximum) })
      await world.clock.advance(1000)
      return client
    }

    /** Sends 100 messages to a consumer with Receive Maximum 80. */
    async function fill(): Promise<MemoryClient> {
      const consumer = await connect(0, 's', 80)
      consumer.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'a/#', qos: 1 }] })
      const publisher = await connect(2, 'p')
      for (let round = 0; round < 10; round++) {
        publish(publisher, 10)
        await world.clock.advance(100)
      }
      return consumer
    }

    it('[MQTT-4.4.0-1] is resent after a migration and a failover', async () => {
      await fill()
      await connect(1, 's', 1)
      world.nodes[1]?.loseMachine()
      await world.clock.advance(40_000)
      const client = await connect(2, 's', 1000)
      assert.deepEqual([client.of('publish').length, duplicatesOf(client)], [100, 80])
    })
  })
})
