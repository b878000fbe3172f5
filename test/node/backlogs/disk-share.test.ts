import assert from 'node:assert/strict'
import type { QueueOptions } from '../../../core/ports/queues.ts'
import { PAUSE_AT_SHARE_MS } from '../../../core/disk-share.ts'
import type { SimClient } from '../../../sim/clients/sim-client.ts'
import type { WorldOptions } from '../../../sim/world/environment.ts'
import { RESTART_GRACE_MS } from '../../../sim/world/node-options.ts'
import type { BrokerNode } from '../../../src/node/broker-node.ts'
import { ClusterWorld } from '../support/cluster-world.ts'

/** A large message of a simulated client counts about 3,070 bytes, so each floor holds four. */
const FLOORS = { sessionBytes: 12_000, queueBytes: 12_000, outboxBytes: 12_000 }
/** With a backlog of its size set aside for a failover, a quarter of this is a share of about 25 messages. */
const USABLE_BYTES = 300_000
const QUEUE: QueueOptions = { name: 'q', filters: ['a'], inflightMax: 10, ackTimeoutMs: 4000, attemptsMax: 1 }

describe('backlogs that share the disk', function () {
  this.timeout(120_000)
  let world: ClusterWorld
  let publisher: SimClient
  /** How long the publisher has had unanswered messages. */
  let pausedMs: number

  async function start(options: Partial<WorldOptions> = {}, replicationFactor = 1): Promise<void> {
    world = await ClusterWorld.start(replicationFactor, { backlogFloors: FLOORS, ...options }, world => {
      for (const { nodeId } of world.nodes) world.capacityOf(nodeId).usableDiskBytes = USABLE_BYTES
    })
    publisher = await world.connect('p', 'node-0')
    pausedMs = 0
  }

  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  const broker = (nodeId: string): BrokerNode => world.node(nodeId).broker!
  const received = (clientId: string): number[] =>
    world.receivedBy(clientId).map(payload => Number(/\d+/.exec(payload.replace(/^\D*/, ''))?.[0]))
  const acknowledged = (): number[] =>
    world.history.publishes
      .filter(({ acknowledgedMs, isRefused }) => acknowledgedMs !== undefined && isRefused !== true)
      .map(({ sequence }) => sequence)
  const refusedCount = (): number => world.history.publishes.filter(one => one.isRefused === true).length
  const findings = (nodeId: string): string[] =>
    broker(nodeId)
      .healthReport()
      .findings.map(({ kind, detail }) => `${kind}: ${detail}`)
  const ownerOfQueue = (): string =>
    world.nodes.find(node => node.broker!.features.queues.statusOf('q'))!.nodeId
  const otherThan = (nodeId: string): string => world.nodes.find(node => node.nodeId !== nodeId)!.nodeId

  async function offline(clientId: string, nodeId: string, filter = 'a'): Promise<SimClient> {
    const client = await world.subscribe(clientId, nodeId, filter)
    client.disconnect()
    await world.clock.advance(500)
    return client
  }

  async function publish(count: number, intervalMs = 500, topic = 'a'): Promise<void> {
    for (let i = 0; i < count; i++) {
      publisher.publish(topic, 1, { isLarge: true })
      await world.clock.advance(intervalMs)
      if (publisher.outstanding > 0) pausedMs += intervalMs
    }
  }

  async function reconnect(client: SimClient, nodeId?: string): Promise<void> {
    client.connect(nodeId)
    await world.clock.advance(5000)
  }

  describe('a session', () => {
    it('keeps its messages beyond the floor', async () => {
      await start()
      const backend = await offline('backend', 'node-1')
      await publish(20)
      await reconnect(backend)
      assert.equal(received('backend').length, 20)
    })

    it('keeps its oldest messages at its share, and stops neither publishers nor another backlog', async () => {
      await start()
      const abandoned = await offline('abandoned', 'node-1')
      await publish(40)
      const second = await offline('second', 'node-1')
      await publish(15)
      assert.deepEqual([acknowledged().length, pausedMs], [55, 0])
      await reconnect(second)
      await reconnect(abandoned)
      assert.deepEqual(received('second'), acknowledged().slice(40))
      assert.deepEqual(received('abandoned'), acknowledged().slice(0, 25))
    })

    it('is reported with the time that is left, and then as full', async () => {
      await start()
      await offline('backend', 'node-1')
      await publish(5, 10_000)
      assert.deepEqual(findings('node-1'), [])
      await publish(7, 10_000)
      assert.match(
        findings('node-1').join(),
        /^backlog-growing: the session of backend .* full in about 2m \d+s/,
      )
      await publish(14)
      assert.match(findings('node-1').join(), /^backlog-full: the session of backend .* misses new messages/)
      assert.match(findings('node-1')[1] ?? '', /^messages-lost: .* for the client backend/)
    })

    it('keeps its whole backlog when it migrates to a node with a smaller share', async () => {
      await start()
      const backend = await offline('backend', 'node-1')
      await publish(20)
      world.capacityOf('node-2').usableDiskBytes = 0
      await world.clock.advance(2000)
      await reconnect(backend, 'node-2')
      assert.deepEqual(received('backend'), acknowledged())
    })

    it('gets every new message, in order, while it migrates from a node where it is at its share', async () => {
      await start()
      const backend = await offline('backend', 'node-1')
      await publish(20)
      world.capacityOf('node-1').usableDiskBytes = 0
      await world.clock.advance(2000)
      world.node('node-2').disk.writeMs = 50 // messages still reach the previous owner meanwhile
      backend.connect('node-2')
      await world.clock.advance(20)
      await publish(3, 20)
      await world.clock.advance(5000)
      assert.deepEqual(received('backend'), acknowledged())
    })

    it('misses nothing while its previous owner cannot pass on more than its share', async () => {
      await start()
      const backend = await offline('backend', 'node-1')
      world.capacityOf('node-2').usableDiskBytes = 100 * USABLE_BYTES
      world.conditions.block('node-2', 'node-0') // the publisher's node keeps the old route
      world.conditions.block('node-0', 'node-2')
      backend.connect('node-2')
      await world.clock.advance(1000)
      world.conditions.block('node-1', 'node-2')
      await publish(200)
      world.conditions.unblock('node-1', 'node-2')
      world.conditions.unblock('node-2', 'node-0')
      world.conditions.unblock('node-0', 'node-2')
      await world.clock.advance(20_000)
      assert.deepEqual(received('backend'), acknowledged())
    })

    it('is limited by the disk of its replica host', async () => {
      await start({ nodes: 2 }, 2)
      world.capacityOf('node-1').usableDiskBytes = 100 * USABLE_BYTES
      const backend = await offline('backend', 'node-1')
      await publish(60)
      await reconnect(backend)
      assert.ok(received('backend').length >= 20 && received('backend').length <= 28)
    })

    it('drops messages at a limit that the operator has set', async () => {
      await start({ queueBytesMax: 10_000 })
      const backend = await offline('backend', 'node-1')
      await publish(10)
      await reconnect(backend)
      assert.deepEqual(received('backend'), [1, 2, 3])
    })
  })

  describe('a queue', () => {
    async function startQueue(options: Partial<QueueOptions> = {}, isPublisherRemote = true): Promise<void> {
      await start({ queues: [{ ...QUEUE, ...options }] })
      publisher.disconnect()
      publisher = await world.connect('q-p', isPublisherRemote ? otherThan(ownerOfQueue()) : ownerOfQueue())
    }

    async function read(clientId: string, filter: string): Promise<number[]> {
      const client = await world.subscribe(clientId, 'node-0', filter, { cleanStart: true, expirySeconds: 0 })
      await world.clock.advance(3000)
      client.disconnect()
      await world.clock.advance(500)
      return received(clientId)
    }

    for (const isRemote of [false, true])
      it(`pauses and then refuses a ${isRemote ? 'remote' : 'local'} publisher at its share, and drops nothing`, async () => {
        await startQueue({}, isRemote)
        await publish(60)
        assert.ok(Math.abs(pausedMs - PAUSE_AT_SHARE_MS) <= 1500, `paused for ${pausedMs} ms`)
        assert.ok(refusedCount() > 0 && acknowledged().length >= 24)
        assert.match(findings(ownerOfQueue()).join(), /^backlog-full: the queue q .* refuses its publishers/)
        assert.deepEqual(await read('consumer', '$queue/q'), acknowledged())
        const refusedBefore = refusedCount()
        await publish(5)
        assert.equal(refusedCount(), refusedBefore)
      })

    it('disconnects an MQTT 3 publisher at its share, which loses nothing', async () => {
      await startQueue()
      publisher = await world.connect('old', 'node-0', { version: 4 })
      await publish(60)
      assert.ok(acknowledged().length < world.history.publishes.length)
      const consumed = new Set(await read('consumer', '$queue/q'))
      assert.ok(acknowledged().every(sequence => consumed.has(sequence)))
    })

    for (const name of ['q', 'q@billing'])
      it(`keeps every message for the first consumer of ${name}, although it was read as a stream`, async () => {
        await start({ queues: [{ ...QUEUE, name }] })
        await read('inspector', `$stream/${name}`)
        await publish(60)
        assert.deepEqual(await read('consumer', `$queue/${name}`), acknowledged())
        assert.ok(refusedCount() > 0)
      })

    for (const topic of ['a', '$queue/q/a'])
      it(`is trimmed with streamOnly, and refuses no publisher to ${topic}, even before its first reader`, async () => {
        await startQueue({ streamOnly: true })
        await publish(60, 500, topic)
        assert.deepEqual([acknowledged().length, pausedMs, findings(ownerOfQueue())], [60, 0, []])
        assert.deepEqual(await read('reader', '$stream/q'), acknowledged().slice(-25))
      })

    it('refuses no direct publisher at its maxBytes with streamOnly', async () => {
      await startQueue({ streamOnly: true, maxBytes: 10_000 })
      await publish(10, 500, '$queue/q/a')
      assert.deepEqual(await read('reader', '$stream/q'), [8, 9, 10])
    })

    it('accepts publishers again when an update makes it streamOnly at its share', async () => {
      await startQueue()
      await publish(50)
      const refusedBefore = refusedCount()
      assert.ok(refusedBefore > 0)
      void broker('node-0').features.queues.update('q', { streamOnly: true })
      await world.clock.advance(3000)
      await publish(30)
      assert.equal(refusedCount(), refusedBefore)
      assert.deepEqual(await read('reader', '$stream/q'), acknowledged().slice(30))
    })

    it('lets no consumer remove messages with streamOnly', async () => {
      await startQueue({ streamOnly: true })
      await publish(3)
      assert.deepEqual(await read('consumer', '$queue/q'), [])
      assert.deepEqual(await read('reader', '$stream/q'), [1, 2, 3])
    })

    it('drops its oldest messages at a limit that the operator has set', async () => {
      await startQueue({ maxBytes: 10_000 })
      await publish(10)
      assert.deepEqual(await read('consumer', '$queue/q'), [8, 9, 10])
      const warnings = world.trace.lines.filter(line => line.includes(' warn: '))
      assert.match(warnings.join(), /the queue q is full: dropping its oldest messages/)
      assert.doesNotMatch(warnings.join(), /client\.too-slow/)
    })
  })

  describe('an outbox', () => {
    it('pauses and then refuses publishers at its share, and drops nothing', async () => {
      await start()
      const backend = await offline('backend', 'node-1')
      world.capacityOf('node-1').usableDiskBytes = Infinity
      world.node('node-1').shouldRestart = false
      world.node('node-1').crash('killed')
      await world.clock.advance(15_000)
      await publish(60)
      assert.ok(Math.abs(pausedMs - PAUSE_AT_SHARE_MS) <= 1500, `paused for ${pausedMs} ms`)
      assert.ok(refusedCount() > 0 && acknowledged().length >= 24)
      assert.match(findings('node-0').join(), /backlog-full: the outbox for node-1/)
      world.node('node-1').boot()
      await world.clock.advance(10_000)
      await publish(1)
      await reconnect(backend)
      assert.deepEqual(received('backend'), acknowledged())
      assert.equal(acknowledged().at(-1), world.history.publishes.length)
    })

    it('makes publishers wait at the operator’s limit during a planned restart, and drops only afterwards', async () => {
      await start({ outboxMessagesMax: 3 })
      await offline('backend', 'node-1')
      broker('node-1').coordinator.presence.describe({ state: 'draining' })
      await world.clock.advance(500)
      void broker('node-1').stop()
      await world.clock.advance(500)
      await publish(10)
      assert.deepEqual([acknowledged(), broker('node-0').forwarder.stats.outboxDropped], [[1, 2, 3], 0])
      await world.clock.advance(RESTART_GRACE_MS)
      assert.deepEqual([acknowledged().length, broker('node-0').forwarder.stats.outboxDropped], [10, 7])
    })

    it('refuses no message that the offline node has no subscriber for', async () => {
      await start()
      await offline('backend', 'node-1')
      world.node('node-1').shouldRestart = false
      world.node('node-1').crash('killed')
      await world.clock.advance(15_000)
      await publish(60)
      const refusedBefore = refusedCount()
      publisher.publish('b', 1)
      await world.clock.advance(100)
      assert.deepEqual(
        [refusedCount(), acknowledged().at(-1)],
        [refusedBefore, world.history.publishes.length],
      )
    })
  })
})
