import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { CauseTally } from '../../core/queues/cause-tally.ts'
import type { CausesView, QueueLookView } from '../../src/schemas/admin/queues.ts'
import { runCli } from '../cli/run-cli.ts'
import { eventually } from '../support/polling.ts'
import { RawClient } from '../support/raw-client.ts'
import { RealMesh } from '../support/real-mesh.ts'

const [OPERATOR, VIEWER] = ['the-token-of-an-operator', 'the-token-of-a-viewer']
const API_KEY = 'key-of-the-sink'
const REJECT = 0x99

describe('the causes of dead letters', function () {
  this.timeout(60_000)
  let mesh: RealMesh
  let server: Server
  const clients: RawClient[] = []

  before(async () => {
    // Rejects every message with an error that quotes its topic and the request's key.
    server = createServer((request, response) => {
      void text(request).then(body => {
        const [, topic] = /"topic":"(.*?)"/.exec(body) ?? []
        if (topic === undefined) response.end()
        else response.writeHead(422).end(`${topic} is invalid for ${String(request.headers['x-key'])}`)
      })
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/in`
    mesh = await RealMesh.start({
      store: 'shared',
      nodeIds: ['node-0', 'node-1'],
      config: {
        admin: { port: 0, token: OPERATOR, viewers: [`wall=${VIEWER}`] },
        queues: {
          declared: [
            { name: 'dead', partitions: 2 },
            { name: 'jobs', filters: ['jobs/#'], deadLetters: 'dead', partitions: 2 },
          ],
        },
        connectors: [{ name: 'lake', type: 'http', url, filters: ['lake/#'], headers: { 'x-key': API_KEY } }],
        webhooks: [
          { name: 'crm', url, secret: 's'.repeat(16), events: ['message.published'], topics: ['crm'] },
        ],
      },
    })
  })
  after(async () => {
    for (const client of clients) client.send({ cmd: 'disconnect' })
    await mesh.close()
    server.close()
  })

  const cli = (token: string, ...args: string[]) =>
    runCli(['queues', ...args, '--admin', mesh.node(0).adminUrl, '--token', token])
  async function read<View>(token: string, path: string): Promise<View> {
    const headers = { authorization: `Bearer ${token}` }
    return (await (await fetch(`${mesh.node(0).adminUrl}/api/v1/queues/${path}`, { headers })).json()) as View
  }
  const untilCauses = (queue: string, expected: [number, string | undefined][]) =>
    eventually(async () => {
      const { causes } = await read<CausesView>(OPERATOR, `${queue}/causes`)
      assert.deepEqual(
        causes.map(({ count, error }) => [count, error?.replace(/^http\S+ /, '')]),
        expected,
      )
    })
  async function subscribe(filter: string): Promise<RawClient> {
    const client = await RawClient.open(Number(mesh.node(1).mqttAddress.split(':').at(-1)), 5)
    await client.connect({ clientId: `client-${clients.push(client)}` })
    await client.subscribe(filter, { qos: 1 })
    return client
  }

  it("include a sink's error without its credentials, which only operators see", async () => {
    const publisher = await mesh.connect(1, 'sensor')
    for (const topic of ['lake/a', 'lake/b', 'lake/b']) await publisher.publishAsync(topic, 'm', { qos: 1 })
    await untilCauses('lake.dead-letters', [
      [2, 'responded with HTTP 422: lake/b is invalid for [redacted]'],
      [1, 'responded with HTTP 422: lake/a is invalid for [redacted]'],
    ])
    assert.match(
      (await cli(OPERATOR, 'causes', 'lake.dead-letters')).stdout,
      /\n2 +lake +rejected .*lake\/b is invalid/,
    )
    assert.match(
      (await cli(VIEWER, 'causes', 'lake.dead-letters')).stdout,
      /\n3 +lake +rejected +\S+ +\[redacted\]\n$/,
    )
    const errorsFor = async (token: string) =>
      (await read<QueueLookView>(token, 'lake.dead-letters/messages')).messages.map(
        one => one.deadLetter?.error,
      )
    assert.match(String(await errorsFor(OPERATOR)), /lake\/a is invalid/)
    assert.deepEqual(await errorsFor(VIEWER), ['[redacted]', '[redacted]', '[redacted]'])
  })

  it("include the status of a webhook's receiver", async () => {
    await (await mesh.connect(1, 'shop')).publishAsync('crm', 'm', { qos: 1 })
    await untilCauses('webhook.crm.dead-letters', [[1, 'answered with HTTP 422']])
  })

  it("include a consumer's Reason String, shortened and escaped, until they are redriven", async () => {
    const consumer = await subscribe('$queue/jobs')
    const userProperties = { 'dead-letter-error': 'forged' }
    const long = `\u001b${'x'.repeat(60_000)}`
    const reasons = ['no stock', 'no stock', 'no stock', long, long, undefined]
    for (const reasonString of reasons) {
      await consumer.publishThrough('jobs/1', 'm', { qos: 1, properties: { userProperties } })
      const { messageId = 0 } = await consumer.take('publish')
      const properties = reasonString === undefined ? {} : { reasonString }
      consumer.send({ cmd: 'puback', messageId, reasonCode: REJECT, properties })
    }
    await untilCauses('dead', [
      [3, 'no stock'],
      [2, `\\u{1b}${'x'.repeat(494)}…`],
      [1, undefined],
    ])
    const reader = await subscribe('$stream/dead')
    assert.equal((await reader.take('publish')).properties?.userProperties?.['dead-letter-error'], 'no stock')

    assert.equal((await cli(OPERATOR, 'redrive', 'dead')).code, 0)
    for (const _ of reasons)
      assert.deepEqual({ ...(await consumer.take('publish')).properties?.userProperties }, { attempt: '1' })
  })

  it('are bounded if every error differs', () => {
    const tally = new CauseTally()
    for (let i = 0; i < 1000; i++)
      tally.add({ source: 'q', reason: 'rejected', error: `${i}`, count: 1, topic: 't' })
    assert.equal(tally.list().length, 101)
    assert.partialDeepStrictEqual(tally.list()[0], { error: '(other errors)', count: 900 })
  })
})
