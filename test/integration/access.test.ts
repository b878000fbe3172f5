import assert from 'node:assert/strict'
import { hashPassword } from '../../src/auth/password-hash.ts'
import { runCli } from '../cli/run-cli.ts'
import { startBroker, type TestBroker } from '../support/broker.ts'
import { RawClient } from '../support/raw-client.ts'

const acl = [
  'user writer',
  'topic #',
  'user reader',
  'topic read open/#',
  'topic write will/allowed',
  'user other',
  'topic read shared/#',
]

describe('authentication and ACLs', () => {
  let broker: TestBroker

  before(async () => {
    const hash = await hashPassword('secret', 1)
    const passwords = ['writer', 'reader', 'other'].map(name => `${name}:${hash}`)
    broker = await startBroker({ passwords, acl, refuseUnreadable: false, mqtt: { onDeniedWill: 'drop' } })
  })
  after(() => broker.stop())

  async function open(
    username: string,
    options: Parameters<RawClient['connect']>[0] = { clientId: username },
  ): Promise<RawClient> {
    const client = await RawClient.open(broker.port, 5)
    const { reasonCode } = await client.connect({ username, password: Buffer.from('secret'), ...options })
    assert.equal(reasonCode, 0)
    return client
  }

  it('accepts an anonymous client, and refuses a wrong or missing password and an unknown user', async () => {
    const codes = []
    for (const credentials of [
      {},
      { username: 'writer', password: Buffer.from('wrong') },
      { username: 'writer' },
      { username: 'nobody', password: Buffer.from('secret') },
    ]) {
      const client = await RawClient.open(broker.port, 5)
      codes.push((await client.connect({ clientId: 'x', ...credentials })).reasonCode)
      await client.drop()
    }
    assert.deepEqual(codes, [0, 0x87, 0x87, 0x87])
  })

  it('reports a denied publish at QoS 1 and 2 without disconnecting the client', async () => {
    const reader = await open('reader')
    reader.publish('open/a', 'x', { qos: 1, messageId: 1 })
    assert.equal((await reader.take('puback')).reasonCode, 0x87)
    reader.publish('open/a', 'x', { qos: 2, messageId: 2 })
    assert.equal((await reader.take('pubrec')).reasonCode, 0x87)
    await reader.disconnect()
  })

  it('withholds retained messages from clients that may not read them', async () => {
    const writer = await open('writer')
    for (const topic of ['open/kept', 'closed/kept'])
      await writer.publishThrough(topic, topic, { qos: 1, retain: true })
    const reader = await open('reader')
    assert.deepEqual((await reader.subscribe([{ topic: '+/kept', qos: 1 }])).granted, [1])
    assert.deepEqual(await reader.drainPayloads(), ['open/kept'])
    await Promise.all([reader.disconnect(), writer.disconnect()])
  })

  it('skips shared-subscription members that may not read the message', async () => {
    const [writer, reader, other] = [await open('writer'), await open('reader'), await open('other')]
    for (const client of [reader, other]) await client.subscribe('$share/g/#', { qos: 1 })
    for (const name of ['1', '2', '3', '4']) await writer.publishThrough(`shared/${name}`, name, { qos: 1 })
    await writer.publishThrough('closed/to/both', 'x', { qos: 1 })
    assert.deepEqual(await reader.drainPayloads(), [])
    assert.deepEqual(await other.drainPayloads(), ['1', '2', '3', '4'])
    await Promise.all([writer, reader, other].map(client => client.disconnect()))
  })

  it('publishes a will only if its client may publish to the topic', async () => {
    const writer = await open('writer')
    await writer.subscribe('will/#')
    for (const topic of ['will/forbidden', 'will/allowed']) {
      const will = { topic, payload: Buffer.from(topic), qos: 0 as const, retain: false }
      await (await open('reader', { clientId: 'dying', will })).disconnect(4)
    }
    assert.deepEqual(await writer.drainPayloads(), ['will/allowed'])
    await writer.disconnect()
  })

  it('applies the ACL of the new user to queued and new messages when another user resumes a released session', async () => {
    const session = { clientId: 'device', clean: false, properties: { sessionExpiryInterval: 100 } }
    const writer = await open('writer')
    const first = await open('writer', session)
    await first.subscribe([{ topic: '#', qos: 1, rh: 2 }])
    await first.disconnect()
    for (const topic of ['open/a', 'closed/a']) await writer.publishThrough(topic, topic, { qos: 1 })
    const released = await runCli(['sessions', 'device', '--release', '--admin', broker.adminUrl])
    assert.equal(released.code, 0, released.stderr)
    const second = await open('reader', session)
    await writer.publishThrough('closed/b', 'closed/b', { qos: 1 })
    assert.deepEqual(await second.drainPayloads(), ['open/a'])
    await Promise.all([second.disconnect(), writer.disconnect()])
  })
})
