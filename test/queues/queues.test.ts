import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { promisify } from 'node:util'
import { runInNewContext } from 'node:vm'
import type { IClientOptions } from 'mqtt'
import type { IPublishPacket } from 'mqtt-packet'
import type { QueueLookView, QueuesView, QueueView, RepublishView } from '../../src/schemas/admin/queues.ts'
import { eventually, polling, until } from '../support/polling.ts'
import { RawClient } from '../support/raw-client.ts'
import { RealMesh } from '../support/real-mesh.ts'

const run = promisify(execFile)

type Version = 4 | 5

function attemptOf({ properties }: IPublishPacket): unknown {
  return properties?.userProperties?.['attempt']
}

/** Durable queues as clients and operators see them, on two real nodes. */
describe('a durable queue', function () {
  this.timeout(30_000)
  let mesh: RealMesh
  const clients: RawClient[] = []
  let lastName = 0

  before(async () => (mesh = await RealMesh.start({ store: 'shared', nodeIds: ['node-0', 'node-1'] })))
  after(() => mesh.close())
  afterEach(async () => {
    for (const client of clients.splice(0)) if (!client.isClosed) client.send({ cmd: 'disconnect' })
    await delay(1)
  })

  const portOf = (node: number): number => Number(mesh.node(node).mqttAddress.split(':').at(-1))
  const come = async (
    node: number,
    clientId: string,
    version: Version = 5,
    receiveMaximum = 100,
  ): Promise<RawClient> => {
    const client = await RawClient.open(portOf(node), version)
    clients.push(client)
    const properties = version === 5 ? { properties: { receiveMaximum } } : {}
    await client.connect({ clientId, ...properties })
    return client
  }
  const request = async (method: string, path: string, body?: object): Promise<Response> =>
    await fetch(mesh.node(0).adminUrl + path, {
      method,
      ...(body && { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } }),
    })
  /** Creates a queue for the topics below its name. */
  const make = async (options: object = {}): Promise<string> => {
    const name = `q${++lastName}`
    const response = await request('PUT', `/api/v1/queues/${name}`, { filters: [`${name}/#`], ...options })
    assert.equal(response.status, 201, await response.clone().text())
    assert.equal(((await response.json()) as QueueView).status?.isRouted, true)
    return name
  }
  /** Waits if the queue's node does not respond in time, or the queue is migrating. */
  const statusOf = (name: string): Promise<NonNullable<QueueView['status']>> =>
    eventually(async () => {
      const { queues } = (await (await request('GET', '/api/v1/queues')).json()) as QueuesView
      return queues.find(queue => queue.name === name)?.status ?? assert.fail(`${name} has no status`)
    })
  const untilQueue = async (
    name: string,
    holds: (status: NonNullable<QueueView['status']>) => boolean,
  ): Promise<void> => {
    await until(async () => holds(await statusOf(name)))
  }
  const done = (client: RawClient, messageId = 0, reasonCode = 0): void =>
    client.send({ cmd: 'puback', messageId, reasonCode })

  describe('whose consumer unsubscribes before its PUBACK', () => {
    const options = { properties: { receiveMaximum: 1, sessionExpiryInterval: 60 }, clean: false }
    const connect = async (clientId: string, node: number): Promise<RawClient> => {
      const client = await RawClient.open(portOf(node), 5)
      clients.push(client)
      await client.connect({ clientId, ...options })
      return client
    }
    const unsubscribed = async (node: number) => {
      const name = await make()
      await (await come(0, 'publisher')).publishThrough(`${name}/x`, 'work', { qos: 1 })
      const consumer = await connect(name, node)
      await consumer.subscribe(`$queue/${name}`, { qos: 1 })
      const { messageId } = await consumer.take('publish')
      consumer.send({ cmd: 'unsubscribe', messageId: 5, unsubscriptions: [`$queue/${name}`] })
      await consumer.take('unsuback')
      await untilQueue(name, ({ consumers }) => consumers.length === 0)
      return { name, consumer, messageId }
    }

    for (const node of [0, 1]) {
      it(`[MQTT-3.3.4-9] stays within the Receive Maximum after a new SUBSCRIBE on node ${node}`, async () => {
        const { name, consumer, messageId } = await unsubscribed(node)
        await consumer.subscribe(`$queue/${name}`, { qos: 1 })
        await (await come(0, 'publisher')).publishThrough(`${name}/x`, 'more', { qos: 1 })
        await untilQueue(name, ({ consumers }) => consumers.length === 1)
        assert.deepEqual(await consumer.drainPayloads(), [])
        done(consumer, messageId)
        await consumer.take('publish')
        assert.equal((await statusOf(name)).done, 0)
      })
    }

    it('frees the packet identifier when the connection ends', async () => {
      const { name, consumer } = await unsubscribed(0)
      await consumer.disconnect()
      const resumed = await connect(name, 0)
      await resumed.subscribe(`$queue/${name}`, { qos: 1 })
      assert.equal((await resumed.take('publish')).payload.toString(), 'work')
    })
  })

  for (const node of [0, 1]) {
    it(`stores messages without a consumer and delivers them in order to a consumer on node ${node}`, async () => {
      const name = await make()
      const publisher = await come(0, 'publisher')
      for (const [index, qos] of ([0, 1, 2, 1] as const).entries())
        await publisher.publishThrough(`${name}/${index}`, `m${index}`, { qos, messageId: index + 1 })
      await untilQueue(name, ({ messages }) => messages === 4)
      const consumer = await come(node, 'consumer')
      assert.deepEqual((await consumer.subscribe(`$queue/${name}`, { qos: 1 })).granted, [1])
      for (const index of [0, 1, 2, 3]) {
        const message = await consumer.take('publish')
        assert.deepEqual(
          [message.topic, message.payload.toString(), message.qos],
          [`${name}/${index}`, `m${index}`, 1],
        )
        assert.equal(attemptOf(message), '1')
        done(consumer, message.messageId)
      }
      await untilQueue(name, ({ messages, done: count }) => messages === 0 && count === 4)
    })
  }

  it('distributes messages among consumers on different nodes', async () => {
    const name = await make({ inflightMax: 1 })
    const [one, other] = [await come(0, 'one'), await come(1, 'other', 4)]
    for (const consumer of [one, other]) await consumer.subscribe(`$queue/${name}`, { qos: 1 })
    await untilQueue(name, ({ consumers }) => consumers.length === 2)
    const publisher = await come(1, 'publisher')
    for (const index of [0, 1])
      await publisher.publishThrough(`${name}/x`, `m${index}`, { qos: 1, messageId: index + 1 })
    const payloads = [await one.take('publish'), await other.take('publish')].map(({ payload }) =>
      payload.toString(),
    )
    assert.deepEqual(payloads.toSorted(), ['m0', 'm1'])
  })

  it('retries a message refused with PUBACK 0x80 and dead-letters it after attemptsMax', async () => {
    const dead = await make()
    const name = await make({ attemptsMax: 2, deadLetters: dead })
    const consumer = await come(0, 'consumer')
    await consumer.subscribe(`$queue/${name}`, { qos: 1 })
    const publisher = await come(0, 'publisher')
    await publisher.publishThrough(`${name}/x`, 'poison', { qos: 1 })
    for (const attempt of ['1', '2']) {
      const message = await consumer.take('publish')
      assert.equal(attemptOf(message), attempt)
      done(consumer, message.messageId, 0x80)
    }
    await untilQueue(dead, ({ messages }) => messages === 1)
    assert.deepEqual((await statusOf(name)).messages, 0)
    const undertaker = await come(1, 'undertaker')
    await undertaker.subscribe(`$queue/${dead}`, { qos: 1 })
    const letter = await undertaker.take('publish')
    assert.deepEqual([letter.topic, letter.payload.toString()], [`${name}/x`, 'poison'])
  })

  it('lists its first messages, and republishes dead letters', async () => {
    const dead = await make()
    const name = await make({ deadLetters: dead })
    const publisher = await come(1, 'publisher')
    await publisher.publishThrough(`${name}/x`, 'one', { qos: 1 })
    await publisher.publishThrough(`${name}/x`, Buffer.of(0xff), { qos: 1 })
    const consumer = await come(0, 'consumer')
    await consumer.subscribe(`$queue/${name}`, { qos: 1 })
    for (let count = 0; count < 2; count++) done(consumer, (await consumer.take('publish')).messageId, 0x99)
    await untilQueue(dead, ({ messages }) => messages === 2)
    const look = (await (await request('GET', `/api/v1/queues/${dead}/messages`)).json()) as QueueLookView
    assert.deepEqual(
      look.messages.map(({ payload, encoding, state, attempts }) => [payload, encoding, state, attempts]),
      [
        ['one', 'text', 'waiting', 0],
        ['/w==', 'base64', 'waiting', 0],
      ],
    )
    const back = (await (
      await request('POST', `/api/v1/queues/${dead}/republish`, {})
    ).json()) as RepublishView
    assert.equal(back.published, 2)
    assert.equal((await consumer.take('publish')).topic, `${name}/x`)
    assert.equal((await statusOf(dead)).messages, 0)
    assert((await statusOf(name)).oldestMs !== null)
  })

  it('dead-letters a message rejected with PUBACK 0x99 immediately', async () => {
    const dead = await make()
    const name = await make({ deadLetters: dead })
    const consumer = await come(1, 'consumer')
    await consumer.subscribe(`$queue/${name}`, { qos: 1 })
    await (await come(0, 'publisher')).publishThrough(`${name}/x`, 'nonsense', { qos: 1 })
    done(consumer, (await consumer.take('publish')).messageId, 0x99)
    await untilQueue(dead, ({ messages }) => messages === 1)
  })

  it('delivers one message per key at a time when ordered, without blocking other keys', async () => {
    const name = await make({ ordered: true })
    const publisher = await come(0, 'publisher')
    const keys = ['a', 'a', 'b', undefined, undefined]
    for (const [index, key] of keys.entries()) {
      const properties = key === undefined ? {} : { properties: { userProperties: { 'partition-key': key } } }
      const topic = key === undefined ? `${name}/same` : `${name}/${index}`
      await publisher.publishThrough(topic, `m${index}`, { qos: 1, messageId: index + 1, ...properties })
    }
    const consumer = await come(1, 'consumer')
    await consumer.subscribe(`$queue/${name}`, { qos: 1 })
    const first = [
      await consumer.take('publish'),
      await consumer.take('publish'),
      await consumer.take('publish'),
    ]
    assert.deepEqual(first.map(({ payload }) => payload.toString()), ['m0', 'm2', 'm3']) // prettier-ignore
    await consumer.settle()
    const [a, b, same] = first.map(({ messageId }) => messageId)
    done(consumer, a, 0x80) // The message is retried before the next one with the same key.
    done(consumer, b)
    done(consumer, same)
    const rest: string[] = []
    while (rest.length < 3) {
      const { payload, messageId } = await consumer.take('publish')
      rest.push(payload.toString())
      done(consumer, messageId)
    }
    assert.deepEqual(rest, ['m4', 'm0', 'm1'])
    await untilQueue(name, ({ messages }) => messages === 0)
  })

  describe('with consumer groups', () => {
    const inGroup = (group: string) => ({ properties: { userProperties: { 'consumer-group': group } } })
    const take = async (client: RawClient): Promise<string> => {
      const { topic, payload, messageId } = await client.take('publish')
      done(client, messageId)
      return `${topic} ${payload.toString()}`
    }
    const makeGroups = async (options: object = {}): Promise<string> => {
      const name = await make()
      for (const group of ['a', 'b']) {
        const body = { filters: [`${name}/#`], ...options }
        assert.equal((await request('PUT', `/api/v1/queues/${name}@${group}`, body)).status, 201)
      }
      return name
    }

    it('delivers every message to one consumer of each group', async () => {
      const name = await makeGroups({ inflightMax: 1 })
      const consumers = [await come(0, 'a1'), await come(1, 'a2'), await come(1, 'b1')] as const
      for (const [index, group] of ['a', 'a', 'b'].entries())
        await consumers[index]?.subscribe(`$queue/${name}/#`, { qos: 1, ...inGroup(group) })
      const old = await come(0, 'b2', 4)
      await old.subscribe(`$queue/${name}@b`, { qos: 1 })
      const publisher = await come(0, 'publisher')
      await publisher.publishThrough(`${name}/x`, 'routed', { qos: 1, messageId: 1 })
      await publisher.publishThrough(`$queue/${name}/y`, 'direct', { qos: 1, messageId: 2 })
      const [a1, a2, b1] = consumers
      const prefix = `$queue/${name}/`
      const both = [`${prefix}${name}/x routed`, `${prefix}y direct`]
      assert.deepEqual([await take(a1), await take(a2)].toSorted(), both)
      const b = [await take(b1), await take(old)]
      assert.deepEqual(b.map(text => (text.startsWith(prefix) ? text : prefix + text)).toSorted(), both)
      await untilQueue(name, ({ messages }) => messages === 2) // The base queue has no consumer, so it keeps both.
    })

    it('drops and counts messages of a full group without refusing the publisher', async () => {
      const name = await makeGroups({ maxBytes: 4096 })
      const publisher = await come(0, 'publisher')
      for (let index = 0; index < 5; index++) {
        publisher.publish(`$queue/${name}/x`, Buffer.alloc(1000), { qos: 1, messageId: index + 1 })
        assert.equal((await publisher.take('puback')).reasonCode, 0)
      }
      for (const group of ['a', 'b']) {
        const { messages, dropped } = await statusOf(`${name}@${group}`)
        assert.deepEqual([messages, dropped], [3, 2])
      }
    })

    it('moves a client to the group of its latest SUBSCRIBE, and removes the client on UNSUBSCRIBE', async () => {
      const name = await makeGroups()
      const consumer = await come(1, 'consumer')
      const countOf = async (group: string) => (await statusOf(`${name}@${group}`)).consumers.length
      for (const [group, counts] of [
        ['a', [1, 0]],
        ['b', [0, 1]],
      ] as const) {
        // prettier-ignore
        await consumer.subscribe(`$queue/${name}`, { qos: 1, ...inGroup(group) })
        await untilQueue(`${name}@${group}`, ({ consumers }) => consumers.length === 1)
        assert.deepEqual([await countOf('a'), await countOf('b')], counts)
      }
      consumer.send({ cmd: 'unsubscribe', messageId: 5, unsubscriptions: [`$queue/${name}`] })
      assert.deepEqual((await consumer.take('unsuback')).granted, [0])
      await untilQueue(`${name}@b`, ({ consumers }) => consumers.length === 0)
    })

    it('republishes the dead letters of a group to that group and no other', async () => {
      const dead = await make()
      const name = await makeGroups({ deadLetters: dead })
      const [a, b] = [await come(0, 'a'), await come(1, 'b')]
      await a.subscribe(`$queue/${name}`, { qos: 1, ...inGroup('a') })
      await b.subscribe(`$queue/${name}`, { qos: 1, ...inGroup('b') })
      const publisher = await come(0, 'publisher')
      await publisher.publishThrough(`${name}/x`, 'work', { qos: 1 })
      await take(b)
      done(a, (await a.take('publish')).messageId, 0x99)
      await untilQueue(dead, ({ messages }) => messages === 1)
      assert.equal((await request('POST', `/api/v1/queues/${dead}/republish`, {})).status, 200)
      assert.equal(await take(a), `${name}/x work`)
      // A dead letter republished to group b would arrive before this message.
      await publisher.publishThrough(`${name}/x`, 'next', { qos: 1 })
      assert.equal(await take(b), `${name}/x next`)
      await untilQueue(`${name}@b`, ({ messages }) => messages === 0)
      assert.equal((await statusOf(`${name}@b`)).done, 2)
    })

    it('refuses undeclared groups and invalid group names', async () => {
      const name = await makeGroups()
      const client = await come(0, 'client')
      for (const group of ['c', 'a@b', '', 'a/b', '#'])
        assert.deepEqual(
          (await client.subscribe(`$queue/${name}`, { qos: 1, ...inGroup(group) })).granted,
          [0x8f],
        )
      assert.equal((await request('PUT', `/api/v1/queues/${name}@a@b`, {})).status, 400)
      assert.equal((await request('PUT', '/api/v1/queues/other', { deadLetters: `${name}@a` })).status, 400)
    })
  })

  describe('that receives publications to $ack, $nack or $reject', () => {
    const idOf = ({ properties }: IPublishPacket): string =>
      String(properties?.userProperties?.['message-id'])
    const say = async (client: RawClient, name: string, what: string, id: string, qos: 0 | 1 | 2 = 1) => {
      const properties = { userProperties: { 'message-id': id } }
      client.publish(`$queue/${name}/$${what}`, '', { qos, messageId: 9, properties })
      if (qos === 0) return undefined
      const { reasonCode } = qos === 1 ? await client.take('puback') : await client.take('pubrec')
      if (qos === 2 && reasonCode === 0) {
        client.send({ cmd: 'pubrel', messageId: 9 })
        assert.equal((await client.take('pubcomp')).reasonCode, 0)
      }
      return reasonCode
    }
    const takeTwo = async (client: RawClient): Promise<[IPublishPacket, IPublishPacket]> => {
      const both = [await client.take('publish'), await client.take('publish')] as const
      for (const { messageId } of both) done(client, messageId)
      return [...both]
    }

    for (const node of [0, 1])
      it(`completes messages on $ack in any order, and not on PUBACK, with ackTopics and a consumer on node ${node}`, async () => {
        const name = await make({ ackTopics: true, ackTimeoutMs: 2000 })
        const consumer = await come(node, 'consumer')
        await consumer.subscribe(`$queue/${name}`, { qos: 1 })
        const publisher = await come(0, 'publisher')
        for (const number of [1, 2]) await publisher.publishThrough(`${name}/x`, `m${number}`, { qos: 1 })
        const [one, two] = await takeTwo(consumer)
        await consumer.settle()
        assert.equal((await statusOf(name)).inflight, 2)
        assert.equal(await say(consumer, name, 'ack', idOf(two), 2), 0)
        await untilQueue(name, ({ messages }) => messages === 1)
        // m1 times out although the later m2 was acknowledged.
        const again = await consumer.take('publish')
        done(consumer, again.messageId)
        assert.deepEqual([again.payload.toString(), attemptOf(again)], ['m1', '2'])
        assert.equal(idOf(again), idOf(one))
        await say(consumer, name, 'ack', idOf(again), 0)
        await untilQueue(name, ({ messages, done: count }) => messages === 0 && count === 2)
      })

    it('retries a message on $nack and dead-letters it on $reject, with ackTopics', async () => {
      const dead = await make()
      const name = await make({ ackTopics: true, deadLetters: dead })
      const consumer = await come(1, 'consumer')
      await consumer.subscribe(`$queue/${name}`, { qos: 1 })
      await (await come(0, 'publisher')).publishThrough(`${name}/x`, 'work', { qos: 1 })
      const first = await consumer.take('publish')
      assert.equal(await say(consumer, name, 'nack', idOf(first)), 0) // The $nack precedes the consumer's PUBACK.
      done(consumer, first.messageId)
      const again = await consumer.take('publish')
      done(consumer, again.messageId)
      assert.equal(attemptOf(again), '2')
      assert.equal(await say(consumer, name, 'reject', idOf(again)), 0)
      await untilQueue(dead, ({ messages }) => messages === 1)
      assert.equal(await say(consumer, name, 'reject', idOf(again)), 0x83)
      assert.equal(await say(consumer, name, 'ack', 'nonsense'), 0x83)
      const old = await come(0, 'old', 4)
      assert.deepEqual((await old.subscribe(`$queue/${name}`, { qos: 1 })).granted, [0x80])
    })

    it('does not enqueue them, even without ackTopics', async () => {
      const name = await make()
      const client = await come(0, 'client')
      assert.equal(await say(client, name, 'ack', 'x'), 0)
      assert.equal(await say(client, name, 'nack', 'x'), 0x83)
      assert.equal(await say(client, name, 'reject', 'x', 2), 0x83)
      const old = await come(1, 'old', 4)
      old.publish(`$queue/${name}/$reject`, '', { qos: 1, messageId: 5 })
      await old.take('puback')
      assert.equal((await statusOf(name)).messages, 0)
    })
  })

  describe('as a stream', () => {
    const from = (offset: string) => ({ properties: { userProperties: { 'stream-offset': offset } } })
    const read = async (client: RawClient, count: number): Promise<string[]> => {
      const payloads: string[] = []
      while (payloads.length < count) {
        const { payload, messageId } = await client.take('publish')
        payloads.push(payload.toString())
        done(client, messageId)
      }
      return payloads
    }

    for (const node of [0, 1])
      it(`delivers messages from the earliest or latest offset to readers on node ${node} without removing them`, async () => {
        const name = await make()
        const publisher = await come(0, 'publisher')
        const publish = (payload: string) => publisher.publishThrough(`${name}/x`, payload, { qos: 1 })
        for (let number = 0; number < 30; number++) await publish(`m${number}`)
        const [early, late, old] = [
          await come(node, 'early'),
          await come(node, 'late'),
          await come(node, 'old', 4),
        ]
        await early.subscribe(`$stream/${name}`, { qos: 1, ...from('earliest') })
        await late.subscribe(`$stream/${name}`, { qos: 1, ...from('latest') })
        await old.subscribe(`$stream/${name}/#`, { qos: 1 })
        await untilQueue(name, ({ consumers }) => consumers.filter(({ isReader }) => isReader).length === 3)
        await publish('new')
        const all = [...Array.from({ length: 30 }, (_, number) => `m${number}`), 'new']
        assert.deepEqual(await read(early, 31), all)
        assert.deepEqual(await read(late, 1), ['new'])
        const first = await old.take('publish')
        assert.deepEqual([first.topic, first.payload.toString()], [`$stream/${name}/${name}/x`, 'm0'])
        assert.equal((await statusOf(name)).messages, 31)
      })

    it('gives every message an offset, and starts a reader at the message with the requested offset', async () => {
      const name = await make()
      const publisher = await come(1, 'publisher')
      await publisher.publishThrough(`${name}/x`, 'one', { qos: 1 })
      await publisher.publishThrough(`${name}/x`, 'two', { qos: 1 })
      const reader = await come(0, 'reader')
      await reader.subscribe(`$stream/${name}`, { qos: 1 })
      const first = await reader.take('publish')
      assert.match(String(first.properties?.userProperties?.['stream-offset']), /^[0-9]{16}$/)
      done(reader, first.messageId)
      const offset = String((await reader.take('publish')).properties?.userProperties?.['stream-offset'])
      const next = await come(0, 'next')
      await next.subscribe(`$stream/${name}`, { qos: 1, ...from(offset) })
      assert.deepEqual(await read(next, 1), ['two'])
    })

    it('refuses invalid offsets, unknown queues and publications to $stream', async () => {
      const name = await make()
      const client = await come(0, 'client')
      for (const offset of ['first', '-1', '1.5', '', '99999999999999999'])
        assert.deepEqual(
          (await client.subscribe(`$stream/${name}`, { qos: 1, ...from(offset) })).granted,
          [0x8f],
        )
      assert.deepEqual((await client.subscribe('$stream/nobody-knows-it', { qos: 1 })).granted, [0x8f])
      client.publish(`$stream/${name}/x`, 'm', { qos: 1, messageId: 3 })
      assert.equal((await client.take('puback')).reasonCode, 0x90)
    })
  })

  it('rejects an invalid name or option and explains why', async () => {
    for (const [name, options, message] of [
      ['<b>', {}, /name: expected 1–64 of/],
      ['a/+', {}, /name: expected/],
      ['%23', {}, /name: expected/],
      ['good', { filters: ['$SYS/#'] }, /filters.0: expected a topic filter that does not begin with \$/],
      ['good', { filters: ['a/#/b'] }, /filters.0: the topic filter misuses a wildcard/],
      ['good', { deadLetters: 'good' }, /cannot be its own dead-letter queue/],
      ['good', { maxBytes: 5 }, /maxBytes/],
      ['good', { size: 5 }, /size/],
    ] as const) {
      const response = await request('PUT', `/api/v1/queues/${encodeURIComponent(name)}`, options)
      assert.equal(response.status, 400)
      assert.match(await response.text(), message)
    }
  })

  it('redelivers the messages of a disconnected consumer without counting an attempt', async () => {
    const name = await make()
    const lost = await come(1, 'lost')
    await lost.subscribe(`$queue/${name}`, { qos: 1 })
    await untilQueue(name, ({ consumers }) => consumers.length === 1)
    await (await come(0, 'publisher')).publishThrough(`${name}/x`, 'work', { qos: 1 })
    await lost.take('publish')
    lost.send({ cmd: 'disconnect' })
    const next = await come(0, 'next')
    await next.subscribe(`$queue/${name}`, { qos: 1 })
    const again = await next.take('publish')
    assert.deepEqual([again.payload.toString(), attemptOf(again)], ['work', '1'])
    assert.equal(again.dup, false)
  })

  it('redelivers after ackTimeoutMs, and reports the late consumer as unresponsive (isSilent) until it responds', async () => {
    const name = await make({ ackTimeoutMs: 1500, inflightMax: 1 })
    const silent = await come(0, 'silent')
    await silent.subscribe(`$queue/${name}`, { qos: 1 })
    await (await come(0, 'publisher')).publishThrough(`${name}/x`, 'work', { qos: 1 })
    const first = await silent.take('publish')
    await untilQueue(name, ({ consumers: [consumer] }) => consumer?.isSilent === true)
    const other = await come(1, 'other')
    await other.subscribe(`$queue/${name}`, { qos: 1 })
    assert.equal(attemptOf(await other.take('publish')), '2')
    done(silent, first.messageId) // A late acknowledgement still completes the message.
    await untilQueue(
      name,
      ({ messages, consumers }) => messages === 0 && consumers.every(({ isSilent }) => !isSilent),
    )
  })

  it('delivers one job at a time to the example consumer from QUEUES.md, whose keep-alive outlasts a 60 s job', async () => {
    const name = await make()
    const jobs: { resolve: () => void; reject: () => void }[] = []
    let options: IClientOptions = {}
    const guide = await readFile(new URL('../../docs/use/QUEUES.md', import.meta.url), 'utf8')
    runInNewContext(/```js\nimport .*\n([^]*?)```/.exec(guide)?.[1] ?? '', {
      work: () => new Promise<void>((resolve, reject) => jobs.push({ resolve, reject })),
      mqtt: {
        connect: (_url: string, given: IClientOptions) => {
          options = given
          return { subscribe: () => undefined }
        },
      },
    })
    const publisher = await come(0, 'publisher')
    for (const job of ['one', 'two', 'three']) await publisher.publishThrough(`${name}/x`, job, { qos: 1 })
    const worker = await mesh.connect(1, 'worker', options)
    await worker.subscribeAsync(`$queue/${name}`, { qos: 1 })
    for (let index = 0; index < 4; index++) {
      await polling({ intervalMs: 5 }).until(() => jobs.length > index)
      assert.equal((await statusOf(name)).inflight, 1)
      jobs[index]?.[index === 0 ? 'reject' : 'resolve']()
    }
    await untilQueue(name, ({ done: count, refused }) => count === 3 && refused === 1)
    // MQTT.js waits half the keep-alive for PINGRESP, but reads no packets during a job, which may take the default `ackTimeoutMs` of 60 s.
    assert((options.keepalive ?? 0) / 2 >= 60)
  })

  it('works with mosquitto_pub and mosquitto_sub', async () => {
    const name = await make()
    const at = ['-p', String(portOf(0)), '-q', '1']
    for (const order of ['one', 'two']) await run('mosquitto_pub', [...at, '-t', `${name}/x`, '-m', order])
    const { stdout } = await run('mosquitto_sub', [...at, '-t', `$queue/${name}`, '-C', '2', '-v'])
    assert.equal(stdout, `${name}/x one\n${name}/x two\n`)
    await untilQueue(name, ({ messages }) => messages === 0)
  })

  it('delivers nothing before SUBACK', async () => {
    const name = await make()
    await (await come(0, 'publisher')).publishThrough(`${name}/x`, 'work', { qos: 1 })
    const consumer = await come(0, 'consumer')
    consumer.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: `$queue/${name}`, qos: 1 }] })
    await consumer.expect('suback')
    await consumer.expect('publish')
  })

  it('prefixes topics with the queue name for a subscription to $queue/NAME/#', async () => {
    const name = await make()
    const consumer = await come(0, 'consumer', 4)
    await consumer.subscribe(`$queue/${name}/#`, { qos: 1 })
    const publisher = await come(1, 'publisher')
    await publisher.publishThrough(`${name}/x`, 'routed', { qos: 1 })
    await publisher.publishThrough(`$queue/${name}/y`, 'direct', { qos: 1 })
    const topics = [await consumer.take('publish'), await consumer.take('publish')].map(({ topic }) => topic)
    assert.deepEqual(topics, [`$queue/${name}/${name}/x`, `$queue/${name}/y`])
  })

  it('refuses subscriptions with QoS 0, No Local, an unknown queue, an undeclared filter or $share, and grants QoS 2 as QoS 1', async () => {
    const name = await make()
    const client = await come(0, 'client')
    const subscriptions = [
      { topic: `$queue/${name}`, qos: 0 },
      { topic: `$queue/${name}`, qos: 1, nl: true },
      { topic: '$queue/nobody-knows-it', qos: 1 },
      { topic: `$queue/${name}/other/filter`, qos: 1 },
      { topic: `$share/group/$queue/${name}`, qos: 1 },
      { topic: `$queue/${name}/${name}/#`, qos: 2 },
    ] as const
    const { granted } = await client.subscribe(subscriptions)
    assert.deepEqual(granted, [0x83, 0x83, 0x8f, 0x8f, 0x8f, 1])
  })

  it('drops and counts the oldest messages when it is full and a publication matches its filter', async () => {
    const name = await make({ maxBytes: 4096 })
    const publisher = await come(0, 'publisher')
    for (let index = 0; index < 10; index++)
      await publisher.publishThrough(`${name}/x`, Buffer.alloc(1000, index), { qos: 1, messageId: index + 1 })
    const { messages, dropped } = await statusOf(name)
    assert.deepEqual([messages, dropped], [3, 7])
    const consumer = await come(0, 'consumer')
    await consumer.subscribe(`$queue/${name}`, { qos: 1 })
    assert.equal((await consumer.take('publish')).payload[0], 7)
  })

  for (const node of [0, 1])
    it(`refuses publications to $queue/NAME from node ${node} when full, and drops nothing`, async () => {
      const name = await make({ maxBytes: 4096 })
      const publisher = await come(node, 'publisher')
      const send = async (topic: string, qos: 1 | 2, messageId: number): Promise<number | undefined> => {
        publisher.publish(topic, Buffer.alloc(1000, messageId), { qos, messageId })
        if (qos === 1) return (await publisher.take('puback')).reasonCode
        const { reasonCode } = await publisher.take('pubrec')
        if (reasonCode !== undefined && reasonCode >= 0x80) return reasonCode
        publisher.send({ cmd: 'pubrel', messageId })
        return (await publisher.take('pubcomp')).reasonCode
      }
      const answers: (number | undefined)[] = []
      for (const [index, qos] of ([1, 2, 1, 1, 2, 2] as const).entries())
        answers.push(await send(`$queue/${name}/x`, qos, index === 5 ? 5 : index + 1))
      assert.deepEqual(answers, [0, 0, 0, 0x97, 0x97, 0x97])
      const { messages, dropped } = await statusOf(name)
      assert.deepEqual([messages, dropped], [3, 0])
      assert.equal(await send('$queue/nobody-knows-it/x', 1, 7), 0x90)
      const consumer = await come(0, 'consumer')
      await consumer.subscribe(`$queue/${name}`, { qos: 1 })
      const first = await consumer.take('publish')
      assert.deepEqual([first.topic, first.payload[0]], ['x', 1])
      done(consumer, first.messageId)
      await untilQueue(name, status => status.messages === 2)
      assert.equal(await send(`$queue/${name}/x`, 2, 5), 0)
    })

  it('discards its messages when deleted, and its name can be reused', async () => {
    const name = await make()
    const publisher = await come(0, 'publisher')
    await publisher.publishThrough(`${name}/x`, 'old', { qos: 1 })
    const consumer = await come(1, 'consumer')
    assert.equal((await request('DELETE', `/api/v1/queues/${name}`)).status, 200)
    assert.equal((await request('DELETE', `/api/v1/queues/${name}`)).status, 404)
    const again = await request('PUT', `/api/v1/queues/${name}`, { filters: [`${name}/#`] })
    assert.equal(again.status, 201)
    assert.equal((await request('PUT', `/api/v1/queues/${name}`, {})).status, 409)
    await consumer.subscribe(`$queue/${name}`, { qos: 1 })
    await publisher.publishThrough(`${name}/x`, 'new', { qos: 1 })
    assert.equal((await consumer.take('publish')).payload.toString(), 'new')
  })
})

