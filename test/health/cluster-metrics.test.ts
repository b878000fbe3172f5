import assert from 'node:assert/strict'
import { until } from '../contract/harness.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'

describe('The metrics of a cluster with workers', function () {
  this.timeout(120_000)
  let world: ClusterWorld

  /** Returns the value of the metric on each running worker that exports it. */
  const values = (name: string, queue?: string): number[] =>
    world.nodes
      .flatMap(({ broker }) => broker?.metrics() ?? [])
      .filter(metric => metric.name === name && metric.labels?.['queue'] === queue)
      .map(metric => metric.read() as number)
  const sum = (name: string, queue: string): number => values(name, queue).reduce((a, b) => a + b, 0)
  const max = (name: string, queue?: string): number => Math.max(...values(name, queue))

  function crash(nodeId: string): void {
    for (const worker of world.workersOf(nodeId)) {
      worker.shouldRestart = false
      worker.crash('test')
    }
  }

  beforeEach(async () => (world = await ClusterWorld.start(2, { workers: 2 })))

  it('name an unconsumed queue beside a consumed one, also after its partitions have failed over', async () => {
    const options = { maxBytes: 60_000, inflightMax: 10, ackTimeoutMs: 10_000, attemptsMax: 5, partitions: 6 }
    for (const name of ['orders', 'mail'])
      void world.node('node-0').broker!.features.queues.declare({ ...options, name, filters: [name] })
    await world.clock.advance(3000)
    await world.subscribe('mailer', 'node-0', '$queue/mail')
    const shop = await world.connect('shop', 'node-0')
    for (let index = 0; index < 30; index++) {
      shop.publish('orders', 1)
      await world.clock.advance(20)
    }
    await world.clock.advance(2000)

    const summary = (queue: string): number[] => [
      sum('queue_backlog_messages', queue),
      max('queue_active_consumers', queue),
      max('queue_unconsumed', queue),
    ]
    assert.deepEqual(
      [summary('orders'), summary('mail')],
      [
        [30, 0, 1],
        [0, 1, 0],
      ],
    )
    assert.ok(max('queue_fill_ratio', 'orders') >= sum('queue_backlog_bytes', 'orders') / options.maxBytes)

    const crashedAtMs = world.clock.now()
    crash('node-2')
    assert.ok(sum('queue_backlog_messages', 'orders') < 30)
    await until(
      world.clock,
      'the failover',
      () => sum('queue_backlog_messages', 'orders') === 30,
      60_000,
      500,
    )
    assert.equal(max('queue_unconsumed', 'orders'), 1)
    assert.ok(max('queue_oldest_seconds', 'orders') > (world.clock.now() - crashedAtMs) / 1000)

    await world.subscribe('worker', 'node-1', '$queue/orders')
    await world.clock.advance(3000)
    assert.deepEqual(summary('orders'), [0, 1, 0])
  })

  it('count the seconds for which a replica lags, until it is in sync again', async () => {
    assert.equal(max('replica_lag_seconds'), 0)
    const client = await world.subscribe('device', 'node-0', 't')
    for (const nodeId of ['node-1', 'node-2']) crash(nodeId)
    client.publish('t', 1)
    await until(world.clock, 'a lag', () => max('replica_lag_seconds') > 0, 30_000, 500)
    const before = max('replica_lag_seconds')
    await world.clock.advance(5000)
    assert.equal(Math.round(max('replica_lag_seconds') - before), 5)
    for (const worker of ['node-1', 'node-2'].flatMap(nodeId => world.workersOf(nodeId))) worker.boot()
    await until(world.clock, 'no lag', () => max('replica_lag_seconds') === 0, 120_000, 500)
  })
})
