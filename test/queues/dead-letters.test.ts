import assert from 'node:assert/strict'
import type { IPublishPacket } from 'mqtt-packet'
import type { QueueLookView, QueuesView, QueueView, RedriveView } from '../../src/schemas/admin/queues.ts'
import type { HealthView } from '../../src/schemas/admin/health.ts'
import { configSchema } from '../../src/config/schema.ts'
import type { Publication } from '../../core/publication.ts'
import { deadLetterOf, lateMessageOf, originOf, parseTarget } from '../../src/queues/partition/dead-letter.ts'
import { withMetadata } from '../../src/queues/partition/message-metadata.ts'
import { encodeUserProperty } from '../../src/mqtt/wire/properties.ts'
import { until } from '../support/polling.ts'
import { RawClient } from '../support/raw-client.ts'
import { RealMesh } from '../support/real-mesh.ts'

type Status = NonNullable<QueueView['status']>

const REJECT = 0x99

const propertiesOf = ({ properties }: IPublishPacket): object => ({ ...properties?.userProperties })

describe('dead letters of durable queues', function () {
  this.timeout(60_000)
  let mesh: RealMesh
  const clients: RawClient[] = []

  before(async () => (mesh = await RealMesh.start({ store: 'shared', nodeIds: ['node-0', 'node-1'] })))
  after(() => mesh.close())
  afterEach(() => {
    for (const client of clients.splice(0)) if (!client.isClosed) client.send({ cmd: 'disconnect' })
  })

  const request = (method: string, path: string, body?: object): Promise<Response> =>
    fetch(`${mesh.node(0).adminUrl}/api/v1/queues${path}`, {
      method,
      ...(body && { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } }),
    })
  const create = async (name: string, options: object = {}): Promise<void> => {
    const response = await request('PUT', `/${name}`, options)
    assert.equal(response.status, 201, await response.text())
  }
  const statusOf = async (name: string): Promise<Status> => {
    const { queues } = (await (await request('GET', '')).json()) as QueuesView
    return queues.find(queue => queue.name === name)?.status ?? assert.fail(`${name} has no status`)
  }
  const untilQueue = async (name: string, holds: (status: Status) => boolean): Promise<void> => {
    await until(async () => holds(await statusOf(name)))
  }
  const redrive = async (name: string): Promise<number[]> => {
    const view = (await (await request('POST', `/${name}/redrive`, {})).json()) as RedriveView
    return [view.redriven, view.remaining]
  }
  const connect = async (filter?: string): Promise<RawClient> => {
    const client = await RawClient.open(Number(mesh.node(1).mqttAddress.split(':').at(-1)), 5)
    await client.connect({ clientId: `client-${clients.push(client)}` })
    if (filter !== undefined) await client.subscribe(filter, { qos: 1 })
    return client
  }
  const take = async (client: RawClient, reasonCode = 0): Promise<IPublishPacket> => {
    const message = await client.take('publish')
    client.send({ cmd: 'puback', messageId: message.messageId ?? 0, reasonCode })
    return message
  }

  it('carry their source queue and reason, whatever their publisher claimed', async () => {
    await create('a-dead')
    await create('a', { filters: ['a/#'], deadLetters: 'a-dead', attemptsMax: 1 })
    const consumer = await connect('$queue/a')
    const userProperties = { own: 'kept', 'dead-letter-source': 'forged' }
    for (const reasonCode of [REJECT, 0x80]) {
      await consumer.publishThrough('a/x', 'm', { qos: 1, properties: { userProperties } })
      await take(consumer, reasonCode)
    }
    await untilQueue('a-dead', ({ messages }) => messages === 2)
    const { messages } = (await (await request('GET', '/a-dead/messages')).json()) as QueueLookView
    assert.deepEqual(messages[0]?.deadLetter, { source: 'a', reason: 'rejected' })
    const letters = await connect('$queue/a-dead')
    for (const reason of ['rejected', 'attempts-max'])
      assert.deepEqual(propertiesOf(await take(letters)), {
        own: 'kept',
        attempt: '1',
        'dead-letter-source': 'a',
        'dead-letter-reason': reason,
      })
  })

  for (const source of ['b', 'c@mail'])
    it(`are redriven unchanged to their source (${source}), and to no other group, queue or subscriber`, async () => {
      const [base = ''] = source.split('@')
      const dead = `${base}-dead`
      const names = [base, `${base}@mail`, `${base}-other`]
      await create(dead, { partitions: 2 })
      for (const name of names)
        await create(name, { filters: [`${base}/#`], deadLetters: dead, partitions: 2 })
      const subscriber = await connect(`${base}/#`)
      const consumer = await connect(`$queue/${source}`)
      await consumer.publishThrough(`${base}/x`, 'm', {
        qos: 1,
        properties: { userProperties: { own: 'kept' } },
      })
      await take(subscriber)
      await take(consumer, REJECT)
      for (const reasonCode of [REJECT, 0]) {
        await untilQueue(dead, ({ messages }) => messages === 1)
        assert.deepEqual(await redrive(dead), [1, 0])
        await untilQueue(dead, ({ messages }) => messages === 0)
        const message = await take(consumer, reasonCode)
        assert.deepEqual([message.topic, propertiesOf(message)], [`${base}/x`, { own: 'kept', attempt: '1' }])
      }
      for (const name of names) if (name !== source) assert.equal((await statusOf(name)).messages, 1)
      await consumer.publishThrough(`${base}/x`, 'next', { qos: 1 })
      assert.equal((await take(subscriber)).payload.toString(), 'next')
    })

  it('are republished to their original topic after they were redriven and failed again', async () => {
    await create('d-dead')
    await create('d', { deadLetters: 'd-dead' })
    const consumer = await connect('$queue/d')
    await consumer.publishThrough('$queue/d/x', 'm', { qos: 1 })
    for (const action of ['redrive', 'republish']) {
      await take(consumer, REJECT)
      await untilQueue('d-dead', ({ messages }) => messages === 1)
      await request('POST', `/d-dead/${action}`, {})
      await untilQueue('d-dead', ({ messages }) => messages === 0)
    }
    const message = await take(consumer)
    assert.deepEqual([message.topic, propertiesOf(message)], ['x', { attempt: '1' }])
  })

  it('are not redriven if their source queue is unknown, deleted or full, and do not block the others', async () => {
    await create('e-dead', { inflightMax: 1 })
    const publisher = await connect()
    const userProperties = { 'dead-letter-source': 'e-open', 'dead-letter-reason': 'rejected' }
    await publisher.publishThrough('$queue/e-dead/x', 'forged', { qos: 1, properties: { userProperties } })
    for (const name of ['e-deleted', 'e-full', 'e-open']) {
      await create(name, { deadLetters: 'e-dead', maxBytes: 1024 })
      const consumer = await connect(`$queue/${name}`)
      await publisher.publishThrough(`$queue/${name}/x`, name.padEnd(600), { qos: 1 })
      await take(consumer, REJECT)
      await untilQueue(name, ({ deadLetters }) => deadLetters === 1)
    }
    await request('DELETE', '/e-deleted')
    await publisher.publishThrough('$queue/e-full/x', Buffer.alloc(600), { qos: 1 })
    assert.deepEqual(await redrive('e-dead'), [1, 3])
    await untilQueue('e-dead', ({ messages }) => messages === 3)
    assert.equal((await statusOf('e-open')).messages, 1)
    assert.equal((await request('POST', '/e-unknown/redrive', {})).status, 404)
  })

  it('include a message whose consumers disconnected deliveriesMax times', async () => {
    await create('f-dead')
    await create('f', { deadLetters: 'f-dead', deliveriesMax: 2 })
    const letters = await connect('$queue/f-dead')
    await letters.publishThrough('$queue/f/x', 'poison', { qos: 1 })
    for (let delivery = 0; delivery < 2; delivery++) {
      const consumer = await connect('$queue/f')
      await consumer.take('publish')
      consumer.send({ cmd: 'disconnect' })
    }
    assert.equal((await take(letters)).properties?.userProperties?.['dead-letter-reason'], 'deliveries-max')
  })

  it('must have a queue configured (deadLetters) if deliveriesMax is set', async () => {
    const response = await request('PUT', '/g', { deliveriesMax: 3 })
    assert.equal(response.status, 400)
    assert.match(await response.text(), /deliveriesMax: requires deadLetters/)
    const { error } = configSchema.safeParse({ queues: { declared: [{ name: 'g', deliveriesMax: 3 }] } })
    assert.match(String(error), /requires deadLetters/)
  })

  it('go to the default dead-letter queue if none is named, and stay counted after a resize replaces the partitions', async () => {
    await create('h')
    const consumer = await connect('$queue/h')
    for (const [round, partitions] of [2, 3].entries()) {
      for (const reasonCode of [0, 0, REJECT]) {
        await consumer.publishThrough('$queue/h/x', 'm', { qos: 1 })
        await take(consumer, reasonCode)
      }
      assert.equal((await request('POST', '/h/resize', { partitions })).status, 200)
      const isResized = ({ partition }: Status['partitions'][number]) =>
        partition?.startsWith(`${round + 1}.`)
      await untilQueue(
        'h',
        status => status.partitions.length === partitions && status.partitions.every(isResized),
      )
    }
    await untilQueue('h', ({ done, deadLetters }) => done === 4 && deadLetters === 2)
    const { refused, dropped } = await statusOf('h')
    assert.deepEqual([refused, dropped, (await statusOf('h.dead-letters')).messages], [2, 0, 2])
    const { warnings } = (await (await fetch(`${mesh.node(0).adminUrl}/api/v1/health`)).json()) as HealthView
    const named = warnings.filter(({ queues }) => queues?.includes('h.dead-letters'))
    assert.deepEqual(
      named.map(({ kind }) => kind),
      ['dead-letters'],
    )
  })
})

