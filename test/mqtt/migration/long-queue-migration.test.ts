import assert from 'node:assert/strict'
import { limits } from '../../../core/limits.ts'
import { FIRST_WILL_NUMBER } from '../../../core/publication.ts'
import type { QoS } from '../../../core/qos.ts'
import { until } from '../../contract/harness.ts'
import { MigrationCluster, textsOf, type MigrationNode } from '../../support/migration-cluster.ts'
import type { MemoryClient } from '../support/memory-stream.ts'

const COUNT = limits.snapshotMessagesMax * 8
const range = (from: number, to: number): string[] =>
  Array.from({ length: to - from }, (_, index) => `${from + index}`)

describe('A migrating session with a long queue', function () {
  this.timeout(30_000)
  let cluster: MigrationCluster
  let a: MigrationNode
  let b: MigrationNode
  let c: MigrationNode

  async function start(): Promise<void> {
    cluster = new MigrationCluster()
    ;[a, b, c] = (await cluster.start(['a', 'b', 'c'])) as [MigrationNode, MigrationNode, MigrationNode]
  }

  /** Gives each client an offline session on node `a` with COUNT queued messages. */
  async function queued(qos: QoS = 2, clientIds = ['x']): Promise<void> {
    const clients = clientIds.map(clientId => a.dial(clientId))
    await cluster.advance(20)
    const subscription = { topic: 't/#', qos, nl: false, rap: true, rh: 0 as const }
    for (const client of clients)
      client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [subscription] })
    await cluster.advance(100)
    for (const client of clients) client.vanish()
    for (const text of range(0, COUNT)) c.publish('t/1', text, qos)
    await cluster.advance(100)
  }

  /** Connects `x` to the node and returns as soon as CONNACK arrives. */
  async function connectAndResume(node: MigrationNode): Promise<MemoryClient> {
    const client = cluster.acknowledging(node.dial('x'))
    for (let ms = 0; ms < 5000 && client.of('connack').length === 0; ms++) await cluster.advance(1)
    assert.equal(client.of('connack')[0]?.sessionPresent, true)
    return client
  }

  const waitingAt = (node: MigrationNode): number => node.broker.sessions.held.get('x')?.queuedCount ?? 0
  const holders = (): string[] =>
    [a, b, c].filter(node => node.broker.sessions.held.has('x')).map(({ nodeId }) => nodeId)

  beforeEach(start)

  it('is served before most of its queue has arrived, and receives it in order before newer messages', async () => {
    await queued()
    const client = await connectAndResume(b)
    assert.ok(waitingAt(a) >= COUNT - limits.snapshotMessagesMax)
    assert.ok(waitingAt(b) <= limits.snapshotMessagesMax)
    b.publish('t/1', `${COUNT}`, 2) // published on the new owner
    c.publish('t/1', `${COUNT + 1}`, 2) // routed to the old owner
    await cluster.advance(3000)
    const texts = textsOf(client)
    assert.deepEqual(texts.slice(0, COUNT), range(0, COUNT))
    assert.deepEqual(texts.slice(COUNT).sort(), range(COUNT, COUNT + 2)) // from two publishers, so unordered
    assert.deepEqual(holders(), ['b'])
  })

  it('keeps its queue if it returns during the transfer and the node crashes after the first write of the activation', async () => {
    await queued(1)
    b.broker.sessions.tails.take = () => 'later'
    b.dial('x')
    await cluster.advance(200)
    assert.equal(cluster.recordOf('x')?.node, 'b')
    assert.equal(waitingAt(b), limits.snapshotMessagesMax)

    const { localStore } = a
    const { arrivals } = a.broker.sessions
    const append = localStore.append.bind(localStore)
    const activate = arrivals.activate.bind(arrivals)
    let isCommitted = false
    arrivals.activate = (...parameters) => {
      localStore.append = batch => {
        localStore.append = () => localStore.appended + 1 // later batches never reach the disk
        const sequence = append(batch)
        void localStore.flush().then(() => (isCommitted = true))
        return sequence
      }
      return activate(...parameters)
    }
    a.dial('x')
    await until(cluster, 'the first write is committed', () => isCommitted)
    await cluster.kill(a)

    const client = await connectAndResume(await cluster.restart(a))
    await cluster.advance(3000)
    assert.deepEqual(textsOf(client), range(0, COUNT))
  })

  it('delays only its own claim while the node that it returns to reads its queue from disk', async () => {
    c.dial('other')
    await queued(1)
    b.broker.sessions.tails.take = () => 'later'
    await connectAndResume(b).then(client => client.vanish())
    c.publish('t/1', `${COUNT}`, 1) // routed to the old owner, which must read it to merge it
    await cluster.advance(200)
    const disk = Promise.withResolvers<void>()
    const readQueue = a.journal.readQueue.bind(a.journal)
    a.journal.readQueue = (...page) => disk.promise.then(() => readQueue(...page))

    const returning = cluster.acknowledging(a.dial('x'))
    await until(cluster, 'the session is staged', () => a.broker.sessions.arrivals.isStaged('x'))
    const other = a.dial('other')
    await cluster.advance(500)
    assert.equal(other.of('connack')[0]?.sessionPresent, true)
    assert.deepEqual(returning.of('connack'), [])

    disk.resolve()
    await cluster.advance(3000)
    const { snapshotMessagesMax } = limits // the client may have acknowledged these on node b
    assert.deepEqual(
      textsOf(returning).slice(snapshotMessagesMax - COUNT - 1),
      range(snapshotMessagesMax, COUNT + 1),
    )
  })

  it('receives a will at the end of its queue once, even if the will is republished meanwhile', async () => {
    const id = { incarnation: 3, number: FIRST_WILL_NUMBER + 1 }
    await queued()
    c.publish('t/will', 'gone', 2, { id })
    await cluster.advance(100)
    const client = await connectAndResume(b)
    b.publish('t/will', 'gone', 2, { id })
    await cluster.advance(3000)
    assert.deepEqual(textsOf(client).slice(COUNT), ['gone'])
  })

  it('waits its turn for the rest of its queue when many sessions migrate at once', async () => {
    const clientIds = range(0, 6)
    await queued(1, clientIds)
    const clients = clientIds.map(clientId => cluster.acknowledging(b.dial(clientId)))
    const counts = (): number[] => clients.map(client => textsOf(client).length)
    for (let ms = 0; ms < 5000 && Math.max(...counts()) < COUNT; ms++) await cluster.advance(1)
    assert.equal(Math.max(...counts()), COUNT)
    assert.equal(Math.min(...counts()), limits.snapshotMessagesMax) // connected, but still waiting for its turn
    await cluster.advance(3000)
    for (const client of clients) assert.deepEqual(textsOf(client), range(0, COUNT))
  })

  it('migrates with an initial snapshot that is limited in bytes', async () => {
    const client = a.dial('x')
    await cluster.advance(20)
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 't/#', qos: 1 }] })
    await cluster.advance(100)
    client.vanish()
    const bytes = limits.snapshotBytesMax / 4
    for (const text of range(0, 20)) b.publish('t/1', `${text} `.padEnd(bytes, '.'))
    await cluster.advance(100)
    const again = await connectAndResume(b)
    assert.equal(waitingAt(a), 20) // the old owner has not deleted anything yet
    assert.ok(textsOf(again).length <= 4)
    await cluster.advance(3000)
    assert.deepEqual(
      textsOf(again).map(text => text.split(' ')[0]),
      range(0, 20),
    )
  })

  it('receives all queued messages even if its client unsubscribes during the transfer', async () => {
    await queued(1)
    const client = await connectAndResume(b)
    client.send({ cmd: 'unsubscribe', messageId: 2, unsubscriptions: ['t/#'] })
    await cluster.advance(3000)
    assert.deepEqual(textsOf(client), range(0, COUNT))
    assert.deepEqual(holders(), ['b'])
  })

  it('stores new messages behind the part of its queue that is being transferred, even after the old owner restarts', async () => {
    await queued()
    await connectAndResume(b)
    await cluster.kill(a)
    a = await cluster.restart(a)
    await cluster.advance(100)
    c.publish('t/1', 'late', 2)
    await cluster.advance(50)
    const restTo = a.broker.sessions.held.get('x')?.departure?.restTo ?? assert.fail('it is not leaving')
    const since: string[] = []
    for (const entry of await a.journal.readQueue('x', restTo, 1000))
      if ('publication' in entry) since.push(Buffer.from(entry.publication.payload).toString())
    assert.deepEqual(since, ['late'])
  })

  for (const way of ['onward', 'back'] as const) {
    it(`migrates ${way} during the transfer of its queue and keeps all messages in order`, async () => {
      for (let afterMs = 0; afterMs < 30; afterMs += 4) {
        await start()
        await queued()
        const there = await connectAndResume(b)
        await cluster.advance(afterMs)
        const next = await connectAndResume(way === 'onward' ? c : a)
        c.publish('t/1', `${COUNT}`, 2)
        await cluster.advance(8000)
        const texts = [there, next].flatMap(textsOf)
        // Messages in flight to the first connection may be redelivered.
        assert.deepEqual([...new Set(texts)], range(0, COUNT + 1), `after ${afterMs} ms`)
        assert.deepEqual(holders(), [way === 'onward' ? 'c' : 'a'], `after ${afterMs} ms`)
      }
    })
  }

  for (const who of ['new owner', 'old owner', 'both'] as const) {
    it(`loses no QoS 2 message, and repeats none on its last connection, after a kill and restart during the transfer (killed: ${who})`, async () => {
      for (let afterMs = 0; afterMs < 20; afterMs += 3) {
        await start()
        await queued()
        const first = await connectAndResume(b)
        await cluster.advance(afterMs)
        if (who !== 'new owner') await cluster.kill(a)
        if (who !== 'old owner') await cluster.kill(b)
        await cluster.advance(50)
        if (who !== 'new owner') a = await cluster.restart(a)
        if (who !== 'old owner') b = await cluster.restart(b)
        const client = who === 'old owner' ? first : await connectAndResume(b)
        await cluster.advance(100)
        // While c routes to both nodes, these messages arrive both directly and through the old owner.
        const late = range(COUNT, COUNT + 20)
        for (const text of late) c.publish('t/1', text, 2)
        await cluster.advance(20_000)
        const texts = textsOf(client)
        const all = client === first ? texts : [...textsOf(first), ...texts]
        assert.deepEqual(
          [...new Set(all)].sort((one, other) => Number(one) - Number(other)),
          range(0, COUNT + 20),
          `after ${afterMs} ms`,
        )
        assert.equal(new Set(texts).size, texts.length, `after ${afterMs} ms`)
        assert.deepEqual(
          late.filter(text => all.filter(other => other === text).length > 1),
          [],
          `after ${afterMs} ms`,
        )
        const queue = texts.filter(text => Number(text) < COUNT)
        assert.deepEqual(
          queue,
          queue.toSorted((one, other) => Number(one) - Number(other)),
          `after ${afterMs} ms`,
        )
        assert.deepEqual(holders(), ['b'], `after ${afterMs} ms`)
      }
    })
  }
})
