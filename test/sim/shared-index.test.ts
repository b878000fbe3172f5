import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { RemoteInterest } from '../../gossip/remote-interest.ts'
import { AttachedReader } from '../../routing/retained/sharing/attached-reader.ts'
import { brokerMessage } from '../../src/mqtt/own-publications.ts'
import { A0, A1, B0, B1, C0, C1, SharingStage } from './support/sharing-stage.ts'

describe('a retained index that workers share', function () {
  this.timeout(300_000)
  let stage: SharingStage

  before(async () => {
    stage = await SharingStage.start()
  })

  it('has a message on two machines at its PUBACK, and later once per machine', async () => {
    const values = async (): Promise<unknown[]> => {
      const all = []
      for (const worker of [A0, A1, B0, B1, C0, C1]) all.push(await stage.valueOn(worker, 't'))
      return all
    }
    await stage.publishPending()
    assert.deepEqual((await values()).slice(A1), ['new', 'new', undefined, 'old', undefined])
    await stage.pass(15_000)
    assert.deepEqual(await values(), ['new', undefined, 'new', undefined, 'new', undefined])
    const count = stage
      .broker(C1)
      .metrics()
      .find(({ name }) => name === 'retained_messages')
    assert.equal(count?.read(), stage.broker(C0).mqtt.retained.count)
  })

  it('gives a SUBSCRIBE on any worker the acknowledged value or deletion', async () => {
    for (const worker of [A0, A1, C1])
      for (const value of ['new', '']) {
        const topic = `fresh/${worker}/${value}`
        await stage.publish(C0, topic, 'old')
        await stage.beginBatching(A1)
        await stage.publish(A1, topic, value)
        assert.deepEqual(await stage.read(worker, topic), value === '' ? [] : ['stored new'])
      }
  })

  it('sends a message at once to the index of an interested worker, whose next SUBSCRIBE announces nothing', async () => {
    const first = await stage.subscribe(C1, 'known')
    await stage.beginBatching(A1)
    await stage.publish(A1, 'known', 'new')
    assert.equal(await stage.valueOn(C0, 'known'), 'new')
    assert.deepEqual(await stage.read(C1, 'known'), ['stored new'])
    assert.deepEqual(stage.received(first, 'known'), ['live new'])
  })

  it('delivers a message once that is published while a subscription propagates', async () => {
    const client = await stage.connect(C1, 'racing')
    await stage.beginBatching(A1)
    for (let step = 0; step < 20; step++) {
      client.subscribe({ filter: `race/${step}`, qos: 1, barrier: step % 2 === 0 ? 'settled' : 'local' })
      await stage.pass(step)
      await stage.publish(A1, `race/${step}`, 'x')
      await stage.pass(50)
    }
    await stage.pass(2500)
    for (let step = 0; step < 20; step++)
      assert.equal(stage.received(client, `race/${step}`).length, 1, `${step}`)
  })

  it('reports only the matching changes for an unconfirmed subscription, which the source need not know', async () => {
    await stage.beginBatching(A1)
    for (const topic of ['wanted/1', 'unrelated']) await stage.publish(A1, topic, 'new')
    const report = mock.method(AttachedReader.prototype, 'report')
    // Without its reader's deltas, the source learns of the subscription only from the read.
    const deltas = mock.method(RemoteInterest.prototype, 'onDelta', () => undefined)
    try {
      const client = await stage.subscribe(C1, 'wanted/+', 'local')
      await stage.pass(2500)
      const reported = report.mock.calls.map(({ arguments: [topic] }) => topic)
      assert(!reported.includes('unrelated'))
      assert.deepEqual(stage.received(client, 'wanted/1'), ['stored new'])
    } finally {
      for (const method of [report, deltas]) method.mock.restore()
    }
  })

  it('sends the stored messages to a client that unsubscribes without waiting for SUBACK', async () => {
    for (const barrier of ['settled', 'local'] as const) {
      const topics = [`brief/${barrier}/1`, `brief/${barrier}/2`]
      for (const topic of topics) await stage.publish(C0, topic, 'before')
      const client = await stage.connect(C1, `brief-${barrier}`)
      for (const filter of topics) client.subscribe({ filter, qos: 1, barrier })
      for (const filter of topics.toReversed()) client.unsubscribe({ filter, qos: 1, barrier })
      await stage.until(() => client.isSubscribed, 1000)
      for (const topic of topics) await stage.publish(C0, topic, 'after')
      await stage.pass(500)
      for (const topic of topics) assert.deepEqual(stage.received(client, topic), ['stored before'])
    }
  })

  it('is asked for a client’s filters together', async () => {
    const topics = Array.from({ length: 8 }, (_, number) => `together/${number}`)
    for (const topic of topics) await stage.publish(C0, topic, 'x')
    const client = await stage.connect(C1, 'together')
    const { source } = stage.broker(C0).retainedReplication.sharedIndex
    const held = mock.method(source, 'handle', () => true)
    for (const filter of topics) client.subscribe({ filter, qos: 1, barrier: 'local' })
    await stage.pass(100)
    const requests = held.mock.calls.map(call => call.arguments as Parameters<typeof source.handle>)
    held.mock.restore()
    for (const request of requests) source.handle(...request)
    await stage.pass(200)
    assert.equal(requests.filter(([, { type }]) => type === 'read').length, topics.length)
    for (const topic of topics) assert.deepEqual(stage.received(client, topic), ['stored x'])
  })

  it('responds to the queries of its own machine’s workers', async () => {
    const entryOf = mock.method(stage.broker(C0).mqtt.retained, 'entryOf')
    void stage.broker(C1).mqtt.retained.sharing?.findElsewhere('queried')
    await stage.pass(10)
    assert(entryOf.mock.calls.some(call => call.arguments[0] === 'queried'))
    entryOf.mock.restore()
  })

  it('is read in pages, with large payloads from their holders', async () => {
    const payloads = Array.from({ length: 200 }, (_, number) =>
      `${number}`.padEnd(number < 5 ? 5000 : 1000, 'x'),
    )
    for (const [number, payload] of payloads.entries())
      stage.broker(A1).mqtt.publications.publish(brokerMessage(`wide/${number}`, payload, 1, true))
    await stage.pass(100)
    const client = await stage.subscribe(C1, 'wide/#')
    await stage.pass(1000)
    for (const [number, payload] of payloads.entries())
      assert.deepEqual(stage.received(client, `wide/${number}`), [`stored ${payload}`])
  })

  it('reports no missing payload when a large message is replaced while a reader fetches it', async () => {
    const { fetches } = stage.broker(C1).retainedReplication.placement
    const publish = (value: string): void =>
      stage.broker(A1).mqtt.publications.publish(brokerMessage('busy', value.padEnd(5000), 1, true))
    publish('old')
    await stage.pass(4000)
    const delayed: Parameters<typeof fetches.fetch>[] = []
    const fetch = mock.method(fetches, 'fetch', (...request: (typeof delayed)[number]) =>
      delayed.push(request),
    )
    const client = await stage.subscribe(C1, 'busy')
    await stage.pass(200)
    publish('new')
    await stage.pass(200)
    fetch.mock.restore()
    for (const request of delayed) fetches.fetch(...request)
    await stage.pass(200)
    assert.deepEqual(stage.received(client, 'busy'), [`live ${'new'.padEnd(5000)}`])
    assert.deepEqual([fetches.stats.missing, fetches.stats.undelivered], [1, 0])
  })

  it('leaves each worker its own statistics', async () => {
    for (const worker of [C0, C1])
      stage.broker(worker).mqtt.retained.announce(brokerMessage('$SYS/worker', `${worker}`, 0, true))
    assert.deepEqual(await stage.read(C1, '$SYS/worker'), [`stored ${C1}`])
  })

  it('lets a later message win against a clock that jumps, and then stays, 200 ms ahead', async () => {
    await stage.beginBatching(A1)
    for (const nodeId of ['node-0', 'node-0.w1']) stage.world.jumpWallClock(nodeId, 200)
    for (const topic of ['jumped', 'ahead']) {
      await stage.publish(A1, topic, 'offline')
      await stage.pass(5)
      await stage.publish(C1, topic, 'online')
      await stage.pass(6000)
      assert.deepEqual(await stage.read(B1, topic), ['stored online'], topic)
    }
  })
})
