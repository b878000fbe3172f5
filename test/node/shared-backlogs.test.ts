import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import type { QoS } from '../../core/qos.ts'
import type { ClientProfile } from '../../sim/clients/client-profile.ts'
import { RECEIVE_MAX } from '../../sim/clients/connect-packet.ts'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import type { WorldOptions } from '../../sim/world/environment.ts'
import { ClusterWorld } from './support/cluster-world.ts'

const DEVICES = 12
const RESTART_MS = 15_000
const hung: Partial<ClientProfile> = { answer: () => undefined }
const slow = (delayMs: number): Partial<ClientProfile> => ({ answer: () => ({ reasonCode: 0, delayMs }) })

describe('The backlog of a shared subscription', function () {
  this.timeout(120_000)
  let world: ClusterWorld
  let devices: SimClient[]

  async function start(options: Partial<WorldOptions> = {}): Promise<void> {
    world = await ClusterWorld.start(1, options)
    devices = Array.from({ length: DEVICES }, (_, i) => world.client(`device-${i}`, `node-${i % 3}`))
    for (const device of devices) device.connect()
  }

  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  async function join(
    clientId: string,
    node: number,
    qos: QoS = 1,
    profile: Partial<ClientProfile> = {},
    waitMs = 100,
  ): Promise<SimClient> {
    const member = world.client(clientId, `node-${node}`, profile)
    member.subscribe({ group: 'g', filter: 'up/+', qos, barrier: 'all' })
    member.connect()
    await world.clock.advance(waitMs)
    return member
  }

  async function joinAndLeave(clientId: string, node: number, qos: QoS = 1): Promise<SimClient> {
    const member = await join(clientId, node, qos)
    member.disconnect()
    await world.clock.advance(100)
    return member
  }

  /** Publishes one message per device and round, and returns their number. */
  async function report(rounds: number, qos: QoS = 1, isLarge = false): Promise<number> {
    for (let round = 0; round < rounds; round++) {
      for (const [i, device] of devices.entries()) assert.ok(device.publish(`up/${i}`, qos, { isLarge }))
      await world.clock.advance(20)
    }
    return rounds * DEVICES
  }

  async function restart(node: number): Promise<void> {
    world.node(`node-${node}`).crash('test')
    world.node(`node-${node}`).boot()
    await world.clock.advance(RESTART_MS)
  }

  const countOf = (clientId: string): number => world.receivedBy(clientId).length
  const redispatched = (): number =>
    world.nodes.reduce((sum, { broker }) => sum + broker!.parts.sharedGroups.stats.redispatched, 0)

  function assertDeliveredOnce(count: number): void {
    const payloads = world.history.deliveries.filter(each => !each.isRetransmission).map(each => each.payload)
    assert.deepEqual([new Set(payloads).size, payloads.length], [count, count])
  }

  function assertKeysAreKept(deliveries = world.history.deliveries): void {
    for (const [topic, ofKey] of Map.groupBy(deliveries, each => each.topic)) {
      assert.equal(new Set(ofKey.map(each => each.clientId)).size, 1, `${topic} is split`)
      const numbers = ofKey.map(({ payload }) => Number(/\d+$/.exec(payload)![0]))
      assert.deepEqual(
        numbers,
        numbers.toSorted((a, b) => a - b),
      )
    }
  }

  for (const sharedStrategy of ['round-robin', 'random', 'local-first', 'sticky', 'hash-topic'] as const) {
    for (const qos of [1, 2] as const) {
      it(`moves from offline members on any node to a new member (${sharedStrategy}, QoS ${qos})`, async () => {
        await start({ sharedStrategy })
        for (const node of [0, 1]) await joinAndLeave(`old-${node}`, node, qos)
        const count = await report(10, qos)
        await join('new', 0, qos, {}, limits.sharedGraceMs + 2000)
        assertDeliveredOnce(count)
      })
    }
  }

  for (const sharedStrategy of ['round-robin', 'sticky'] as const) {
    it(`moves from a hung member, which keeps only its window (${sharedStrategy})`, async () => {
      await start({ sharedStrategy })
      await join('hung', 0, 1, hung)
      await join('working', 1, 1, slow(100))
      const count = await report(15)
      await world.clock.advance(sharedStrategy === 'sticky' ? limits.sharedKeyedFirstStallMs + 5000 : 10_000)
      assert.equal(countOf('working'), count - RECEIVE_MAX)
    })

    it(`moves from a slow member to an added one (${sharedStrategy})`, async () => {
      await start({ sharedStrategy })
      await join('slow', 0, 1, slow(1000))
      const count = await report(10)
      await join('added', 1, 1, {}, 12_000)
      assert.ok(countOf('added') > 0)
      assertDeliveredOnce(count)
    })

    for (const qos of [0, 1] as const) {
      it(`does not grow at a member that has stopped reading, until it recovers (${sharedStrategy}, QoS ${qos})`, async () => {
        await start({ sharedStrategy })
        const stopped = await join('stopped', 0, qos, { version: 4 })
        stopped.setStalled(true)
        await report(qos === 0 ? 12 : 1, qos, true)
        await join(
          'working',
          1,
          qos,
          {},
          (qos === 0 ? limits.sharedKeyedStallMs : limits.sharedKeyedFirstStallMs) + 1500,
        )
        const count = await report(2, qos)
        assert.equal(countOf('working'), count)
        stopped.setStalled(false)
        await world.clock.advance(1000)
        const before = countOf('stopped')
        await report(2, qos)
        assert.ok(countOf('stopped') > before)
      })
    }
  }

  for (const [kind, qos, profile] of [
    ['subscribes at QoS 0', 0, {}],
    ['accepts only small packets', 1, { maximumPacketSize: 200 }],
  ] as const) {
    describe(`beside a member that ${kind}`, () => {
      for (const [sharedStrategy, node] of [
        ['round-robin', 0],
        ['round-robin', 1],
        ['sticky', 0],
        ['hash-topic', 1],
      ] as const) {
        it(`waits for another member, and moves only to that one (${sharedStrategy}, node ${node})`, async () => {
          await start({ sharedStrategy })
          await joinAndLeave('old', 0)
          const count = await report(2, 1, true)
          await join('visitor', node, qos, profile, limits.sharedGraceMs + 1000)
          assert.equal(redispatched(), 0)
          await join('new', node, 1, {}, 2000)
          assert.equal(countOf('new'), count)
        })
      }

      for (const isNodeDown of [false, true]) {
        it(`goes from an ended session to an offline member${isNodeDown ? ' of an offline node' : ''}`, async () => {
          await start()
          const clean = await join('clean', 0, 1, { ...hung, cleanStart: true, expirySeconds: 0 })
          const count = await report(1, 1, true)
          const offline = await joinAndLeave('offline', 2)
          for (const node of [0, 1]) await join(`visitor-${node}`, node, qos, profile)
          if (isNodeDown) world.node('node-2').crash('test')
          await world.clock.advance(200)
          clean.disconnect()
          await world.clock.advance(1000)
          if (isNodeDown) await restart(2)
          offline.connect()
          await world.clock.advance(2000)
          assert.equal(countOf('offline'), count)
        })
      }

      for (const node of [0, 1]) {
        it(`goes from an ended session to a full offline member (node ${node})`, async () => {
          await start({ queueBytesMax: 16_000 })
          const full = await joinAndLeave('full', node)
          await report(1, 1, true)
          const clean = await join('clean', 0, 1, { ...hung, cleanStart: true, expirySeconds: 0 }, 0)
          await world.clock.advance(limits.sharedStallMs)
          await report(1, 1, true)
          await join('visitor', node, qos, profile)
          const orphaned = world.receivedBy('clean')
          clean.disconnect()
          await world.clock.advance(1000)
          full.connect()
          await world.clock.advance(2000)
          assert.ok(orphaned.length > 0)
          assert.deepEqual(
            orphaned.filter(payload => !world.receivedBy('full').includes(payload)),
            [],
          )
        })
      }

      it('goes from an outbox to an offline member', async () => {
        await start()
        await joinAndLeave('old', 1)
        world.node('node-1').crash('test')
        await world.clock.advance(200)
        const publisher = await world.connect('publisher', 'node-0')
        for (let i = 0; i < 6; i++) publisher.publish('up/0', 1, { isLarge: true })
        await world.clock.advance(1000)
        await join('visitor', 0, qos, profile, 1000)
        await restart(1)
        await join('new', 2, 1, {}, limits.sharedGraceMs + 2000)
        assert.equal(countOf('new'), 6)
      })
    })
  }

  it('grows at a full member rather than at one that accepts only small packets', async () => {
    await start({ queueBytesMax: 16_000 })
    await join('full', 0, 1, slow(500))
    await join('visitor', 0, 1, { maximumPacketSize: 200 })
    const count = await report(1, 1, true)
    await world.clock.advance(5000)
    assert.equal(countOf('full'), count)
  })

  it('goes from an ended session to a QoS 0 member if the group has no other', async () => {
    await start()
    const clean = await join('clean', 0, 1, { ...hung, cleanStart: true, expirySeconds: 0 })
    const count = await report(1)
    await join('last', 1, 0)
    clean.disconnect()
    await world.clock.advance(1000)
    assert.equal(countOf('last'), count)
  })

  it('leaves a member that returns with a smaller Maximum Packet Size', async () => {
    await start()
    await joinAndLeave('old', 0)
    const count = await report(1, 1, true)
    const other = await joinAndLeave('other', 1)
    await join('old', 0, 1, { maximumPacketSize: 200 }, 1000)
    other.connect()
    await world.clock.advance(2000)
    assertDeliveredOnce(count)
  })

  it('grows at a stalled member rather than at an offline one, which would lose QoS 0 messages', async () => {
    await start()
    await joinAndLeave('offline', 1)
    await join('hung', 0, 1, hung)
    await report(1)
    await world.clock.advance(limits.sharedStallMs + 1500)
    const count = await report(2, 0)
    assert.equal(countOf('hung'), RECEIVE_MAX + count)
  })

  it('stays where it is while all members are busy', async () => {
    await start()
    await joinAndLeave('offline', 2)
    await report(10)
    for (const i of [0, 1, 2]) await join(`busy-${i}`, i % 2, 1, slow(1000))
    await report(30)
    await world.clock.advance(100)
    const before = redispatched()
    await world.clock.advance(5000)
    assert.equal(redispatched(), before)
  })

  for (const sharedStrategy of ['round-robin', 'sticky'] as const) {
    it(`does not circulate while large messages fill a member’s queue but not its window (${sharedStrategy})`, async () => {
      await start({ sharedStrategy, queueBytesMax: 16_000 })
      for (const i of [0, 1, 2]) await joinAndLeave(`old-${i}`, 0)
      const count = await report(1, 1, true)
      await world.clock.advance(limits.sharedGraceMs)
      const before = redispatched()
      await join('new', 1, 1, slow(1500), 20_000)
      assertDeliveredOnce(count)
      assert.equal(redispatched() - before, count)
    })

    it(`moves to a clean session only as it is sent, so that a crash loses no waiting message (${sharedStrategy})`, async () => {
      await start({ sharedStrategy })
      await joinAndLeave('old', 0)
      const count = await report(10)
      await world.clock.advance(limits.sharedGraceMs)
      const clean = await join('clean', 1, 1, { ...hung, cleanStart: true, expirySeconds: 0 }, 2000)
      assert.equal(countOf('clean'), RECEIVE_MAX)
      clean.disableReconnect()
      await restart(1)
      await join('new', 2, 1, {}, 3000)
      assertDeliveredOnce(count)
    })
  }

  it('moves at QoS 2 from restored sessions, on a node that defers their verification', async () => {
    await start({ verificationStep: 1 })
    for (const i of [0, 1, 2]) await joinAndLeave(`old-${i}`, 0, 2)
    await restart(0)
    const count = await report(5, 2)
    await world.clock.advance(1000)
    await restart(0)
    await join('new', 1, 2, {}, 3000)
    assertDeliveredOnce(count)
  })

  it('moves at QoS 2 from a member that unsubscribed before it left, also after a restart', async () => {
    await start()
    const old = await join('old', 0, 2, hung)
    const count = (await report(1)) + (await report(1, 2))
    old.unsubscribe({ group: 'g', filter: 'up/+', qos: 2, barrier: 'all' })
    await world.clock.advance(200)
    old.disconnect()
    await world.clock.advance(2000)
    await restart(0)
    await join('new', 1, 2, {}, limits.sharedGraceMs + 2000)
    assert.equal(countOf('new'), count)
  })

  it('includes the QoS 1 messages in flight to a disconnected member only after the grace period', async () => {
    await start()
    const old = await join('old', 0, 1, hung)
    const count = await report(3)
    old.dropConnection(false)
    await join('new', 1, 1, {}, limits.sharedGraceMs - 200)
    assert.equal(countOf('new'), count - RECEIVE_MAX)
    await world.clock.advance(2000)
    assert.equal(countOf('new'), count)
  })

  it('[MQTT-4.8.2-5] excludes exactly the QoS 2 messages in flight, also after a restart', async () => {
    await start()
    const old = await join('old', 0, 2)
    old.setStalled(true)
    const count = await report(5, 2)
    old.dropConnection(false)
    await world.clock.advance(2000)
    await restart(0)
    await join('new', 1, 2, {}, limits.sharedGraceMs + 2000)
    assert.equal(countOf('new'), count - RECEIVE_MAX)
    old.connect()
    await world.clock.advance(1000)
    assertDeliveredOnce(count)
  })

  it('leaves the messages of a member’s other subscriptions in its session', async () => {
    await start()
    const old = await join('old', 0)
    old.subscribe({ filter: 'up/0', qos: 1, barrier: 'all' })
    old.subscribe({ group: 'other', filter: 'up/1', qos: 1, barrier: 'all' })
    await world.clock.advance(200)
    old.disconnect()
    await world.clock.advance(200)
    const count = await report(10)
    await join('new', 1, 1, {}, 3000)
    old.connect()
    await world.clock.advance(1000)
    assert.deepEqual([countOf('new'), countOf('old')], [count, 20])
  })

  for (const [role, node] of [
    ['source', 0],
    ['destination', 1],
  ] as const) {
    it(`is delivered exactly once at QoS 2 if the ${role} crashes before a move is confirmed`, async () => {
      await start()
      await joinAndLeave('old', 0, 2)
      const count = await report(5, 2)
      await join('new', 1, 2, {}, 0)
      const { orphans } = world.node('node-0').broker!.mqtt.sessions
      for (let step = 0; step < 20_000 && orphans.count === 0; step++) await world.clock.advance(0.1)
      world.conditions.block('node-1', 'node-0')
      await join('other', 2, 2)
      assert.ok(orphans.count > 0 && countOf('new') > 0)
      const restarted = restart(node)
      world.conditions.unblock('node-1', 'node-0')
      await restarted
      assertDeliveredOnce(count)
    })
  }

  it('stays with a sticky member that needs eight seconds from its first acknowledgement on', async () => {
    await start({ sharedStrategy: 'sticky' })
    await join('slow', 0, 1, slow(8000))
    await join('idle', 1)
    const count = await report(4)
    await world.clock.advance(30_000)
    assertDeliveredOnce(count)
    assertKeysAreKept()
  })

  it('stays with a sticky member that is known to need 15 seconds, also after a reconnect', async () => {
    await start({ sharedStrategy: 'sticky' })
    const member = await join('slow', 0, 1, slow(15_000))
    await join('idle', 1)
    let count = await report(1)
    await world.clock.advance(16_000)
    member.disconnect()
    await world.clock.advance(100)
    member.connect()
    await world.clock.advance(500)
    count += await report(3)
    await world.clock.advance(35_000)
    assertDeliveredOnce(count)
    assertKeysAreKept()
  })

  describe('of a sticky member that has needed eight seconds to acknowledge', () => {
    let delayMs: number

    beforeEach(async () => {
      await start({ sharedStrategy: 'sticky' })
      delayMs = 8000
      await join('slow', 0, 1, { answer: () => ({ reasonCode: 0, delayMs }) })
      await join('idle', 1)
      await report(1)
      await world.clock.advance(10_000)
    })

    it('stays while the member keeps that pace', async () => {
      const count = DEVICES + (await report(6))
      await world.clock.advance(40_000)
      assertDeliveredOnce(count)
      assertKeysAreKept()
    })

    it('moves when the member hangs', async () => {
      delayMs = Infinity
      const count = DEVICES + (await report(6))
      await world.clock.advance(20_000)
      assertDeliveredOnce(count)
    })
  })

  for (const sharedStrategy of ['sticky', 'hash-topic'] as const) {
    it(`moves the keys of an idle member past those of a saturated one, in order (${sharedStrategy})`, async () => {
      await start({ sharedStrategy })
      await joinAndLeave('old', 0)
      const count = await report(20)
      await join('saturated', 1, 1, { ...slow(1000), cleanStart: true, expirySeconds: 0 })
      await join('idle', 2, 1, {}, limits.sharedGraceMs + 1000)
      const earlyCount = countOf('idle')
      await world.clock.advance(30_000)
      assert.equal(earlyCount, countOf('idle'))
      assertDeliveredOnce(count)
      assertKeysAreKept()
    })

    it(`keeps each key with one member and in order during a burst, although another is idle (${sharedStrategy})`, async () => {
      await start({ sharedStrategy })
      for (const i of [0, 1, 2, 3]) await join(`member-${i}`, i % 3, 1, i === 0 ? {} : slow(500))
      const count = await report(20)
      await world.clock.advance(12_000)
      assertDeliveredOnce(count)
      assertKeysAreKept()
    })

    it(`follows its keys to the new members after a restart (${sharedStrategy})`, async () => {
      await start({ sharedStrategy })
      await joinAndLeave('old', 0)
      let count = await report(10)
      await restart(0)
      for (const node of [0, 1, 2]) await join(`new-${node}`, node, 1, {}, 0)
      await world.clock.advance(limits.sharedGraceMs + 2000)
      count += await report(1)
      assertDeliveredOnce(count)
      assertKeysAreKept()
    })
  }
})
