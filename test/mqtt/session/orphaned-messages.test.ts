import assert from 'node:assert/strict'
import { limits } from '../../../core/limits.ts'
import type { QoS } from '../../../core/qos.ts'
import { SimStore } from '../../support/simulated/sim-store.ts'
import { JournalWriter } from '../../../src/storage/journal-writer.ts'
import { StoreSessionJournal } from '../../../src/storage/store-session-journal.ts'
import type { MemoryClient } from '../support/memory-stream.ts'
import { MigrationCluster, textsOf, type MigrationNode } from '../../support/migration-cluster.ts'

const FILTER = '$share/g/t/#'
/** The key of the shared subscription in a node's map of remote groups. */
const GROUP = 'g t/#'

const range = (count: number, from = 0): string[] =>
  Array.from({ length: count }, (_, index) => `${from + index}`)

describe('Shared-subscription messages that a session can no longer deliver', function () {
  this.timeout(30_000)
  let cluster: MigrationCluster
  let a: MigrationNode
  let b: MigrationNode
  let c: MigrationNode

  beforeEach(async () => {
    cluster = new MigrationCluster()
    ;[a, b, c] = (await cluster.start(['a', 'b', 'c'])) as [MigrationNode, MigrationNode, MigrationNode]
  })

  /** CONNECT options for a member with at most two messages in flight. */
  const two = { properties: { receiveMaximum: 2 } }
  type Terms = Parameters<MigrationNode['dial']>[1]

  async function member(
    node: MigrationNode,
    clientId: string,
    qos: QoS = 1,
    terms: Terms = two,
  ): Promise<MemoryClient> {
    const client = node.dial(clientId, terms)
    await cluster.advance(50)
    client.send({
      cmd: 'subscribe',
      messageId: 1,
      subscriptions: [{ topic: FILTER, qos, nl: false, rap: false, rh: 0 }],
    })
    await cluster.advance(50)
    return client
  }

  /** Sets the remote group members that `node` knows about. */
  function knows(node: MigrationNode, members: Readonly<Record<string, number>>): void {
    node.groups.set(GROUP, new Map(Object.entries(members)))
  }

  async function publish(node: MigrationNode, texts: readonly string[], qos: QoS = 1): Promise<void> {
    const outcomes = texts.map(text => node.publish('t/1', text, qos))
    await cluster.advance(50)
    assert.ok(outcomes.every(({ isAccepted }) => isAccepted))
  }

  async function storedIn(node: MigrationNode): Promise<string[]> {
    const found: string[] = []
    const store = new SimStore({ clock: cluster.clock, disk: new Map(node.disk) })
    const journal = new StoreSessionJournal(new JournalWriter(store))
    await journal.load(({ session, orphanSet }) =>
      found.push(`${session.clientId}${orphanSet === undefined ? '' : ' (orphans)'}`),
    )
    return found
  }

  const redispatched = (node: MigrationNode): number => node.shared.stats.redispatched

  const endings: readonly (readonly [how: string, terms: Terms, end: (x: MemoryClient) => void])[] = [
    [
      'by DISCONNECT with session expiry 0',
      two,
      x => x.send({ cmd: 'disconnect', reasonCode: 0, properties: { sessionExpiryInterval: 0 } }),
    ],
    [
      'with its connection',
      { clean: true, properties: { ...two.properties, sessionExpiryInterval: 0 } },
      x => x.vanish(),
    ],
    ['by expiry', { properties: { ...two.properties, sessionExpiryInterval: 2 } }, x => x.vanish()],
    ['by a clean start on the same node', two, () => void a.dial('x', { clean: true })],
    ['by a clean start on another node', two, () => void c.dial('x', { clean: true })],
  ]
  for (const [how, terms, end] of endings) {
    it(`go to a member on another node when the session ends ${how}`, async () => {
      const x = await member(a, 'x', 1, terms)
      const y = cluster.acknowledging(await member(b, 'y', 1, {}))
      await publish(a, range(10))
      assert.deepEqual(textsOf(x), range(2))
      knows(a, { b: 1 })
      end(x)
      await cluster.advance(5000)
      // Before a session expires, its unsent messages have already moved.
      assert.deepEqual(textsOf(y), how === 'by expiry' ? [...range(8, 2), ...range(2)] : range(10))
      assert.equal(redispatched(a), 10)
      assert.equal(a.broker.sessions.orphans.count, 0)
      assert.deepEqual(
        (await storedIn(a)).filter(name => name.endsWith('(orphans)')),
        [],
      )
    })
  }

  it('go to a member on the same node', async () => {
    const x = await member(a, 'x')
    await publish(a, range(10))
    const y = cluster.acknowledging(await member(a, 'y', 1, {}))
    x.send({ cmd: 'disconnect', reasonCode: 0, properties: { sessionExpiryInterval: 0 } })
    await cluster.advance(50)
    assert.deepEqual(textsOf(y), range(10))
  })

  it('exclude messages that the client acknowledged or refused', async () => {
    const x = await member(a, 'x')
    await publish(a, range(4))
    const [first, second] = x.of('publish')
    x.send({ cmd: 'puback', messageId: first?.messageId ?? 0, reasonCode: 0 })
    x.send({ cmd: 'puback', messageId: second?.messageId ?? 0, reasonCode: 0x80 })
    const y = cluster.acknowledging(await member(a, 'y', 1, {}))
    a.dial('x', { clean: true })
    await cluster.advance(50)
    assert.deepEqual(textsOf(y), ['2', '3'])
  })

  it('exclude QoS 2 messages that were sent, with or without PUBREC', async () => {
    const x = await member(a, 'x', 2)
    await publish(a, range(4), 2)
    x.send({ cmd: 'pubrec', messageId: x.of('publish')[0]?.messageId ?? 0 })
    const y = cluster.acknowledging(await member(a, 'y', 2, {}))
    x.vanish()
    a.dial('x', { clean: true })
    await cluster.advance(50)
    assert.deepEqual(textsOf(y), ['2', '3'])
  })

  it('exclude messages of ordinary subscriptions', async () => {
    const x = await member(a, 'x')
    x.send({ cmd: 'subscribe', messageId: 2, subscriptions: [{ topic: 'o/#', qos: 1 }] })
    await cluster.advance(50)
    a.publish('o/1', 'ordinary')
    await publish(a, ['shared'])
    const y = cluster.acknowledging(await member(a, 'y', 1, {}))
    a.dial('x', { clean: true })
    await cluster.advance(50)
    assert.deepEqual(textsOf(y), ['shared'])
  })

  it('are dropped and counted if they have expired or the group has no other member', async () => {
    await member(a, 'x')
    a.publish('t/1', 'soon', 1, { expiresAtMs: cluster.clock.wallNow() + 200 })
    await publish(a, range(3))
    await cluster.advance(500)
    a.dial('x', { clean: true })
    await cluster.advance(50)
    assert.equal(a.broker.stats.droppedExpired, 1)
    assert.equal(a.shared.stats.nobody, 3)
    assert.deepEqual(await storedIn(a), ['x'])
  })

  it('are not redispatched when their session migrates, only when it later ends on its new owner', async () => {
    ;(await member(a, 'x')).vanish()
    await publish(a, range(5))
    const y = cluster.acknowledging(await member(c, 'y', 1, {}))
    knows(a, { c: 1 })
    knows(b, { c: 1 })
    const again = b.dial('x', {})
    await cluster.advance(5000)
    assert.deepEqual(textsOf(again), range(5))
    assert.deepEqual([redispatched(a), textsOf(y)], [0, []])
    b.dial('x', { clean: true })
    await cluster.advance(50)
    assert.deepEqual(textsOf(y), range(5))
  })

  it('can be redispatched back to the node that first queued them when their second session also ends', async () => {
    const x = await member(a, 'x')
    knows(b, { a: 1 })
    await publish(b, range(4))
    assert.deepEqual(textsOf(x), range(2))
    const y = await member(c, 'y')
    knows(a, { c: 1 })
    x.send({ cmd: 'disconnect', reasonCode: 0, properties: { sessionExpiryInterval: 0 } })
    await cluster.advance(100)
    assert.deepEqual(textsOf(y), range(2))
    const z = cluster.acknowledging(await member(a, 'z', 1, {}))
    knows(c, { a: 1 })
    y.send({ cmd: 'disconnect', reasonCode: 0, properties: { sessionExpiryInterval: 0 } })
    await cluster.advance(100)
    assert.deepEqual(textsOf(z), range(4))
  })

  it('can be redispatched to a member on the node that owned the session before it migrated', async () => {
    ;(await member(a, 'x')).vanish()
    knows(b, { a: 1 })
    await publish(b, range(4))
    const again = c.dial('x', two)
    await cluster.advance(5000)
    assert.deepEqual(textsOf(again), range(2))
    const z = cluster.acknowledging(await member(a, 'z', 1, {}))
    knows(c, { a: 1 })
    again.send({ cmd: 'disconnect', reasonCode: 0, properties: { sessionExpiryInterval: 0 } })
    await cluster.advance(100)
    assert.deepEqual(textsOf(z), range(4))
  })

  it('are redispatched by the old owner if the session ends before the new owner confirmed the migration', async () => {
    ;(await member(a, 'x')).vanish()
    await publish(a, range(5))
    const y = cluster.acknowledging(await member(c, 'y', 1, {}))
    const taken = b.dial('x', two)
    for (let waited = 0; waited < 1000 && a.broker.sessions.held.get('x')?.departure === undefined; waited++)
      await cluster.advance(1)
    await cluster.kill(b)
    assert.equal(taken.of('connack').length, 0)
    knows(a, { c: 1 })
    c.dial('x', { clean: true })
    await cluster.advance(10_000)
    assert.deepEqual(textsOf(y), range(5))
  })

  it('go to another group member if they reach the old owner after the migrated client has unsubscribed', async () => {
    ;(await member(a, 'x')).vanish()
    const y = cluster.acknowledging(await member(c, 'y', 1, {}))
    knows(b, { c: 1 })
    const again = b.dial('x', two)
    while (again.of('connack').length === 0) await cluster.advance(1)
    again.send({ cmd: 'unsubscribe', messageId: 2, unsubscriptions: [FILTER] })
    const outcome = a.publish('t/1', 'late')
    await cluster.advance(3000)
    assert.ok(outcome.isAccepted)
    assert.deepEqual([textsOf(again), textsOf(y)], [[], ['late']])
    assert.deepEqual([await storedIn(a), await storedIn(b)], [[], ['x']])
  })

  it('go to a third node if the chosen node no longer has a group member', async () => {
    const x = await member(a, 'x')
    const y = cluster.acknowledging(await member(c, 'y', 1, {}))
    await publish(a, range(4))
    knows(a, { b: 100, c: 1 })
    x.send({ cmd: 'disconnect', reasonCode: 0, properties: { sessionExpiryInterval: 0 } })
    await cluster.advance(100)
    assert.deepEqual(new Set(textsOf(y)), new Set(range(4)))
  })

  it('stay on disk until other members have them, and survive kill -9', async () => {
    await member(a, 'x')
    await publish(a, range(100))
    knows(a, { b: 1 })
    a.gate.hold('b')
    a.dial('x', { clean: true })
    await cluster.advance(50)
    assert.deepEqual((await storedIn(a)).sort(), ['x', 'x (orphans)'])
    await cluster.kill(a)
    const y = cluster.acknowledging(await member(b, 'y', 1, {}))
    a = await cluster.restart(a)
    await cluster.advance(1500)
    const got = textsOf(y)
    assert.deepEqual(got, range(100))
    assert.deepEqual(await storedIn(a), ['x'])
  })

  it('are stored separately for each of several ended sessions of one client', async () => {
    const y = cluster.acknowledging(await member(b, 'y', 1, {}))
    a.gate.hold('b')
    for (const from of [0, 10, 20]) {
      await member(a, 'x')
      knows(a, {})
      await publish(a, range(10, from))
      knows(a, { b: 1 })
      a.dial('x', { clean: true })
      await cluster.advance(50)
    }
    assert.deepEqual((await storedIn(a)).sort(), ['x', ...Array<string>(3).fill('x (orphans)')])
    a.gate.release('b')
    await cluster.advance(500)
    assert.deepEqual(textsOf(y), range(30))
    assert.deepEqual(await storedIn(a), ['x'])
  })

  it('wait while their node is suspended', async () => {
    const x = await member(a, 'x')
    const y = cluster.acknowledging(await member(b, 'y', 1, {}))
    await publish(a, range(3))
    knows(a, { b: 1 })
    a.isAlive = false
    x.send({ cmd: 'disconnect', reasonCode: 0, properties: { sessionExpiryInterval: 0 } })
    await cluster.advance(3000)
    assert.deepEqual(textsOf(y), [])
    a.isAlive = true
    a.broker.sessions.setSuspended(false)
    await cluster.advance(50)
    assert.deepEqual(textsOf(y), range(3))
  })

  it('are redispatched in bounded pages, each after the previous one is accepted', async () => {
    await member(a, 'x')
    const count = 3 * limits.orphanedPageMessagesMax
    await publish(a, range(count))
    const y = await member(b, 'y', 1, {})
    knows(a, { b: 1 })
    b.gate.hold('a')
    a.dial('x', { clean: true })
    await cluster.advance(500)
    assert.equal(redispatched(a), limits.orphanedPageMessagesMax)
    b.gate.release('a')
    cluster.acknowledging(y)
    for (const { messageId = 0 } of y.of('publish')) y.send({ cmd: 'puback', messageId, reasonCode: 0 })
    await cluster.advance(500)
    assert.deepEqual(textsOf(y), range(count))
  })
})