describe('a message that is moved out of a partition replaced by a resize', () => {
  const queue = { name: 'q', id: 'id' }
  const properties = Buffer.concat([
    encodeUserProperty('dead-letter-source', 'other'),
    encodeUserProperty('dead-letter-reason', 'rejected'),
    encodeUserProperty('dead-letter-redrive', 'q routed'),
  ])
  const publication = {
    topic: '$queue/q/x',
    payload: Buffer.from('x'),
    qos: 1 as const,
    retain: false,
    properties,
    expiresAtMs: undefined,
    publisher: '',
  }

  it('is not mistaken for a dead letter or a redriven message if its publisher forged the dead-letter properties', () => {
    const moved = lateMessageOf({ position: 0, publication }, queue)
    assert.deepEqual([originOf(moved), parseTarget(moved)?.original.topic], [undefined, '$queue/q/x'])
  })

  it("regains its publisher's expiry if a connector's maxAgeMs had shortened it", () => {
    const expiries = [undefined, 500, Infinity].map(shortenedByMs => {
      const queued = withMetadata({ ...publication, expiresAtMs: 1000 }, { shortenedByMs, origin: 'id-1' })
      return lateMessageOf({ position: 0, publication: queued }, queue).expiresAtMs
    })
    assert.deepEqual(expiries, [1000, 1500, undefined])
  })

  /** Returns the message as the new partition stores it. */
  const stored = (moved: Publication): Publication => {
    const { original, isRedriven } = parseTarget(moved) ?? assert.fail('the message has no target')
    return withMetadata(original, { isRedriven })
  }

  for (const [name, topic, republished] of [
    ['q', '$queue/q/x', '$queue/q/x'],
    ['q', 'x', 'x'],
    ['q@g', '$queue/q/x', '$queue/q@g/x'],
    ['q@g', 'x', '$queue/q@g/x'],
  ] as const)
    it(`is republished to ${republished} if it was published to ${topic} and dead-lettered by ${name}`, () => {
      const from = { name, id: 'id' }
      let message: Publication = { ...publication, topic }
      for (let resizes = 1; resizes <= 2; resizes++) {
        message = stored(lateMessageOf({ position: 0, publication: message }, from))
        const letter = deadLetterOf({ position: 0, publication: message }, from, 'dead', 'rejected')
        assert.equal(letter.topic, `$queue/dead/${republished}`)
      }
    })

  it('keeps the prefix of its queue as a dead letter if release 0.2.0 moved it', () => {
    const marker = encodeUserProperty('dead-letter-redrive', 'q late')
    const moved = { ...lateMessageOf({ position: 0, publication }, queue), properties: marker }
    const letter = deadLetterOf({ position: 0, publication: stored(moved) }, queue, 'dead', 'rejected')
    assert.equal(letter.topic, '$queue/dead/$queue/q/x')
  })

  it('loses the prefix of its dead-letter queue if that queue dead-letters it again', () => {
    const letter = deadLetterOf({ position: 0, publication }, queue, 'dead', 'rejected')
    const dead = { name: 'dead', id: 'd' }
    const moved = stored(lateMessageOf({ position: 0, publication: letter }, dead))
    const again = deadLetterOf({ position: 0, publication: moved }, dead, 'last', 'rejected')
    assert.equal(again.topic, '$queue/last/$queue/q/x')
  })

  it('keeps its source queue and reason if it is a dead letter', () => {
    const letter = deadLetterOf(
      { position: 0, publication },
      { name: 'source', id: 's' },
      'q',
      'attempts-max',
    )
    const moved = lateMessageOf({ position: 0, publication: letter }, queue)
    assert.deepEqual(originOf(moved), { source: 'source', reason: 'attempts-max' })
  })
})
