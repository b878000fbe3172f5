import assert from 'node:assert/strict'
import { ClientAcl } from '../../src/auth/client-acl.ts'
import { ClientRules } from '../../src/auth/client-rules.ts'
import { limits } from '../../core/limits.ts'
import type { Grant } from '../../core/ports/access-policy.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { MemoryStore } from '../../sim/ports/memory-store.ts'
import { MqttHarness } from './support/mqtt-harness.ts'
import type { MemoryClient } from './support/memory-stream.ts'
import { PUBLISH, type RuleSource } from '../../src/auth/rule-source.ts'

/** The global ACL: allows all writes, denies reading `secret/…`, and leaves the rest undecided. */
const forAll: RuleSource = {
  judge: (_client, action, topic) =>
    (action & PUBLISH) !== 0 ? true : topic.startsWith('secret/') ? false : undefined,
  mayReadSome: () => true,
}

describe('the result of a successful authentication', () => {
  /** The ACL or expiry time that authentication returns, by user name. */
  let grants: Record<string, Grant>
  let harness: MqttHarness

  function start(store?: MemoryStore): void {
    harness = new MqttHarness({}, store)
    harness.broker.setAccess({
      credentials: {
        check: ({ username = '' }, done) =>
          done({ type: 'allowed', username, ...(grants[username] && { grant: grants[username] }) }),
      },
      rules: new ClientRules([forAll]),
    })
  }

  function rulesFor(topic: string): Grant {
    return { rules: ClientAcl.parse({ sub: [topic] }, { clientId: 'c', username: 'u' }) }
  }

  function topicsOf(client: MemoryClient): string[] {
    return client.of('publish').map(({ topic }) => topic)
  }

  beforeEach(() => {
    grants = {}
    start()
  })

  it('is still accepted if it arrives after the CONNECT timeout', async () => {
    let allow: (() => void) | undefined
    harness.broker.setAccess({
      credentials: {
        check: ({ username }, done) => void (allow = () => done({ type: 'allowed', username })),
      },
    })
    const client = await harness.connect('c', { username: 'u' })
    await harness.clock.advance(3 * limits.connectTimeoutMs)
    assert.ok(!client.isClosed)
    allow?.()
    await harness.clock.advance(10)
    assert.equal(client.of('connack')[0]?.reasonCode, 0)
  })

  it("disconnects the client with 0xA0 Maximum connect time at the expiry time that the result carries, and the client's will is published", async () => {
    grants['u'] = { expiresAtMs: harness.clock.wallNow() + 60_000 }
    const watcher = await harness.connect('watcher', { username: 'root' })
    grants['root'] = { rules: 'any' }
    const other = await harness.connect('other', { username: 'root' })
    await harness.subscribe(other, 'will')
    const will = { topic: 'will', payload: Buffer.from('gone'), qos: 0 as const, retain: false }
    const client = await harness.connect('c', { username: 'u', will })
    const old = await harness.connect('old', { username: 'u' }, 4)
    await harness.clock.advance(58_000)
    assert.ok(!client.isClosed && !old.isClosed)
    await harness.clock.advance(3_000)
    assert.equal(client.of('disconnect')[0]?.reasonCode, 0xa0)
    assert.ok(client.isClosed && old.isClosed)
    assert.ok(!watcher.isClosed)
    assert.deepEqual(topicsOf(other), ['will'])
  })

  it('can carry an ACL that allows what the global ACL leaves undecided, but never what the global ACL denies', async () => {
    grants['u'] = rulesFor('#')
    const client = await harness.connect('c', { username: 'u' })
    const plain = await harness.connect('plain', { username: 'plain' })
    for (const subscriber of [client, plain]) await harness.subscribe(subscriber, '#')
    for (const topic of ['open/1', 'secret/1'])
      plain.send({ cmd: 'publish', topic, payload: 'x', qos: 0, dup: false, retain: false })
    await harness.settle()
    assert.deepEqual(topicsOf(client), ['open/1'])
    assert.deepEqual(topicsOf(plain), [])
  })

  it('replaces the ACL of a session that the same user resumes', async () => {
    const login = { username: 'u', clean: false, properties: { sessionExpiryInterval: 600 } }
    grants['u'] = rulesFor('#')
    await harness.subscribe(await harness.connect('c', login), '#')
    grants['u'] = rulesFor('kept')
    const resumed = await harness.connect('c', login)
    const publisher = await harness.connect('publisher', { username: 'plain' })
    for (const topic of ['revoked', 'kept'])
      publisher.send({ cmd: 'publish', topic, payload: 'x', qos: 0, dup: false, retain: false })
    await harness.settle()
    assert.deepEqual(topicsOf(resumed), ['kept'])
  })

  it('can exempt the client from all ACLs', async () => {
    grants['root'] = { rules: 'any' }
    const root = await harness.connect('root', { username: 'root' })
    await harness.subscribe(root, '#')
    root.send({ cmd: 'publish', topic: 'secret/1', payload: 'x', qos: 0, dup: false, retain: false })
    await harness.settle()
    assert.deepEqual(topicsOf(root), ['secret/1'])
  })

  it('can exempt a resumed session from the ACL for a topic that it was denied before', async () => {
    const kept = { clean: false, properties: { sessionExpiryInterval: 600 } }
    grants['root'] = { rules: 'any' }
    const publisher = await harness.connect('publisher', { username: 'root' })
    const publish = async (): Promise<void> => {
      publisher.send({ cmd: 'publish', topic: 'secret/1', payload: 'x', qos: 0, dup: false, retain: false })
      await harness.settle()
    }
    const limited = await harness.connect('c', { ...kept, username: 'u' })
    await harness.subscribe(limited, '#')
    // The second match of a topic is cached.
    await publish()
    await publish()
    assert.deepEqual(topicsOf(limited), [])
    const exempt = await harness.connect('c', { ...kept, username: 'root' })
    assert.equal(exempt.of('connack')[0]?.sessionPresent, true)
    await publish()
    assert.deepEqual(topicsOf(exempt), ['secret/1'])
  })

  it('applies its ACL, when the client reconnects, to messages that were queued after a broker restart', async () => {
    const clock = Object.assign(new VirtualClock(), { defer: queueMicrotask }) // writes complete at once
    const store = new MemoryStore({ clock })
    const kept = { username: 'u', clean: false, properties: { sessionExpiryInterval: 600 } }
    start(store)
    grants['u'] = rulesFor('mine/#')
    const client = await harness.connect('c', kept)
    await harness.subscribe(client, '#')
    client.send({ cmd: 'disconnect' })
    await harness.settle()
    start(store)
    await harness.broker.restore()
    const token = { epoch: 1, revision: 1 }
    harness.ownership.answer = () => ({
      status: 'claimed',
      token,
      resumableToken: token,
      isTransferred: false,
    })
    const other = await harness.connect('other', { username: 'other' })
    for (const [index, topic] of ['mine/1', 'theirs/1'].entries())
      other.send({
        cmd: 'publish',
        topic,
        payload: 'x',
        qos: 1,
        messageId: index + 1,
        dup: false,
        retain: false,
      })
    await harness.settle()
    const again = await harness.connect('c', kept)
    assert.equal(again.of('connack')[0]?.sessionPresent, true)
    assert.deepEqual(topicsOf(again), ['mine/1'])
  })
})
