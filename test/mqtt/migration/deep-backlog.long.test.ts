import assert from 'node:assert/strict'
import { limits } from '../../../core/limits.ts'
import { MigrationCluster, type MigrationNode } from '../../support/migration-cluster.ts'
import type { MemoryClient } from '../support/memory-stream.ts'

const COUNT = 8000
/** Well above the read-ahead and the messages that are kept for merging, and well below `COUNT`. */
const IN_MEMORY_MAX = 3000
const OPTIONS = { queueMessagesMax: 1_000_000, queueWindow: limits.queueWindow }

const range = (from: number, to: number): string[] =>
  Array.from({ length: to - from }, (_, index) => `${from + index}`)

describe('A migrating session with a backlog that is too long for memory', function () {
  this.timeout(120_000)
  let cluster: MigrationCluster
  let published: number
  let inMemoryPeak: number
  let connections: MemoryClient[]

  const node = (nodeId: string): MigrationNode =>
    cluster.nodes.get(nodeId) ?? assert.fail(`${nodeId} is down`)
  const queuedOn = (nodeId: string): number => node(nodeId).broker.sessions.held.get('x')?.queuedCount ?? 0

  async function start(nodeIds = ['a', 'b', 'c'], options = OPTIONS): Promise<void> {
    cluster = new MigrationCluster()
    published = inMemoryPeak = 0
    connections = []
    await cluster.start([...nodeIds, 'publisher'], options)
    const client = node('a').dial('x')
    await cluster.advance(20)
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 't', qos: 2 }] })
    await cluster.advance(100)
    client.vanish()
  }

  function measure(): void {
    for (const { broker } of cluster.nodes.values()) {
      const queue = broker.sessions.held.get('x')?.queue
      if (queue !== undefined) inMemoryPeak = Math.max(inMemoryPeak, queue.size - queue.storedCount)
    }
  }

  async function advanceUntil(isDone: () => boolean, withinMs = 60_000): Promise<void> {
    for (let ms = 0; !isDone(); ms++) {
      assert(ms < withinMs, `timed out waiting for ${isDone.toString()}`)
      await cluster.advance(1)
      measure()
    }
  }

  async function advance(ms: number): Promise<void> {
    await advanceUntil(() => ms-- === 0)
  }

  async function publish(count: number): Promise<void> {
    for (const end = published + count; published < end; await advance(2))
      for (const text of range(published, Math.min(end, published + 200))) {
        node('publisher').publish('t', text, 2)
        published++
      }
  }

  /** Connects the client, and retries like a device. It acknowledges nothing unless it `consumes`. */
  async function connect(nodeId: string, consumes = false): Promise<MemoryClient> {
    for (let attempt = 0; attempt < 20; attempt++) {
      const client = node(nodeId).dial('x')
      if (consumes) cluster.acknowledging(client)
      await advanceUntil(() => client.of('connack').length > 0)
      if (client.of('connack')[0]?.sessionPresent !== true) continue
      if (consumes) connections.push(client)
      return client
    }
    assert.fail('the client is refused')
  }

  /** Defers the frames that `to` gets from `from`, from this queue position on. Returns a function that ends that. */
  function pauseTail(from: string, to: string, position: number): () => void {
    const { tails } = node(to).broker.sessions
    const take = tails.take.bind(tails)
    tails.take = (clientId, origin, frame) =>
      origin.nodeId === from && (frame.entries[0]?.position ?? Infinity) >= position
        ? 'later'
        : take(clientId, origin, frame)
    return () => (tails.take = take)
  }

  /** Migrates the session from `a` to `b`, which receives half of the backlog and some newer messages. */
  async function migrateHalfway(): Promise<() => void> {
    await publish(COUNT)
    const resume = pauseTail('a', 'b', COUNT / 2)
    await connect('b')
    await advance(200)
    await publish(COUNT / 2)
    return resume
  }

  async function restart(nodeId: string, downMs = 0, upMs = 20): Promise<void> {
    const stopped = node(nodeId)
    await advance(upMs)
    await cluster.kill(stopped)
    await advance(downMs)
    await cluster.boot(nodeId, stopped.disk, OPTIONS)
    await advance(1)
  }

  /** Retransmissions to a later connection are left out. */
  function received(): string[] {
    const seen = new Set<string>()
    return connections.flatMap(client => {
      const texts = client
        .of('publish')
        .filter(({ dup, payload }) => !dup || !seen.has(String(payload)))
        .map(({ payload }) => String(payload))
      for (const text of texts) seen.add(text)
      return texts
    })
  }

  async function finishOn(nodeId: string): Promise<void> {
    await connect(nodeId, true)
    const holders = (): MigrationNode[] =>
      [...cluster.nodes.values()].filter(({ broker }) => broker.sessions.held.has('x'))
    await advanceUntil(() => holders().length === 1 && queuedOn(nodeId) === 0)
  }

  async function assertCompleteOn(nodeId: string, inMemoryMax = IN_MEMORY_MAX): Promise<void> {
    await finishOn(nodeId)
    const texts = received()
    assert.equal(texts.length, published)
    assert.equal(
      texts.findIndex((text, index) => text !== `${index}`),
      -1,
    )
    assert(inMemoryPeak < inMemoryMax, `${inMemoryPeak} messages were in memory`)
  }

  beforeEach(() => start())

  it('keeps the messages on disk that arrive while the backlog is in transit', async () => {
    const resume = await migrateHalfway()
    resume()
    await assertCompleteOn('b')
  })

  it('takes its backlog only as fast as its client receives it, while its node is short of space', async () => {
    await publish(COUNT)
    Object.assign(node('b').room, { lacksHeadroom: true, isCritical: true })
    await connect('b')
    await advance(2000)
    assert(queuedOn('b') < COUNT / 4)
    await assertCompleteOn('b')
  })

  it('is sent in one snapshot to a node that cannot merge the backlogs of two owners', async () => {
    await migrateHalfway()
    node('b').transport.capabilities.supports = (_nodeId, capability) => capability !== 'mergedBacklogs'
    const queued = queuedOn('b')
    pauseTail('b', 'c', 0)
    await connect('c')
    assert(queuedOn('c') >= queued)
  })

  it('migrates again within a minute of its arrival', async () => {
    await publish(COUNT)
    await connect('b')
    await advanceUntil(() => queuedOn('a') === 0)
    await advance(1000)
    await assertCompleteOn('c')
  })

  for (const path of [['c'], ['c', 'a'], ['c', 'b'], ['c', 'a', 'b', 'c']])
    it(`migrates on to ${path.join(', then ')} while its backlog is in transit`, async () => {
      const resume = await migrateHalfway()
      for (const nodeId of path) {
        await connect(nodeId)
        resume()
        await publish(50)
      }
      await assertCompleteOn(path.at(-1)!)
    })

  it('delivers the backlog in order although the first owner’s part arrives before the second’s @ci', async () => {
    await migrateHalfway()
    const resume = pauseTail('b', 'c', 0)
    await connect('c', true)
    await advanceUntil(() => queuedOn('a') === 0)
    assert(received().length < COUNT / 4)
    resume()
    await assertCompleteOn('c')
  })

  for (const restarted of [[], ['a'], ['b'], ['a', 'b']])
    it(`returns to its first owner, which keeps its part of the backlog in place (restarted: ${restarted.join() || 'none'})`, async () => {
      await publish(COUNT)
      pauseTail('a', 'b', COUNT / 2)
      await connect('b')
      await publish(100)
      await advance(200)
      const resume = pauseTail('b', 'a', 0)
      await connect('a')
      for (const nodeId of restarted) await restart(nodeId)
      resume()
      await publish(100)
      await assertCompleteOn('a')
    })

  it('returns to its first owner, which crashes between the claim and the activation @ci', async () => {
    await publish(COUNT)
    pauseTail('a', 'b', COUNT / 2)
    await connect('b')
    await publish(100)
    await advance(200)
    node('a').dial('x')
    await advanceUntil(() => node('a').transfer.claimant.isStaged('x'))
    const { localStore } = node('a')
    localStore.append = () => localStore.appended + 1 // later batches never reach the disk
    await advanceUntil(() => cluster.recordOf('x')?.node === 'a')
    await restart('a', 0, 0)
    await assertCompleteOn('a')
  })

  for (const nodeId of ['a', 'b'])
    it(`loads only the head of its queue when ${nodeId} restarts during the transfer`, async () => {
      await publish(COUNT)
      const resume = pauseTail('a', 'b', COUNT / 2)
      await connect('b')
      await publish(100)
      await advance(200)
      await restart(nodeId)
      resume()
      await assertCompleteOn('b')
    })

  it('keeps its order if the old owner is down for a while before the client needs its part', async () => {
    const resume = await migrateHalfway()
    await restart('a', 8000)
    pauseTail('a', 'b', COUNT / 2)
    await connect('b', true)
    await advanceUntil(() => received().length >= COUNT / 2)
    await advance(100)
    resume()
    await assertCompleteOn('b')
  })

  it('keeps its order while an offline node keeps the old routes in use @ci', async () => {
    const stopped = node('c')
    await cluster.kill(stopped)
    await publish(COUNT)
    const resume = pauseTail('a', 'b', COUNT / 2)
    await connect('b')
    await advance(200)
    await publish(COUNT / 2)
    // Only the old owner learns of this one, which must not overtake the direct copies that are on disk.
    const { announced } = node('b')
    announced.set('t', 0)
    await publish(1)
    announced.set('t', 1)
    resume()
    await cluster.boot('c', stopped.disk, OPTIONS)
    await assertCompleteOn('b')
  })

  it('gets no duplicate of a message that both owners received, after a backlog of more ids than it can remember', async () => {
    await publish(limits.tailIdsMax + 1000)
    const stopped = node('c')
    await cluster.kill(stopped)
    const resume = pauseTail('a', 'b', limits.tailIdsMax + 500)
    await connect('b', true)
    await advanceUntil(() => queuedOn('a') < 1000)
    await publish(100)
    resume()
    await advance(1000)
    await cluster.boot('c', stopped.disk, OPTIONS)
    await assertCompleteOn('b')
  })

  it('gets no duplicate from the part that stays in place, if an earlier owner’s tail has delivered it', async () => {
    await start(['a', 'b', 'c', 'down'])
    const stopped = node('down')
    await cluster.kill(stopped) // keeps the routes of `a` in use
    const resume = pauseTail('a', 'b', 0)
    await connect('b')
    await advance(200)
    await publish(COUNT / 2)
    const { firstWaiting } = node('b').broker.sessions.held.get('x')!.queue
    pauseTail('b', 'c', firstWaiting + 1)
    await connect('c', true)
    await advanceUntil(() => queuedOn('a') === 0 && queuedOn('c') < COUNT / 8)
    await connect('b', true)
    resume()
    await cluster.boot('down', stopped.disk, OPTIONS)
    await assertCompleteOn('b')
  })

  it('does not get a message that it has missed at its limit from an earlier owner’s tail, after newer ones', async () => {
    await start(['a', 'b', 'c', 'down'], { ...OPTIONS, queueMessagesMax: 2000 })
    await publish(2000)
    const stopped = node('down')
    await cluster.kill(stopped) // keeps the routes of `a` in use
    pauseTail('a', 'b', 2000)
    const visitor = await connect('b')
    visitor.vanish()
    await advance(limits.tailWaitMs + 2000)
    await publish(10)
    await advance(200)
    assert.equal(node('b').broker.stats.droppedQueueFull, 10)
    const client = await connect('b', true)
    await advanceUntil(() => queuedOn('b') < 1900)
    client.vanish()
    await publish(10)
    const resume = pauseTail('a', 'c', 0)
    await connect('c', true)
    await advanceUntil(() => queuedOn('b') + queuedOn('c') === 0)
    resume()
    await cluster.boot('down', stopped.disk, OPTIONS)
    await finishOn('c')
    assert.deepEqual(received().slice(1999), ['1999', ...range(2010, 2020)])
  })

  it('returns only once the backlog is short, if newer messages have overtaken it', async () => {
    await publish(4 * COUNT)
    const resume = pauseTail('a', 'b', 0)
    await connect('b', true)
    await advance(200)
    node('publisher').publish('t', 'newer', 2)
    await advance(limits.tailWaitMs + 2000)
    const refused = node('a').dial('x')
    await advanceUntil(() => node('a').transfer.asks.retry > 0)
    resume()
    refused.vanish()
    await finishOn('a')
    assert.deepEqual(
      received().filter(text => text !== 'newer'),
      range(0, published),
    )
    assert(inMemoryPeak < 3 * COUNT, `${inMemoryPeak} messages were in memory`)
  })

  it('keeps the backlog on its first owner through more migrations than it has tail marks', async () => {
    const owners = range(0, limits.tailMarksMax + 2).map(index => `n${index}`)
    await start(['a', 'down', ...owners])
    await publish(COUNT)
    // No tail ends while a node is down.
    const stopped = node('down')
    await cluster.kill(stopped)
    const resumes = owners.map(nodeId => pauseTail('a', nodeId, 0))
    for (const nodeId of owners) await connect(nodeId)
    for (const resume of resumes) resume()
    await cluster.boot('down', stopped.disk, OPTIONS)
    await assertCompleteOn(owners.at(-1)!)
  })
})
