import assert from 'node:assert/strict'
import { hashPassword } from '../../src/auth/password-hash.ts'
import { startBroker, type TestBroker } from '../support/broker.ts'
import { RawClient } from '../support/raw-client.ts'

const acl = [
  'user staying',
  'topic #',
  'user limited',
  'topic #',
  'user removed',
  'topic #',
  'user changed',
  'topic #',
]

describe('a reload of the password and ACL files', () => {
  let broker: TestBroker
  let passwords: readonly string[]

  beforeEach(async () => {
    const hash = await hashPassword('secret', 1)
    passwords = ['staying', 'limited', 'removed', 'changed'].map(name => `${name}:${hash}`)
    broker = await startBroker({ passwords, acl, scramUsers: { scram: 'secret' } })
  })
  afterEach(() => broker.stop())

  async function open(username: string, clean = true): Promise<RawClient> {
    const client = await RawClient.open(broker.port, 5)
    const { reasonCode } = await client.connect({
      clientId: username,
      username,
      password: Buffer.from('secret'),
      clean,
      properties: { sessionExpiryInterval: 100 },
    })
    assert.equal(reasonCode, 0)
    return client
  }

  it('disconnects only users that were removed or whose password changed', async () => {
    const [staying, removed, changed] = [await open('staying'), await open('removed'), await open('changed')]
    const other = `changed:${await hashPassword('other', 1)}`
    const count = await broker.reload({ passwords: [passwords[0] ?? '', passwords[1] ?? '', other] })
    assert.equal(count, 2)
    for (const client of [removed, changed]) {
      const [farewell] = await client.closed()
      assert.deepEqual(
        [farewell?.cmd, farewell?.cmd === 'disconnect' && farewell.reasonCode],
        ['disconnect', 0x87],
      )
    }
    await staying.settle()
    await staying.disconnect()
  })

  it('applies a stricter ACL to an existing session, including its queued messages', async () => {
    const [staying, limited] = [await open('staying'), await open('limited')]
    await limited.subscribe('#', { qos: 1 })
    await staying.publishThrough('a', 'before', { qos: 1 })
    assert.deepEqual(await limited.drainPayloads(), ['before'])
    await limited.disconnect()
    for (const topic of ['a', 'b']) await staying.publishThrough(topic, `queued ${topic}`, { qos: 1 })
    assert.equal(await broker.reload({ acl: [...acl.slice(0, 3), 'topic read b'] }), 0)
    for (const topic of ['a', 'b']) await staying.publishThrough(topic, `after ${topic}`, { qos: 1 })
    const again = await open('limited', false)
    assert.deepEqual(await again.drainPayloads(), ['queued b', 'after b'])
    again.publish('b', 'x', { qos: 1, messageId: 9 })
    assert.equal((await again.take('puback')).reasonCode, 0x87)
    await Promise.all([again.disconnect(), staying.disconnect()])
  })

  it('changes nothing if a file is invalid, and reports the line', async () => {
    const removed = await open('removed')
    await assert.rejects(broker.reload({ passwords: passwords.slice(0, 2), acl: [...acl, 'topic read'] }), {
      code: 'AUTH_FILE_INVALID',
      message: /acl line 9: the topic is missing/,
    })
    await removed.publishThrough('a', 'x', { qos: 1 })
    await removed.disconnect()
  })
})
