import assert from 'node:assert/strict'
import type { QueuesView, QueueView } from '../../src/schemas/admin/queues.ts'
import { runCli } from '../cli/run-cli.ts'
import { until } from '../support/polling.ts'
import { RawClient } from '../support/raw-client.ts'
import { RealMesh } from '../support/real-mesh.ts'

describe('updating a durable queue on two real nodes', function () {
  this.timeout(60_000)
  let mesh: RealMesh
  let publisher: RawClient

  before(async () => {
    mesh = await RealMesh.start({ store: 'shared', nodeIds: ['node-0', 'node-1'] })
    publisher = await RawClient.open(Number(mesh.node(1).mqttAddress.split(':').at(-1)), 5)
    await publisher.connect({ clientId: 'publisher' })
  })
  after(async () => {
    await publisher.disconnect()
    await mesh.close()
  })

  const request = (method: string, path: string, body?: object): Promise<Response> =>
    fetch(`${mesh.node(0).adminUrl}/api/v1/queues${path}`, {
      method,
      ...(body && { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } }),
    })
  const create = async (name: string, options: object): Promise<void> =>
    assert.equal((await request('PUT', `/${name}`, options)).status, 201)
  const update = (name: string, changes: object): Promise<Response> =>
    request('POST', `/${name}/update`, changes)
  const show = async (name: string): Promise<QueueView> => {
    const { queues } = (await (await request('GET', '')).json()) as QueuesView
    return queues.find(queue => queue.name === name) ?? assert.fail(`there is no queue ${name}`)
  }
  const publish = (topic: string, payload = 'm'): Promise<unknown> =>
    publisher.publishThrough(topic, payload, { qos: 1 })

  it('changes the named options from the command line, and keeps the messages and the other options', async () => {
    await create('a', {
      filters: ['a/1'],
      partitions: 2,
      maxAgeMs: 3_600_000,
      deadLetters: 'dead',
      attemptsMax: 3,
    })
    await publish('a/1')
    const { code, stdout, stderr } = await runCli([
      'queues',
      'update',
      'a',
      '--json',
      '--filter',
      'a/2',
      '--filter',
      'a/3',
      '--max-bytes',
      '2GiB',
      '--ack-timeout-ms',
      '1s',
      '--ack-timeout-ms',
      '5m',
      '--no-max-age-ms',
      '--no-dead-letters',
      '--ordered=no',
      '--admin',
      new URL(mesh.node(0).adminUrl).host,
    ])
    assert.equal(code, 0, stderr)
    const { status, ...options } = JSON.parse(stdout) as QueueView
    assert.deepEqual(options, {
      name: 'a',
      filters: ['a/2', 'a/3'],
      maxBytes: 2 ** 31,
      ackTimeoutMs: 300_000,
      partitions: 2,
      attemptsMax: 3,
      inflightMax: 10,
      ordered: false,
      ackTopics: false,
    })
    assert.deepEqual(
      status?.partitions.map(({ revision }) => revision),
      [1, 1],
    )
    for (const topic of ['a/1', 'a/2', 'a/3']) await publish(topic)
    assert.equal((await show('a')).status?.messages, 3)
  })

  it('sets and validates ackTimeoutMs', async () => {
    await create('timeout', { ackTimeoutMs: 7000 })
    assert.equal((await show('timeout')).ackTimeoutMs, 7000)
    assert.match(await (await update('timeout', { ackTimeoutMs: 0 })).text(), /ackTimeoutMs must be/)
    const { stdout } = await runCli([
      'queues',
      'update',
      'timeout',
      '--ack-timeout-ms',
      '9s',
      '--json',
      '--admin',
      mesh.node(0).adminUrl,
    ])
    assert.partialDeepStrictEqual(JSON.parse(stdout), {
      ackTimeoutMs: 9000,
      status: { inflight: 0 },
    })
  })

  it('changes one consumer group and not the others', async () => {
    for (const name of ['b@one', 'b@two']) await create(name, { filters: ['b/1'] })
    assert.equal((await update('b@one', { filters: ['b/2'] })).status, 200)
    for (const topic of ['b/1', 'b/2', 'b/2', '$queue/b/x']) await publish(topic)
    assert.deepEqual([(await show('b@one')).status?.messages, (await show('b@two')).status?.messages], [3, 2])
  })

  it('lowers maxBytes below the backlog only with force', async () => {
    await create('c', {})
    for (let count = 0; count < 5; count++) await publish('$queue/c/x', 'x'.repeat(1000))
    const refused = await update('c', { maxBytes: 3000 })
    assert.equal(refused.status, 409)
    assert.match(await refused.text(), /QUEUE_TOO_LARGE.*holds \d+ bytes/)
    assert.equal((await update('c', { maxBytes: 100_000 })).status, 200)
    assert.equal((await update('c', { maxBytes: 3000, filters: ['c'], force: true })).status, 200)
    await publish('c', 'x'.repeat(1000))
    const { messages, dropped } = (await show('c')).status ?? {}
    assert.deepEqual({ messages, dropped }, { messages: 2, dropped: 4 })
  })

  it('makes a queue with a consumer a stream log only by force, and then refuses new consumers', async () => {
    await create('log', {})
    const consumer = await RawClient.open(Number(mesh.node(0).mqttAddress.split(':').at(-1)), 5)
    await consumer.connect({ clientId: 'log-consumer' })
    await consumer.subscribe('$queue/log', { qos: 1 })
    await until(async () => (await show('log')).status?.consumers.length === 1)
    assert.match(await (await update('log', { streamOnly: true })).text(), /QUEUE_HAS_CONSUMERS/)
    assert.equal((await update('log', { streamOnly: true, force: true })).status, 200)
    assert.equal((await show('log')).streamOnly, true)
    assert.deepEqual((await consumer.subscribe('$queue/log/#', { qos: 1 })).granted, [0x83])
    await consumer.disconnect()
    assert.equal((await update('log', { streamOnly: false })).status, 200)
    assert.equal((await show('log')).streamOnly, undefined)
  })

  it('refuses an update that changes an immutable option or is invalid, and applies none of its changes', async () => {
    await create('d', { deadLetters: 'dead', deliveriesMax: 3, maxAgeMs: 60_000 })
    const before = await show('d')
    for (const [changes, status, message] of [
      [{ ordered: true }, 409, /QUEUE_OPTION_FIXED.*ordered/],
      [{ ackTopics: true }, 409, /QUEUE_OPTION_FIXED.*ackTopics/],
      [{ partitions: 2 }, 409, /queues resize/],
      [{ deadLetters: null }, 400, /deliveriesMax requires deadLetters/],
      [{ deadLetters: 'd' }, 400, /its own dead-letter queue/],
      [{ deadLetters: '' }, 400, /deadLetters/],
      [{ filters: ['a/#/b'] }, 400, /topic filter/],
      [{ maxAgeMs: 0 }, 400, /maxAgeMs/],
      [{ maxBytes: 1 }, 400, /maxBytes/],
      [{ id: 'other' }, 400, /BAD_REQUEST/],
    ] as const) {
      const response = await update('d', { attemptsMax: 9, ...changes })
      assert.match(await response.text(), message)
      assert.equal(response.status, status)
    }
    // With `sharesDisk`, `maxBytes` follows the free disk space.
    assert.deepEqual({ ...(await show('d')), maxBytes: before.maxBytes }, before)
    assert.equal((await update('unknown', { attemptsMax: 9 })).status, 404)
  })
})
