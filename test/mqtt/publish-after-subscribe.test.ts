import assert from 'node:assert/strict'
import { generate, type IConnectPacket, type Packet } from 'mqtt-packet'
import type { QoS } from '../../core/qos.ts'
import { SessionArrival } from '../../src/mqtt/migration/arrival-state.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { MemoryClient } from './support/memory-stream.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

const subscribe = (topic: string, messageId = 1000): Packet => ({
  cmd: 'subscribe',
  messageId,
  subscriptions: [{ topic, qos: 1 }],
})
const publish = (topic: string, payload: string, qos: QoS = 0, messageId = 1): Packet => ({
  cmd: 'publish',
  topic,
  payload,
  qos,
  messageId,
  dup: false,
  retain: false,
})
const payloadsOf = (client: MemoryClient): string[] =>
  client.of('publish').map(({ payload }) => String(payload))
const will = { topic: 'request', payload: Buffer.from('will') }

function sendTogether(client: MemoryClient, ...packets: Packet[]): void {
  client.sendBytes(
    Buffer.concat(packets.map(packet => generate(packet, { protocolVersion: client.version }))),
  )
}

describe('a PUBLISH that follows SUBSCRIBE', () => {
  describe('in a cluster', () => {
    let world: ClusterWorld

    function open(nodeIndex: number, clientId: string, version: 4 | 5 = 4): MemoryClient {
      const client = new MemoryClient(version)
      world.nodes[nodeIndex]?.broker?.accept(client.stream)
      client.send({ cmd: 'connect', clientId, protocolVersion: version, clean: false, keepalive: 0 })
      return client
    }

    /** Connects a device that responds to each request on the topic in its payload. */
    async function startDevice(qos: QoS): Promise<MemoryClient> {
      const device = open(1, 'device')
      device.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'request', qos: 0 }] })
      device.onReceived = packet => {
        if (packet.cmd !== 'publish') return
        const topic = String(packet.payload)
        world.clock.defer(() => device.send(publish(topic, topic, qos)))
      }
      await world.clock.advance(500)
      return device
    }

    /** Makes the node's next route change wait for the batch interval, which takes concurrent subscriptions. */
    async function startBatch(client: MemoryClient): Promise<void> {
      sendTogether(client, subscribe('unrelated/1'), subscribe('unrelated/2'))
      await world.clock.advance(1)
    }

    for (const [mode, version, qos, prefix] of [
      ['gossip', 4, 0, ''],
      ['gossip', 5, 2, ''],
      ['gossip', 5, 1, '$share/g/'],
      ['etcd', 5, 1, ''],
    ] as const) {
      it(`gets all responses through ${prefix}response/N within one barrier (${mode}, protocol level ${version}, QoS ${qos})`, async () => {
        world = await ClusterWorld.start(1, { mode })
        const service = open(0, 'service', version)
        await startDevice(0)
        await startBatch(service)
        const topics = Array.from({ length: 30 }, (_, i) => `response/${i}`)
        for (const [i, topic] of topics.entries())
          sendTogether(service, subscribe(prefix + topic, 100 + i), publish('request', topic, qos, 1 + i))
        await world.clock.advance(150)
        assert.deepEqual(payloadsOf(service), topics)
      })
    }

    for (const [where, nodeIndex] of [
      ['the same', 0],
      ['another', 2],
    ] as const) {
      it(`gets its response if the client reconnects at once to ${where} node`, async () => {
        world = await ClusterWorld.start(1)
        const service = open(0, 'service')
        await startDevice(1)
        await startBatch(service)
        sendTogether(service, subscribe('response'), publish('request', 'response', 2), { cmd: 'disconnect' })
        service.vanish()
        const next = open(nodeIndex, 'service')
        await world.clock.advance(2000)
        assert.deepEqual(payloadsOf(next), ['response'])
      })
    }

    for (const filter of ['response', '$share/g/response']) {
      it(`gets a QoS 0 response through ${filter} after a migration, without subscribing again`, async () => {
        world = await ClusterWorld.start(1)
        const service = open(0, 'service')
        service.send(subscribe(filter))
        await startDevice(0)
        const other = open(2, 'other')
        await world.clock.advance(100)
        await startBatch(other)
        const next = open(2, 'service')
        next.send(publish('request', 'response'))
        await world.clock.advance(500)
        assert.deepEqual(payloadsOf(next), ['response'])
      })
    }

    it('outlives a takeover on another node, and replaces no newer retained message of its client', async () => {
      world = await ClusterWorld.start(1)
      const observer = open(1, 'observer')
      observer.send(subscribe('t/#'))
      const first = open(0, 'gateway')
      await world.clock.advance(500)
      world.nodes[0]!.broker!.mqtt.ingress.hook = {
        metrics: [],
        matches: () => true,
        call: (_origin, message) => new Promise(resolve => world.clock.schedule(700, () => resolve(message))),
        whenWillsSettled: () => Promise.resolve(),
      }
      const retained = (topic: string, payload: string) => ({ ...publish(topic, payload), retain: true })
      sendTogether(first, ...['1', '2', '3'].map(n => retained('t/reading', n)), retained('t/status', 'old'))
      open(2, 'gateway').send(retained('t/status', 'new'))
      await world.clock.advance(4000)
      assert.deepEqual(payloadsOf(observer), ['1', 'new', '2', '3'])
      const late = open(1, 'late')
      late.send(subscribe('t/#'))
      await world.clock.advance(500)
      assert.deepEqual(payloadsOf(late).sort(), ['3', 'new'])
    })

    it('does not wait for other clients’ routes if its subscription is already in effect', async () => {
      world = await ClusterWorld.start(1)
      const [service, other] = [open(0, 'service'), open(0, 'other')]
      service.send(subscribe('response'))
      await startDevice(0)
      await startBatch(other)
      other.send(subscribe('pending'))
      sendTogether(service, subscribe('response'), publish('request', 'response'))
      await world.clock.advance(5)
      assert.deepEqual(payloadsOf(service), ['response'])
    })
  })

  describe('while the barrier is pending', () => {
    let harness: MqttHarness
    let observer: MemoryClient

    beforeEach(async () => {
      harness = new MqttHarness({ subackBarrier: 'settled', subscriptionsMax: 4 })
      observer = await harness.connect('observer')
      await harness.subscribe(observer, 'request')
      harness.barrier.isHeld = true
    })

    async function request(connect: Partial<IConnectPacket>, ...rest: Packet[]): Promise<MemoryClient> {
      const client = await harness.connect('c', connect)
      sendTogether(client, subscribe('response'), publish('request', 'first'), ...rest)
      await harness.settle()
      assert.deepEqual(payloadsOf(observer), [])
      return client
    }

    async function endBarriers(isApplied = true): Promise<void> {
      for (const barrier of harness.barrier.asked.splice(0)) barrier.settle(isApplied)
      await harness.settle()
    }

    it('waits although time passes while the subscription is indexed', async () => {
      const { clock, local, barrier } = harness
      const [now, add] = [clock.now.bind(clock), local.add.bind(local)]
      let changedAtMs = Infinity
      local.add = subscription => {
        clock.now = () => now() + 2
        changedAtMs = clock.now()
        return add(subscription)
      }
      barrier.isAppliedUpTo = (timeMs: number = Infinity) => timeMs < changedAtMs
      await request({})
      await endBarriers()
      assert.deepEqual(payloadsOf(observer), ['first'])
    })

    for (const [subackBarrier, filters, levels] of [
      ['all', ['response'], ['settled']],
      ['local', ['response'], []],
      ['settled', [], []],
    ] as const) {
      it(`makes a migrated session with ${filters.length} subscriptions wait for [${levels.join()}] at level ${subackBarrier}`, async () => {
        harness = new MqttHarness({ subackBarrier })
        const persistent = { clean: false, properties: { sessionExpiryInterval: 60 } }
        const first = await harness.connect('c', persistent)
        for (const filter of filters) await harness.subscribe(first, filter)
        harness.barrier.isHeld = true
        const publishAfterConnect = async (): Promise<string[]> => {
          sendTogether(
            await harness.connect('c', persistent),
            publish('request', '1'),
            publish('request', '2'),
          )
          return harness.barrier.asked.map(({ level }) => level)
        }
        assert.deepEqual(await publishAfterConnect(), [])
        harness.broker.sessions.held.get('c')!.history.arrival = new SessionArrival(
          { left: 10 },
          () => undefined,
        )
        assert.deepEqual(await publishAfterConnect(), levels)
        await endBarriers(false)
        assert.deepEqual([harness.broker.stats.publishesReceived, harness.barrier.asked], [4, []])
      })
    }

    it('is published when the barrier times out', async () => {
      await request({})
      await endBarriers(false)
      assert.deepEqual(payloadsOf(observer), ['first'])
    })

    it('survives DISCONNECT and a closed socket, without a will', async () => {
      const client = await request({ will }, { cmd: 'disconnect' })
      client.vanish()
      await endBarriers()
      assert.deepEqual(payloadsOf(observer), ['first'])
    })

    it('precedes the will of a lost connection', async () => {
      const client = await request({ will })
      client.vanish()
      await endBarriers()
      assert.deepEqual(payloadsOf(observer), ['first', 'will'])
    })

    it('is published by a takeover that cannot wait any longer', async () => {
      await request({ will }, subscribe('later'), publish('request', 'second', 1), { cmd: 'disconnect' })
      const next = await harness.connect('c')
      await harness.clock.advance(1100)
      assert.equal(next.of('connack').length, 1)
      assert.deepEqual(payloadsOf(observer), ['first', 'second'])
      assert.deepEqual([...harness.local.filters()], ['request'])
    })

    it('keeps its order with later SUBSCRIBE and UNSUBSCRIBE packets', async () => {
      const unsubscribe: Packet = { cmd: 'unsubscribe', messageId: 2, unsubscriptions: ['t'] }
      const client = await request(
        {},
        publish('t', 'before'),
        subscribe('t'),
        publish('t', 'first'),
        unsubscribe,
        publish('t', 'between'),
        subscribe('t'),
        publish('t', 'second'),
        unsubscribe,
      )
      await endBarriers()
      assert.deepEqual(payloadsOf(client), ['first', 'second'])
      assert.deepEqual([...harness.local.filters()].sort(), ['request', 'response'])
    })

    it('overlaps the barriers of shared subscriptions', async () => {
      await request(
        {},
        ...['a', 'b'].flatMap(name => [subscribe(`$share/g/${name}`), publish('request', name)]),
      )
      await endBarriers()
      assert.deepEqual(payloadsOf(observer), ['first', 'a', 'b'])
    })

    for (const earlier of [
      publish('t', 'before'),
      { cmd: 'unsubscribe', messageId: 2, unsubscriptions: ['$share/g/t'] },
    ] satisfies Packet[]) {
      it(`hides a shared subscription from an earlier ${earlier.cmd}, and then waits for its route again`, async () => {
        const client = await request({}, earlier, subscribe('$share/g/t'), publish('t', 'after'))
        await endBarriers()
        assert.deepEqual(payloadsOf(client), [])
        await endBarriers()
        assert.deepEqual(payloadsOf(client), ['after'])
        assert.ok(client.of('unsuback').every(({ granted }) => granted[0] === 0x11))
      })
    }

    it('leaves no route behind whose SUBSCRIBE a takeover has skipped', async () => {
      const persistent = { clean: false, properties: { sessionExpiryInterval: 60 } }
      await request(persistent, subscribe('$share/g/t'), subscribe('later'))
      await harness.connect('c', persistent)
      await harness.clock.advance(1100)
      assert.equal(harness.local.sharedGroup('g', 't'), undefined)
      assert.deepEqual([...harness.local.filters()].sort(), ['request', 'response'])
    })

    it('announces a later SUBSCRIBE that arrives in fragments', async () => {
      const client = await request({})
      for (const byte of generate(subscribe('later'), { protocolVersion: 5 }))
        client.sendBytes(Uint8Array.of(byte))
      client.send(publish('request', 'second'))
      await endBarriers()
      assert.deepEqual(payloadsOf(observer), ['first', 'second'])
    })

    it('announces only valid filters early, up to the session’s limit', async () => {
      await request({}, ...['#/x', '$share/+/s', 'a', 'b', 'c', 'd', 'e'].map(filter => subscribe(filter)))
      assert.deepEqual([...harness.local.filters()].sort(), ['a', 'b', 'c', 'd', 'request', 'response'])
      await endBarriers()
      assert.deepEqual([...harness.local.filters()], ['request'])
    })
  })
})
