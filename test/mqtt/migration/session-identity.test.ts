import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { ClientAcl } from '../../../src/auth/client-acl.ts'
import { ClientRules } from '../../../src/auth/client-rules.ts'
import type { AccessPolicy, Grant } from '../../../core/ports/access-policy.ts'
import type { AuthorizationAnswer } from '../../../core/ports/topic-authorizer.ts'
import { TokenKey } from '../../../core/token-key.ts'
import type { QoS } from '../../../core/qos.ts'
import { MigrationCluster, textsOf, type MigrationNode } from '../../support/migration-cluster.ts'
import type { MemoryClient } from '../support/memory-stream.ts'
import { PartWriter } from '../../../coordination/records/part-writer.ts'

const GROUP = '$share/g/#'
const TOPICS = ['open/1', 'own/1', 'secret/1']
const TEXTS = Array.from({ length: 20 }, (_, index) => String(index))

const grants: Record<string, Grant> = {
  root: { rules: 'any' },
  token: { rules: ClientAcl.parse({ sub: ['own/#'] }, { clientId: 'x', username: 'token' }) },
}

/** Everyone may read `open/…`, and `readers` may read everything. */
function policy(...readers: string[]): AccessPolicy {
  return {
    credentials: {
      check: ({ username }, done) => done({ type: 'allowed', username, grant: grants[username ?? ''] ?? {} }),
    },
    rules: new ClientRules([
      {
        judge: ({ username = '' }, _access, topic) =>
          topic.startsWith('open/') || readers.includes(username) || undefined,
        mayReadSome: () => true,
      },
    ]),
  }
}

