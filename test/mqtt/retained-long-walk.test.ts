import assert from 'node:assert/strict'
import type { IPublishPacket } from 'mqtt-packet'
import type { RetainedCursor } from '../../core/ports/retained.ts'
import { MigrationCluster, type MigrationNode } from '../support/migration-cluster.ts'
import type { MemoryClient } from './support/memory-stream.ts'
import { MqttHarness } from './support/mqtt-harness.ts'
import { retainedMessage } from './support/retained-store.ts'

/** Several batches and event loop turns, and more live topics than a replay remembers by name. */
const TOPICS = 2500
const LAST = `s/${TOPICS - 1}`

describe('a long walk over retained messages', () => {
  let harness: MqttHarness
  let reader: MemoryClient
  let cursors: RetainedCursor[]
  let steps: number

  beforeEach(async () => {
    harness = new MqttHarness({
      retainedMessagesMax: 1e6,
      queueMessagesMax: 1e6,
      inflightMax: 100,
      subackBarrier: 'all',
    })
    const { retained } = harness.broker
    for (let i = 0; i < TOPICS; i++) retained.publish(retainedMessage(`s/${i}`, 'stored'))
    cursors = []
    steps = 0
    const open = retained.cursor.bind(retained)
    retained.cursor = filter => {
      const cursor = open(filter)
      const next = cursor.next.bind(cursor)
      cursor.next = () => {
        steps++
        return next()
      }
      cursors.push(cursor)
      return cursor
    }
    reader = await harness.connect('reader')
  })

  const openCursors = (): number => cursors.filter(({ isDone }) => !isDone).length
  const publish = (topic: string, payload: string, retain = true): unknown =>
    harness.broker.publications.publish(retainedMessage(topic, payload, { retain }))
  const subscribe = (client: MemoryClient, topic: string): void =>
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos: 1 }] })

  /** Acknowledges until nothing more arrives, and returns each topic's payloads in order. */
  async function received(): Promise<Map<string, string[]>> {
    await harness.settle()
    const payloads = new Map<string, string[]>()
    for (let count = 0; count < reader.of('publish').length; await harness.settle())
      for (const { topic, payload, messageId = 0 } of reader.of('publish').slice(count)) {
        payloads.set(topic, [...(payloads.get(topic) ?? []), String(payload)])
        reader.send({ cmd: 'puback', messageId })
        count++
      }
    return payloads
  }

  for (const [kind, payload, retain] of [
    ['updates', 'live', true],
    ['deletions', '', true],
    ['messages without RETAIN', 'live', false],
  ] as const)
    it(`delivers ${kind} once, no stored message after them, and every other topic once`, async () => {
      await harness.subscribe(reader, 's/+')
      for (let i = 0; i < TOPICS; i += 2) publish(`s/${i}`, payload, retain)
      const payloads = await received()
      for (let i = 0; i < TOPICS; i++) {
        const changed = i < 100 ? ['stored', payload] : [payload]
        assert.deepEqual(payloads.get(`s/${i}`), i % 2 === 0 ? changed : ['stored'], `s/${i}`)
      }
      assert.equal(openCursors(), 0)
    })

  it('reads the index after the barrier, and sends a value that arrived during it with RETAIN', async () => {
    harness.barrier.isHeld = true
    await harness.subscribe(reader, 'late/#')
    harness.broker.retained.publish(retainedMessage('late/1', 'batched'))
    harness.barrier.asked[0]?.settle(true)
    await harness.settle()
    const [{ payload, retain }] = reader.of('publish') as [IPublishPacket]
    assert.deepEqual([String(payload), retain], ['batched', true])
  })

  it('[MQTT-3.10.4-2] ends at UNSUBSCRIBE, and sends nothing that is published afterwards', async () => {
    await harness.subscribe(reader, '#')
    reader.send({ cmd: 'unsubscribe', messageId: 2, unsubscriptions: ['#'] })
    for (const topic of ['s/200', LAST]) publish(topic, 'later')
    const payloads = await received()
    assert.deepEqual(
      [new Set([...payloads.values()].flat()), payloads.has(LAST), openCursors()],
      [new Set(['stored']), false, 0],
    )
  })

  it('sends a stored message to a client that unsubscribes without waiting for SUBACK', async () => {
    subscribe(reader, LAST)
    reader.send({ cmd: 'unsubscribe', messageId: 2, unsubscriptions: [LAST] })
    assert.deepEqual([...(await received())], [[LAST, ['stored']]])
  })

  it('ends when the session migrates, loses no live message, and starts again with the next SUBSCRIBE', async () => {
    const cluster = new MigrationCluster()
    const [a, b] = (await cluster.start(['a', 'b'], { retainedMessagesMax: TOPICS })) as [
      MigrationNode,
      MigrationNode,
    ]
    for (const { broker } of [a, b])
      for (let i = 0; i < TOPICS; i++) broker.retained.publish(retainedMessage(`s/${i}`, 'stored'))
    const client = a.dial('x')
    await cluster.advance(100)
    subscribe(client, 's/#')
    await cluster.advance(100)
    b.publish(LAST, 'live')
    const moved = cluster.acknowledging(b.dial('x'))
    await cluster.advance(3000)
    const linesOf = (each: MemoryClient): string[] =>
      each.of('publish').map(({ topic, payload }) => `${topic} ${String(payload)}`)
    assert(client.isClosed && linesOf(client).length > 0)
    assert.deepEqual(linesOf(moved), [...linesOf(client), `${LAST} live`])
    moved.received.length = 0
    subscribe(moved, 's/#')
    await cluster.advance(3000)
    assert.deepEqual(
      linesOf(moved),
      Array.from({ length: TOPICS }, (_, i) => `s/${i} stored`),
    )
  })

  it('reads one batch for a subscriber that never reads, however often it subscribes', async () => {
    reader.isStalled = true
    for (let i = 0; i < 300; i++) await harness.subscribe(reader, '#')
    assert.equal(cursors.length, 300)
    assert(steps < 1100 && openCursors() <= 101, `${steps} steps, ${openCursors()} cursors`)
  })

  it('keeps nothing for a thousand subscribers that connect and leave', async () => {
    for (let i = 0; i < 1000; i++) {
      const client = await harness.connect(`visitor-${i}`, { properties: { receiveMaximum: 1 } })
      await harness.subscribe(client, '#')
      assert.equal(client.of('publish').length, 1)
      client.vanish()
    }
    assert.deepEqual([cursors.length, openCursors()], [1000, 0])
  })

  it('shares one budget per event loop turn with other walks, which do not delay a narrow subscription', async () => {
    const clients = []
    for (let i = 0; i < 30; i++) clients.push(await harness.connect(`wide-${i}`))
    for (const client of clients) subscribe(client, '+/+/none')
    subscribe(reader, LAST)
    let stepsAtDelivery = Infinity
    reader.onReceived = ({ cmd }) => {
      if (cmd === 'publish') stepsAtDelivery = steps
    }
    await harness.settle()
    assert(stepsAtDelivery < 3000 && steps > 4500, `${stepsAtDelivery} of ${steps} steps`)
    assert.equal(openCursors(), 0)
  })

  it('expires messages over several turns, and spares one that is replaced meanwhile', async () => {
    const { retained } = harness.broker
    const expiresAtMs = harness.timeline.now() + 1
    for (let i = 0; i < TOPICS; i++) retained.publish(retainedMessage(`s/${i}`, 'brief', { expiresAtMs }))
    await harness.settle()
    retained.sweep()
    assert(retained.count > TOPICS / 2)
    publish(LAST, 'lasting')
    await harness.settle()
    assert.deepEqual([retained.count, retained.get(LAST)?.topic], [1, LAST])
  })
})
