import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import type { QueueLookView, QueuesView, QueueView, RepublishView } from '../../src/schemas/admin/queues.ts'
import { until } from '../support/polling.ts'
import { RawClient } from '../support/raw-client.ts'
import { RealMesh } from '../support/real-mesh.ts'

type Status = NonNullable<QueueView['status']>

/** A partitioned queue as clients and operators see it, on three real nodes. */
describe('a durable queue with partitions', function () {
  this.timeout(30_000)
  let mesh: RealMesh
  const clients: RawClient[] = []
  let lastName = 0

  before(async () => {
    mesh = await RealMesh.start({ store: 'shared', nodeIds: ['node-0', 'node-1', 'node-2'] })
  })
  after(() => mesh.close())
  afterEach(() => {
    for (const client of clients.splice(0)) if (!client.isClosed) client.send({ cmd: 'disconnect' })
  })

  const request = async (method: string, path: string, body?: object): Promise<Response> =>
    await fetch(mesh.node(0).adminUrl + path, {
      method,
      ...(body && { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } }),
    })
  const make = async (options: object = {}): Promise<string> => {
    const name = `p${++lastName}`
    const body = { filters: [`${name}/#`], partitions: 3, ...options }
    const response = await request('PUT', `/api/v1/queues/${name}`, body)
    assert.equal(response.status, 201, await response.clone().text())
    const { status } = (await response.json()) as QueueView
    assert.deepEqual([status?.isRouted, status?.partitions.length], [true, body.partitions])
    return name
  }
  const statusOf = async (name: string): Promise<Status> => {
    const { queues } = (await (await request('GET', '/api/v1/queues')).json()) as QueuesView
    return queues.find(queue => queue.name === name)?.status ?? assert.fail(`${name} has no status`)
  }
  const untilQueue = async (name: string, holds: (status: Status) => boolean): Promise<void> => {
    await until(async () => holds(await statusOf(name)))
  }
  const come = async (node: number, clientId: string, receiveMaximum = 1000): Promise<RawClient> => {
    const client = await RawClient.open(Number(mesh.node(node).mqttAddress.split(':').at(-1)), 5)
    clients.push(client)
    await client.connect({ clientId, properties: { receiveMaximum } })
    return client
  }
  const publish = async (client: RawClient, topic: string, payload: string, key?: string): Promise<void> => {
    const properties = key === undefined ? {} : { properties: { userProperties: { 'partition-key': key } } }
    await client.publishThrough(topic, payload, { qos: 1, ...properties })
  }
  const done = (client: RawClient, messageId = 0, reasonCode = 0): void =>
    client.send({ cmd: 'puback', messageId, reasonCode })
  const numbers = (count: number): number[] => Array.from({ length: count }, (_, number) => number)

  it('uses all nodes and delivers each message once, wherever publishers and consumers connect', async () => {
    const name = await make()
    const publishers = [await come(0, 'p0'), await come(1, 'p1'), await come(2, 'p2')]
    for (const number of numbers(60))
      await publish(publishers[number % 3] as RawClient, `${name}/same`, `m${number}`)
    const { partitions, messages } = await statusOf(name)
    assert.equal(messages, 60)
    assert.deepEqual(partitions.map(({ nodeId }) => nodeId).toSorted(), ['node-0', 'node-1', 'node-2'])
    assert(partitions.every(partition => partition.messages > 0 && partition.messages < 60))
    const got: string[] = []
    for (const node of [0, 1, 2]) {
      const consumer = await come(node, `c${node}`)
      await consumer.subscribe(`$queue/${name}`, { qos: 1 })
      void (async () => {
        for (;;) {
          const { payload, messageId } = await consumer.take('publish')
          got.push(payload.toString())
          done(consumer, messageId)
        }
      })().catch(() => undefined)
    }
    await untilQueue(name, status => status.messages === 0 && status.done === 60)
    assert.deepEqual(got.toSorted(), numbers(60).map(number => `m${number}`).toSorted()) // prettier-ignore
    assert.equal((await statusOf(name)).consumers.length, 3)
  })

  it('delivers the messages of each key in order if it is an ordered queue', async () => {
    const name = await make({ ordered: true })
    const publisher = await come(0, 'publisher')
    for (const number of numbers(40))
      await publish(publisher, `${name}/x`, String(number), `key-${number % 8}`)
    const consumers = [await come(1, 'one'), await come(2, 'other')]
    const got = new Map<number, number[]>()
    for (const consumer of consumers) {
      await consumer.subscribe(`$queue/${name}`, { qos: 1 })
      void (async () => {
        for (;;) {
          const { payload, messageId } = await consumer.take('publish')
          const number = Number(payload.toString())
          got.set(number % 8, [...(got.get(number % 8) ?? []), number])
          done(consumer, messageId)
        }
      })().catch(() => undefined)
    }
    await untilQueue(name, ({ messages }) => messages === 0)
    for (const [key, order] of got) assert.deepEqual(order, numbers(5).map(number => key + 8 * number)) // prettier-ignore
    assert.equal(got.size, 8)
  })

  for (const inflightMax of [1, 5])
    it(`limits a consumer to ${inflightMax} messages in flight across all partitions and delivers every message`, async () => {
      const name = await make({ inflightMax })
      const publisher = await come(0, 'publisher')
      for (const number of numbers(30)) await publish(publisher, `${name}/x`, String(number))
      const consumer = await come(1, 'consumer')
      await consumer.subscribe(`$queue/${name}`, { qos: 1 })
      const held: (number | undefined)[] = []
      for (let count = 0; count < 30; count++) {
        held.push((await consumer.take('publish')).messageId)
        if (count % 10 === 9) assert((await statusOf(name)).inflight <= inflightMax)
        // Two idle partitions may reserve one in-flight slot each, so waiting for `inflightMax` messages before acknowledging could hang.
        if (held.length === Math.max(1, inflightMax - 2)) done(consumer, held.shift())
      }
      for (const messageId of held) done(consumer, messageId)
      await untilQueue(name, ({ messages }) => messages === 0)
    })

  it('gives a busy partition all of a consumer’s in-flight limit except one slot per idle partition', async () => {
    const name = await make({ inflightMax: 6 })
    const consumer = await come(1, 'consumer')
    await consumer.subscribe(`$queue/${name}`, { qos: 1 })
    await untilQueue(name, ({ partitions }) => partitions.every(({ consumers }) => consumers.length === 1))
    const publisher = await come(0, 'publisher')
    for (const number of numbers(10)) await publish(publisher, `${name}/x`, String(number), 'one key')
    // The two idle partitions reserve one of the six in-flight slots each.
    for (let count = 0; count < 4; count++) await consumer.take('publish')
    await consumer.settle()
    assert.equal((await statusOf(name)).inflight, 4)
  })

  it('refuses publications to $queue/NAME only for partitions that are full', async () => {
    const name = await make({ maxBytes: 3 * 2048 })
    const publisher = await come(0, 'publisher')
    const send = async (key: string): Promise<number | undefined> => {
      const properties = { userProperties: { 'partition-key': key } }
      publisher.publish(`$queue/${name}/x`, Buffer.alloc(900), { qos: 1, messageId: 1, properties })
      return (await publisher.take('puback')).reasonCode
    }
    assert.deepEqual([await send('a'), await send('a'), await send('a')], [0, 0, 0x97])
    const others: (number | undefined)[] = []
    for (const key of 'bcdefghijklmnop') others.push(await send(key))
    assert.equal(others.filter(code => code === 0).length, 4)
    const { messages, dropped } = await statusOf(name)
    assert.deepEqual([messages, dropped], [6, 0])
  })

  it('delivers the messages of each key in order to a $stream reader, without removing them', async () => {
    const name = await make()
    const publisher = await come(0, 'publisher')
    for (const number of numbers(30))
      await publish(publisher, `${name}/x`, String(number), `key-${number % 6}`)
    const reader = await come(2, 'reader', 10)
    await reader.subscribe(`$stream/${name}`, { qos: 1 })
    const last = new Map<number, number>()
    for (let count = 0; count < 30; count++) {
      const { payload, messageId } = await reader.take('publish')
      const number = Number(payload.toString())
      assert(number > (last.get(number % 6) ?? -1))
      last.set(number % 6, number)
      done(reader, messageId)
    }
    assert.equal((await statusOf(name)).messages, 30)
  })

  it('lists and republishes dead letters from all partitions', async () => {
    const dead = await make()
    const name = await make({ deadLetters: dead })
    const consumer = await come(1, 'consumer')
    await consumer.subscribe(`$queue/${name}`, { qos: 1 })
    const publisher = await come(0, 'publisher')
    for (const number of numbers(12)) await publish(publisher, `${name}/x`, String(number))
    for (let count = 0; count < 12; count++) done(consumer, (await consumer.take('publish')).messageId, 0x99)
    await untilQueue(dead, ({ messages }) => messages === 12)
    const look = (await (await request('GET', `/api/v1/queues/${dead}/messages`)).json()) as QueueLookView
    assert.deepEqual(new Set(look.messages.map(({ payload }) => Number(payload))), new Set(numbers(12)))
    const back = (await (
      await request('POST', `/api/v1/queues/${dead}/republish`, {})
    ).json()) as RepublishView
    assert.equal(back.published, 12)
    for (let count = 0; count < 12; count++) done(consumer, (await consumer.take('publish')).messageId)
    await untilQueue(name, status => status.messages === 0 && status.done === 12)
  })

  for (const [before, after] of [
    [1, 3],
    [3, 2],
  ] as const)
    it(`keeps each key in order during a resize from ${before} to ${after} partitions if it is an ordered queue`, async () => {
      const name = await make({ ordered: true, partitions: before, inflightMax: 4 })
      const resize = async (partitions: number): Promise<Response> =>
        await request('POST', `/api/v1/queues/${name}/resize`, { partitions })
      const keys = 6
      const publishers = await Promise.all(numbers(keys).map(key => come(key % 3, `p${key}`)))
      const publishSome = async (from: number, to: number): Promise<void> => {
        await Promise.all(
          publishers.map(async (publisher, key) => {
            for (let number = from; number < to; number++)
              await publish(publisher, `${name}/x`, `${key} ${number}`, `key-${key}`)
          }),
        )
      }
      await publishSome(0, 10)
      const publishing = publishSome(10, 60)
      const response = await resize(after)
      assert.equal(response.status, 200, await response.clone().text())
      assert.equal(((await response.json()) as QueueView).partitions, after)
      assert.equal((await resize(5)).status, 409) // The old partitions have not been drained yet.
      const got = new Map<string, number[]>()
      const inflight = new Set<string>()
      const overlapping: string[] = []
      for (const node of [0, 1, 2]) {
        const consumer = await come(node, `c${node}`)
        await consumer.subscribe(`$queue/${name}`, { qos: 1 })
        void (async () => {
          for (;;) {
            const { payload, messageId } = await consumer.take('publish')
            const [key = '', number] = payload.toString().split(' ')
            if (inflight.has(key)) overlapping.push(key)
            inflight.add(key)
            got.set(key, [...(got.get(key) ?? []), Number(number)])
            await delay(1)
            inflight.delete(key)
            done(consumer, messageId)
          }
        })().catch(() => undefined) // `take` rejects when the consumer disconnects
      }
      await publishing
      await publishSome(60, 70)
      await untilQueue(name, ({ messages, partitions }) => messages === 0 && partitions.length === after)
      assert.deepEqual(overlapping, [], 'two messages of one key were in flight at once')
      assert.deepEqual([...got].sort(), numbers(keys).map(key => [String(key), numbers(70)])) // prettier-ignore
    })

  it('discards all partitions when deleted, even if the name is reused', async () => {
    const name = await make()
    const publisher = await come(0, 'publisher')
    for (const number of numbers(9)) await publish(publisher, `${name}/x`, String(number))
    assert.equal((await request('DELETE', `/api/v1/queues/${name}`)).status, 200)
    const again = await request('PUT', `/api/v1/queues/${name}`, { partitions: 2 })
    assert.equal(again.status, 201)
    const { status } = (await again.json()) as QueueView
    assert.deepEqual([status?.messages, status?.partitions.length], [0, 2])
  })
})