describe('the ACL of an offline session', () => {
  let cluster: MigrationCluster
  let a: MigrationNode
  let b: MigrationNode
  let c: MigrationNode

  beforeEach(async () => {
    cluster = new MigrationCluster()
    ;[a, b, c] = (await cluster.start(['a', 'b', 'c'])) as [MigrationNode, MigrationNode, MigrationNode]
    for (const node of [a, b, c]) node.broker.setAccess(policy('reader'))
  })

  async function connect(node: MigrationNode, clientId: string, username?: string): Promise<MemoryClient> {
    const client = cluster.acknowledging(node.dial(clientId, username === undefined ? {} : { username }))
    await cluster.advance(200)
    return client
  }

  async function subscribeAndLeave(
    node: MigrationNode,
    clientId: string,
    username: string | undefined,
    topic = '#',
  ): Promise<void> {
    const client = await connect(node, clientId, username)
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos: 2 }] })
    await cluster.advance(100)
    client.vanish()
  }

  async function migrate(from: MigrationNode, to: MigrationNode, clientId = 'x'): Promise<void> {
    assert.ok(await cluster.settled(from.transfer.offer(clientId, to.nodeId, 3600)))
    await cluster.advance(3000)
    assert.equal(cluster.recordOf(clientId)?.node, to.nodeId)
  }

  /** Migrates a session as if release 0.2.0 had stored it, without its client's identity. */
  async function migrateWithoutIdentity(from: MigrationNode, to: MigrationNode): Promise<void> {
    const identity = mock.method(PartWriter.prototype, 'identity', () => undefined)
    await migrate(from, to).finally(() => identity.mock.restore())
  }

  const queuedOn = (node: MigrationNode, clientId: string): number | undefined =>
    node.broker.sessions.held.get(clientId)?.queuedCount

  /** Returns the topics that the offline session `x` queues. */
  function queuedTopics(node: MigrationNode): string[] {
    return TOPICS.filter(topic => {
      const before = queuedOn(node, 'x')
      node.publish(topic, '')
      return queuedOn(node, 'x') !== before
    })
  }

  async function publishSecrets(node: MigrationNode, texts = TEXTS, qos: QoS = 1): Promise<void> {
    for (const text of texts) node.publish('secret/1', text, qos)
    await cluster.advance(100)
  }

  for (const [kind, username, readable] of [
    ['an anonymous client', undefined, ['open/1']],
    ['a user', 'guest', ['open/1']],
    ['a client with rules of its own', 'token', ['open/1', 'own/1']],
    ['a superuser', 'root', TOPICS],
  ] as const) {
    it(`of ${kind} applies after a migration and after a restart`, async () => {
      await subscribeAndLeave(a, 'x', username)
      await migrate(a, b)
      assert.deepEqual(queuedTopics(b), readable)
      await cluster.advance(100)
      await cluster.kill(b)
      b = await cluster.restart(b)
      b.broker.setAccess(policy())
      assert.deepEqual(queuedTopics(b), readable)
    })

    it(`of ${kind} survives a node without an ACL`, async () => {
      await subscribeAndLeave(a, 'x', username)
      b.broker.setAccess({})
      await migrate(a, b)
      await migrate(b, c)
      assert.deepEqual(queuedTopics(c), readable)
    })
  }

  describe('includes a denial by the authorization service', () => {
    let answer: AuthorizationAnswer
    const withService = (): AccessPolicy => ({
      ...policy('reader'),
      authorizer: { cacheMs: 1000, authorize: () => Promise.resolve(answer) },
    })

    beforeEach(async () => {
      answer = true
      for (const node of [a, b]) node.broker.setAccess(withService())
      const client = await connect(a, 'x', 'reader')
      client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'secret/#', qos: 1 }] })
      await cluster.advance(100)
      answer = false
      await cluster.advance(3000)
      answer = { fault: 'the service is down' }
    })

    async function receivedOn(node: MigrationNode): Promise<string[]> {
      await publishSecrets(node, ['offline'])
      const client = await connect(node, 'x', 'reader')
      await publishSecrets(node, ['connected'])
      return textsOf(client)
    }

    async function restart(access: AccessPolicy): Promise<void> {
      await cluster.kill(a)
      a = await cluster.restart(a)
      a.broker.setAccess(access)
    }

    it('after a crash while the service is down', async () => {
      await restart(withService())
      assert.deepEqual(await receivedOn(a), [])
    })

    it('after a migration while the service is down', async () => {
      assert.deepEqual(await receivedOn(b), [])
    })

    it('until the service allows the subscription again', async () => {
      await restart(withService())
      answer = true
      assert.deepEqual(await receivedOn(a), ['connected'])
    })

    it('until the client connects to a node without the service', async () => {
      await restart(policy('reader'))
      assert.deepEqual(await receivedOn(a), ['connected'])
    })
  })

  it('includes the key of the token that left its will, after a migration', async () => {
    const proof = new TokenKey('leaked')
    a.broker.setAccess({
      credentials: {
        check: (_, done) => done({ type: 'allowed', username: undefined, grant: { proof } }),
        isProofValid: () => true,
      },
    })
    const client = a.dial('x', {
      will: { topic: 'will', payload: 'x', properties: { willDelayInterval: 600 } },
    })
    await cluster.advance(200)
    client.vanish()
    await migrate(a, b)
    assert.deepEqual(b.broker.sessions.held.get('x')?.will?.login, { key: 'leaked' })
  })

  it('keeps a migrated member from taking the messages of its group that it may not read', async () => {
    await subscribeAndLeave(a, 'x', 'guest', GROUP)
    await subscribeAndLeave(b, 'y', 'reader', GROUP)
    await migrate(a, b)
    await publishSecrets(b)
    assert.deepEqual(textsOf(await connect(b, 'y', 'reader')), TEXTS)
  })

  it('may be unknown, and such a member is chosen last', async () => {
    await subscribeAndLeave(a, 'x', 'guest', GROUP)
    await subscribeAndLeave(b, 'y', 'reader', GROUP)
    await migrateWithoutIdentity(a, b)
    assert.deepEqual(b.broker.sessions.held.get('x')?.rights.record(), {})
    await publishSecrets(b)
    assert.deepEqual([queuedOn(b, 'x'), queuedOn(b, 'y')], [0, TEXTS.length])
  })

  it('returns the messages that a member without identity took to the group, once its client turns out to be denied', async () => {
    await subscribeAndLeave(a, 'x', 'guest', GROUP)
    await migrateWithoutIdentity(a, b)
    await publishSecrets(b)
    await subscribeAndLeave(b, 'y', 'reader', GROUP)
    assert.deepEqual(textsOf(await connect(b, 'x', 'guest')), [])
    assert.deepEqual(textsOf(await connect(b, 'y', 'reader')), TEXTS)
  })

  for (const qos of [1, 2] as const)
    it(`returns queued QoS ${qos} messages to the group when a reload denies them, and only once across a restart`, async () => {
      a.broker.setAccess(policy('reader', 'guest'))
      await subscribeAndLeave(a, 'x', 'guest', GROUP)
      await publishSecrets(a, TEXTS, qos)
      await subscribeAndLeave(a, 'y', 'reader', GROUP)
      a.broker.setAccess(policy('reader'))
      await cluster.advance(100)
      await cluster.kill(a)
      a = await cluster.restart(a)
      const reader = await connect(a, 'y', 'reader')
      await cluster.advance(2000) // disk-only messages move once a member has demand (PROTOCOL 12.6)
      assert.deepEqual([queuedOn(a, 'x'), textsOf(reader)], [0, TEXTS])
    })

  it("returns a long queue's messages to the group when the new owner's ACL denies them", async () => {
    const texts = Array.from({ length: 600 }, (_, index) => String(index))
    a.broker.setAccess(policy('guest'))
    await subscribeAndLeave(a, 'x', 'guest', GROUP)
    await publishSecrets(a, texts)
    await subscribeAndLeave(b, 'y', 'reader', GROUP)
    await migrate(a, b)
    const received = textsOf(await connect(b, 'y', 'reader'))
    assert.deepEqual([queuedOn(b, 'x'), received.sort()], [0, texts.sort()])
  })

  it('[MQTT-4.8.2-5] does not give a denied QoS 2 message to another member once it has been sent', async () => {
    a.broker.setAccess(policy('reader', 'guest'))
    const member = a.dial('x', { username: 'guest' })
    member.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: GROUP, qos: 2 }] })
    await cluster.advance(200)
    await publishSecrets(a, ['sent'], 2)
    assert.deepEqual(textsOf(member), ['sent'])
    member.vanish()
    await subscribeAndLeave(a, 'y', 'reader', GROUP)
    a.broker.setAccess(policy('reader'))
    assert.deepEqual(textsOf(await connect(a, 'y', 'reader')), [])
  })
})

describe('a stored per-client ACL', () => {
  it('equals the original, with its resolved placeholders, conditions and literal filters', () => {
    const acl = ClientAcl.parse(
      [
        { permission: 'allow', action: 'publish', topic: 'a/${clientid}/#', qos: [0, 1], retain: false },
        { permission: 'deny', action: 'subscribe', topic: 'eq b/#' },
        { permission: 'deny', action: 'all', topic: 'c/${client_attrs.missing}/d' },
        { permission: 'allow', action: 'all', topic: 'eq ${username}' },
      ],
      { clientId: 'x', username: 'u' },
    )
    assert.equal(ClientAcl.restore(acl.serialize())?.equals(acl), true)
  })

  for (const text of ['', '{}', '[[true]]', '[[true,"read","a",false,null,null]]'])
    it(`is rejected if it is ${JSON.stringify(text)}`, () => assert.equal(ClientAcl.restore(text), undefined))
})
