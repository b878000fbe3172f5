import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { RetainedStage } from './support/retained-stage.ts'

const WORKERS = 3
/** The first worker of the third machine, which gets the retained messages of the first machine in batches. */
const SUBSCRIBER = 2 * WORKERS

describe('a cluster whose workers share their Bloom filters', function () {
  this.timeout(120_000)
  let stage: RetainedStage
  /** A worker of the first machine that borrows. */
  let publisher: number

  const loansOf = (worker: number): number => stage.broker(worker).interest.sharing?.borrower.loanCount ?? 0
  const coveredCount = (): number => stage.broker(3 - publisher).interest.stats.deltasCovered

  async function subscribe(client: SimClient, filter: string): Promise<void> {
    client.subscribe({ filter, qos: 1, barrier: 'settled' })
    await stage.until(() => client.isSubscribed, 1000)
  }

  beforeEach(async () => {
    // With an even seed, the relays are always active.
    stage = await new RetainedStage({ workers: WORKERS, seed: 2, replicationFactor: 2 }).boot()
    await stage.pass(5000)
    publisher = loansOf(1) > 0 ? 1 : 2
  })

  /** Leaves `t/7/status` at `old` on the subscriber's worker, while `new` waits in a batch. */
  async function deferUpdate(): Promise<void> {
    await stage.publish(SUBSCRIBER, 't/7/status', 'old')
    await stage.pass(100)
    await stage.beginBatching(publisher)
    await stage.publish(publisher, 't/7/status', 'new')
    assert.equal(await stage.valueOn(SUBSCRIBER, 't/7/status'), 'old')
  }

  /** Makes the subscriber's worker hash further filters like `t/7/#`. */
  async function summarize(): Promise<void> {
    const client = await stage.connect(SUBSCRIBER, 'filler')
    for (let i = 100; i < 103 + limits.verbatimWildcardsPerShapeMax; i++)
      client.subscribe({ filter: `t/${i}/#`, qos: 1, barrier: 'settled' })
    await stage.until(() => client.isSubscribed, 1000)
  }

  for (const filter of ['t/7/status', 't/7/#'])
    it(`gives a subscription to ${filter} the retained message that a borrower has deferred`, async () => {
      await summarize()
      await stage.pass(2000)
      const client = await stage.connect(SUBSCRIBER, 'c')
      await deferUpdate()
      const covered = coveredCount()
      await subscribe(client, 'other')
      assert.equal(coveredCount(), covered + 2, 'a filter that matches no deferred message is covered')
      await subscribe(client, filter)
      await stage.pass(20)
      assert.deepEqual(stage.received(client, 't/7/status'), ['stored new'])
    })

  it('does so for a summary that is announced after the message was deferred', async () => {
    const client = await stage.connect(SUBSCRIBER, 'c')
    await deferUpdate()
    await summarize()
    await subscribe(client, 't/7/#')
    await stage.pass(20)
    assert.deepEqual(stage.received(client, 't/7/status'), ['stored new'])
  })

  it('does so at the end of the batch interval, and covers the filter once the message is stored', async () => {
    const client = await stage.connect(SUBSCRIBER, 'c')
    await deferUpdate()
    await stage.publish(publisher, 'u', 'x')
    await stage.pass(1500)
    assert.equal(await stage.valueOn(SUBSCRIBER, 't/7/status'), 'old')
    await subscribe(client, 't/7/status')
    await stage.pass(4000)
    assert.deepEqual(stage.received(client, 't/7/status'), ['stored new'])
    const covered = coveredCount()
    await subscribe(client, 'u')
    assert.equal(coveredCount(), covered + 2)
  })

  it('switches to etcd mode, which compares the checksums of borrowed filters, and shares them again', async () => {
    const client = await stage.connect(SUBSCRIBER, 'c')
    stage.world.nodes[0]!.setMode('etcd')
    const { feeds } = stage.broker(publisher).interest
    await stage.until(() => !feeds.writesGossip, 30_000, 50)
    await stage.pass(2000)
    await subscribe(client, 'x')
    assert.equal(loansOf(publisher), stage.world.nodes.length - 1)
    assert.deepEqual(stage.broker(publisher).parts.remoteIndex.match('x'), [
      stage.world.nodes[SUBSCRIBER]!.nodeId,
    ])
  })

  it('routes to an offline worker whose last subscription the relay has missed', async () => {
    const client = await stage.connect(SUBSCRIBER, 'c')
    const relay = stage.world.nodes[3 - publisher]!
    const node = stage.world.nodes[SUBSCRIBER]!
    relay.stop()
    await subscribe(client, 'x')
    node.shouldRestart = false
    node.crash('test')
    const { interest, parts } = stage.broker(publisher)
    const routes = (): boolean => parts.remoteIndex.match('x').includes(node.nodeId)
    await stage.until(
      () => !routes() || !interest.status().some(({ nodeId }) => nodeId === node.nodeId),
      60_000,
      10,
    )
    assert.ok(routes())
  })

  it('keeps the routes of an offline worker on every other worker, without a transfer', async () => {
    const client = await stage.connect(SUBSCRIBER, 'c')
    await subscribe(client, 'x')
    const node = stage.world.nodes[SUBSCRIBER]!
    const broker = stage.broker(publisher)
    node.shouldRestart = false
    node.crash('test')
    await stage.until(() => !broker.interest.offline.isEmpty, 60_000, 50)
    assert.deepEqual(
      [broker.parts.remoteIndex.match('x'), broker.parts.remoteIndex.match('y')],
      [[node.nodeId], []],
    )
    assert.equal(broker.interest.offline.stats.taken, 0)
  })
})