describe('a durable queue whose owner stops or drains', function () {
  this.timeout(60_000)
  let mesh: RealMesh

  beforeEach(async () => (mesh = await RealMesh.start({ store: 'shared', nodeIds: ['node-0', 'node-1'] })))
  afterEach(() => mesh.close())

  /** Creates a queue; returns the indexes of its owner and of the other node. */
  const make = async (): Promise<[owner: number, other: number]> => {
    const response = await fetch(`${mesh.node(0).adminUrl}/api/v1/queues/jobs`, {
      method: 'PUT',
      body: JSON.stringify({ filters: ['jobs/#'] }),
      headers: { 'content-type': 'application/json' },
    })
    const { status } = (await response.json()) as QueueView
    return status?.nodeId === 'node-0' ? [0, 1] : [1, 0]
  }

  it('has all messages when the stopped owner returns, including those published meanwhile', async () => {
    const [owner, other] = await make()
    const publisher = await mesh.connect(other, 'publisher')
    await publisher.publishAsync('jobs/1', 'before', { qos: 1 })
    await mesh.node(owner).stop()
    await publisher.publishAsync('jobs/2', 'meanwhile', { qos: 1 })
    const consumer = await mesh.connect(other, 'consumer')
    const payloads: string[] = []
    consumer.on('message', (_, payload) => payloads.push(payload.toString()))
    await consumer.subscribeAsync('$queue/jobs', { qos: 1 })
    await mesh.startAgain(owner)
    await until(() => payloads.length >= 2)
    assert.deepEqual(payloads, ['before', 'meanwhile'])
  })

  it('migrates with all messages when the owner drains', async () => {
    const [owner, other] = await make()
    const publisher = await mesh.connect(other, 'publisher')
    for (const number of [1, 2, 3]) await publisher.publishAsync(`jobs/${number}`, String(number), { qos: 1 })
    assert.equal((await mesh.node(owner).drain({ timeoutMs: 20_000 })).state, 'drained')
    const consumer = await mesh.connect(other, 'consumer')
    const payloads: string[] = []
    consumer.on('message', (_, payload) => payloads.push(payload.toString()))
    await consumer.subscribeAsync('$queue/jobs', { qos: 1 })
    await publisher.publishAsync('jobs/4', '4', { qos: 1 })
    await until(() => payloads.length >= 4)
    assert.deepEqual(payloads, ['1', '2', '3', '4'])
  })
})
