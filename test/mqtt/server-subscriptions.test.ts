import assert from 'node:assert/strict'
import type { QoS } from '../../core/qos.ts'
import { fillTemplate } from '../../core/subscription-template.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { ClientRules } from '../../src/auth/client-rules.ts'
import { parseConfig } from '../../src/config/parse-config.ts'
import type { MqttOptions } from '../../src/mqtt/mqtt-options.ts'
import { MemoryStore } from '../../sim/ports/memory-store.ts'
import type { MemoryClient } from './support/memory-stream.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 1000 } }

describe('server-side subscriptions', () => {
  let harness: MqttHarness
  let backend: MemoryClient

  async function start(options: Partial<MqttOptions> = {}, store?: MemoryStore): Promise<void> {
    harness = new MqttHarness(
      {
        subackBarrier: 'all',
        autoSubscribe: [{ filter: 'cmd/%c/#', qos: 1 }],
        ...options,
      },
      store,
    )
    if (store !== undefined) await harness.restore()
    backend = await harness.connect('backend')
  }
  async function publish(topic: string, payload: string, retain = true, qos: QoS = 1): Promise<void> {
    backend.send({ cmd: 'publish', topic, payload, qos, retain, dup: false, messageId: 1 })
    await harness.settle()
  }
  async function endBarrier(isApplied = true): Promise<void> {
    for (const wait of harness.barrier.asked.splice(0)) wait.settle(isApplied)
    await harness.settle()
  }
  const seen = ({ received }: MemoryClient) =>
    received.map(packet => (packet.cmd === 'publish' ? String(packet.payload) : packet.cmd))
  const session = () => harness.broker.sessions.held.get('d')!

  describe('from sessions.autoSubscribe', () => {
    for (const isApplied of [true, false])
      it(`hold CONNACK and all messages until the barrier ${isApplied ? 'is reached' : 'times out'}`, async () => {
        await start()
        await publish('cmd/d/a', 'retained', true, 0)
        await publish('cmd/d/b', 'outdated')
        harness.barrier.isHeld = true
        const client = await harness.connect('d', {}, 4)
        await publish('cmd/d/b', 'live', false)
        assert.deepEqual(seen(client), [])
        await endBarrier(isApplied)
        assert.deepEqual(seen(client), ['connack', 'live', 'retained'])
        assert.deepEqual(
          harness.events.slice(-2).map(({ kind }) => kind),
          ['connected', 'subscribed'],
        )
      })

    for (const failure of ['closed', 'taken over'])
      it(`send retained messages to the next connection if the first is ${failure} before CONNACK`, async () => {
        await start()
        await publish('cmd/d/a', 'retained')
        harness.barrier.isHeld = true
        const first = await harness.connect('d', PERSISTENT)
        if (failure === 'closed') {
          first.vanish()
          await endBarrier()
        }
        const second = await harness.connect('d', PERSISTENT)
        await endBarrier()
        assert.deepEqual([seen(first), seen(second)], [[], ['connack', 'retained']])
      })

    it('wait for access although unreadable subscriptions are refused', async () => {
      await start({ refuseUnreadable: true })
      harness.broker.setAccess({ rules: new ClientRules([{ judge: () => false, mayReadSome: () => false }]) })
      const client = await harness.connect('d')
      harness.broker.setAccess({})
      await publish('cmd/d/a', 'live', false)
      assert.deepEqual(seen(client), ['connack', 'live'])
    })

    it('send retained messages once after a crash before CONNACK', async () => {
      const store = new MemoryStore({ clock: Object.assign(new VirtualClock(), { defer: queueMicrotask }) })
      await start({}, store)
      await publish('cmd/d/a', 'retained', true, 0)
      harness.barrier.isHeld = true
      assert.deepEqual(seen(await harness.connect('d', PERSISTENT)), [])
      for (const expected of [['connack', 'retained'], ['connack']]) {
        await start({}, store)
        const client = await harness.connect('d', PERSISTENT)
        assert.deepEqual(seen(client), expected)
        assert.partialDeepStrictEqual(client.received[0], { sessionPresent: expected.length === 1 })
      }
    })

    it('send retained messages again after a disconnect interrupted them, but not after a reload', async () => {
      await start()
      for (const name of ['a', 'b']) await publish(`cmd/d/${name}`, name)
      const slow = { ...PERSISTENT, properties: { ...PERSISTENT.properties, receiveMaximum: 1 } }
      const first = await harness.connect('d', slow)
      assert.equal(seen(first).length, 2)
      first.vanish()
      await harness.settle()
      assert.ok(session().subscriptions.isPacked)

      const second = await harness.connect('d', slow)
      harness.broker.sessions.reauthorize()
      for (const { cmd, messageId = 0 } of second.received) {
        if (cmd === 'publish') second.send({ cmd: 'puback', messageId })
        await harness.settle()
      }
      // CONNACK and the retransmission come first.
      assert.deepEqual(seen(second).slice(2).sort(), ['a', 'b'])
    })

    it('cost a resumed session no write, barrier or retained message, and keep its options', async () => {
      const writes = []
      for (const options of [{}, { autoSubscribe: [] }]) {
        await start(options)
        await publish('cmd/d/a', 'retained', true, 0)
        const first = await harness.connect('d', PERSISTENT)
        await harness.subscribe(first, 'cmd/d/#', 2)
        first.vanish()
        harness.barrier.isHeld = true
        const { appended } = harness.journal
        assert.deepEqual(seen(await harness.connect('d', PERSISTENT)), ['connack'])
        writes.push(harness.journal.appended - appended)
        assert.ok(session().subscriptions.isPacked)
        assert.equal(session().subscriptions.get('cmd/d/#')?.qos, 2)
      }
      assert.equal(writes[0], writes[1])
    })

    it('log refusals, ignore an unverified user name, and keep the client connected', async () => {
      await start({
        autoSubscribe: ['u/%u', '%c/+/+', 'all'].map(filter => ({ filter, qos: 1 })),
        wildcardLevelsMax: 1,
      })
      assert.partialDeepStrictEqual(harness.warnings, [
        { fields: { event: 'client.subscription-refused', filter: 'u/%u' } },
        { fields: { event: 'client.subscription-limit' } },
      ])
      const client = await harness.connect('d', { username: 'ann' })
      for (const topic of ['u/ann', 'd/a/b', 'all']) await publish(topic, topic)
      assert.deepEqual(seen(client), ['connack', 'all'])
    })

    it('are not given to a bridge, which would publish the messages on its own broker', async () => {
      await start()
      const options = { clean: true, bridgeMode: true }
      const bridge = await harness.connect('d', options, 4)
      await publish('cmd/d/a', 'reboot')
      assert.deepEqual(seen(bridge), ['connack'])
    })

    it('are never widened or redirected by a name', () => {
      for (const name of ['', '+', '#', 'a/b', '$SYS', '$share', '$queue', '$tenant', 'a\0', '\ud800'])
        for (const template of ['%c/g/t', '$share/g/${clientid}/t', '$share/%u/t', 't/${username}'])
          assert.equal(fillTemplate(template, name, name), undefined, `${template} for ${name}`)
      for (const name of ['jobs@billing', 'acme:jobs'])
        assert.equal(fillTemplate('$queue/%c', name), undefined)
      assert.equal(fillTemplate('%c/${username}', '%u$&', 'a@b:c'), '%u$&/a@b:c')
      assert.equal(fillTemplate('all', '#'), 'all')
    })

    it('are validated with the configuration', () => {
      const parse = (autoSubscribe: object[], mqtt = {}) =>
        parseConfig({ sessions: { autoSubscribe: autoSubscribe as [] }, mqtt })
      for (const filter of [
        '',
        'a/#/b',
        '%c+',
        '${ip}',
        '${clientid',
        '$%c/#',
        '$share/g/$S%u',
        '$share/g',
        '$share/+/a',
        '$share/g/$queue/q',
        '$queue/+',
      ])
        assert.throws(() => parse([{ filter }]), /sessions.autoSubscribe: the filter/, filter)
      assert.throws(() => parse([{ filter: 'a', qos: 3 }]), /0\.qos/)
      assert.throws(() => parse([{ filter: '$queue/q', qos: 0 }]), /needs qos 1/)
      assert.throws(() => parse([{ filter: 'a' }, { filter: 'a' }]), /twice/)
      assert.throws(() => parse([{ filter: '#' }], { wildcardAvailable: false }), /wildcardAvailable/)
      assert.equal(parse([{ filter: '${clientid}/#' }]).sessions.autoSubscribe[0]?.qos, 1)
    })
  })

  describe('from an operator', () => {
    const subscribe = (filter: string) =>
      harness.broker.sessions.subscribe(session(), { clientId: 'd', filter, qos: 1 })
    async function startOffline(options: Partial<MqttOptions> = {}): Promise<void> {
      await start({ autoSubscribe: [], ...options })
      const client = await harness.connect('d', PERSISTENT)
      client.vanish()
      harness.barrier.isHeld = true
    }

    it('queue only the retained messages that fit, and report the rest', async () => {
      await startOffline({ queueMessagesMax: 2, queueDrop: 'oldest' })
      for (const topic of ['t/1', 't/2', 't/3']) await publish(topic, topic)
      const [outcome] = await Promise.all([subscribe('t/#'), endBarrier()])
      assert.deepEqual(outcome, { connected: false, qos: 1, retainedSkipped: true })
      assert.deepEqual([session().queuedCount, harness.broker.stats.droppedQueueFull], [2, 0])
    })

    it('queue no retained message behind a newer live one, and report an unconfirmed route', async () => {
      await startOffline()
      await publish('t', 'old')
      const outcome = subscribe('t')
      await publish('t', 'new', false)
      await endBarrier(false)
      assert.equal(await outcome, 'unconfirmed')
      assert.deepEqual(seen(await harness.connect('d', PERSISTENT)), ['connack', 'old', 'new'])
    })

    it('change only the QoS of a subscription that the client made', async () => {
      await start({ autoSubscribe: [] })
      const client = await harness.connect('d')
      client.send({
        cmd: 'subscribe',
        messageId: 1,
        subscriptions: [{ topic: 't', qos: 0, nl: true }],
        properties: { subscriptionIdentifier: 7 },
      })
      await Promise.all([subscribe('t'), harness.settle()])
      assert.partialDeepStrictEqual(session().subscriptions.records(), [
        { qos: 1, noLocal: true, subscriptionIdentifier: 7 },
      ])
    })
  })
})
