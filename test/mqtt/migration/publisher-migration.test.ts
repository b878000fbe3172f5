import assert from 'node:assert/strict'
import { limits } from '../../../core/limits.ts'
import type { QoS } from '../../../core/qos.ts'
import { until } from '../../contract/harness.ts'
import {
  ACCEPT_TIMEOUT_MS,
  MigrationCluster,
  textsOf,
  type MigrationNode,
} from '../../support/migration-cluster.ts'
import type { MemoryClient } from '../support/memory-stream.ts'

const range = (count: number, from = 0): string[] =>
  Array.from({ length: count }, (_, index) => `${from + index}`)

/*
 * A client's messages may be waiting on its old owner for a lagging or offline peer. Messages that it publishes on its
 * new owner must not overtake them.
 */
describe('A publisher that migrates between nodes', function () {
  this.timeout(30_000)
  let cluster: MigrationCluster
  let a: MigrationNode
  let b: MigrationNode
  let c: MigrationNode
  let number: number
  let lastPacketId: number

  beforeEach(async () => {
    cluster = new MigrationCluster()
    ;[a, b, c] = (await cluster.start(['a', 'b', 'c'])) as [MigrationNode, MigrationNode, MigrationNode]
    number = lastPacketId = 0
  })

  async function subscriber(node: MigrationNode, qos: QoS): Promise<MemoryClient> {
    const client = cluster.acknowledging(node.dial('s'))
    await cluster.advance(20)
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 't', qos }] })
    await cluster.advance(100)
    return client
  }

  async function publisher(node: MigrationNode): Promise<MemoryClient> {
    const client = cluster.acknowledging(node.dial('p'))
    await cluster.advance(500)
    assert.equal(client.of('connack')[0]?.reasonCode, 0)
    return client
  }

  /** Publishes `count` messages, continuing the numbering. */
  function publish(client: MemoryClient, count: number, qos: QoS): void {
    client.onReceived = packet => {
      if (packet.cmd === 'pubrec')
        cluster.clock.defer(() => client.send({ cmd: 'pubrel', messageId: packet.messageId ?? 0 }))
    }
    for (let i = 0; i < count; i++) {
      client.send({
        cmd: 'publish',
        topic: 't',
        payload: `${number++}`,
        qos,
        messageId: ++lastPacketId,
        dup: false,
        retain: false,
      })
    }
  }

  for (const qos of [1, 2] as const) {
    it(`delivers its pending forwards to a lagging peer once, before its new messages, at QoS ${qos}`, async () => {
      const received = await subscriber(c, qos)
      const first = await publisher(a)
      a.gate.hold('c')
      publish(first, 5, qos)
      await cluster.advance(ACCEPT_TIMEOUT_MS + 500)
      assert.deepEqual(textsOf(received), [])
      publish(await publisher(b), 5, qos)
      await cluster.advance(100)
      assert.deepEqual(textsOf(received), range(10))
      a.gate.release('c')
      await cluster.advance(1000)
      assert.deepEqual(textsOf(received), range(10))
      assert.ok(a.forwarder.areQueuesEmpty)
    })

    it(`delivers its messages once and in order when it migrates to the subscriber’s lagging node, at QoS ${qos}`, async () => {
      const received = await subscriber(b, qos)
      const first = await publisher(a)
      a.gate.hold('b')
      publish(first, 5, qos)
      await cluster.advance(ACCEPT_TIMEOUT_MS + 500)
      publish(await publisher(b), 5, qos)
      await cluster.advance(100)
      a.gate.release('b')
      await cluster.advance(1000)
      assert.deepEqual(textsOf(received), range(10))
    })
  }

  it('delivers its messages once and in order after repeated migrations while a peer is offline', async () => {
    await subscriber(c, 2)
    await cluster.kill(c)
    for (let round = 0; round < 3; round++) {
      publish(await publisher(a), 2, 2)
      await cluster.advance(100)
      publish(await publisher(b), 2, 2)
      await cluster.advance(100)
    }
    // Each outbox holds, without duplicates, everything that the client had published by the end of its latest connection to that node.
    assert.deepEqual(
      [a, b].map(
        ({ forwarder }) => forwarder.peers.queues().find(({ nodeId }) => nodeId === 'c')?.outboxMessages,
      ),
      [10, 12],
    )
    const again = await cluster.restart(c)
    await cluster.advance(3000)
    const received = cluster.acknowledging(again.dial('s'))
    await cluster.advance(3000)
    assert.deepEqual(textsOf(received), range(12))
  })

  it('delivers its messages in order if the old owner restarted before the migration', async () => {
    await subscriber(c, 1)
    const first = await publisher(a)
    await cluster.kill(c)
    publish(first, 5, 1)
    await cluster.advance(100)
    await cluster.kill(a)
    await cluster.restart(a)
    publish(await publisher(b), 5, 1)
    await cluster.advance(100)
    const again = await cluster.restart(c)
    const received = cluster.acknowledging(again.dial('s'))
    await cluster.advance(3000)
    assert.deepEqual(textsOf(received), range(10))
  })

  /** Publishes on the restarted new owner while the old owner still cannot reach the subscriber's node. */
  async function assertOrderAfterRestart(received: MemoryClient): Promise<void> {
    await cluster.kill(b)
    publish(await publisher(await cluster.restart(b)), 5, 2)
    await cluster.advance(1000)
    a.gate.release('c')
    await cluster.advance(1000)
    assert.deepEqual(textsOf(received), range(10))
  }

  async function leavePendingForwards(): Promise<MemoryClient> {
    const received = await subscriber(c, 2)
    const first = await publisher(a)
    a.gate.hold('c')
    publish(first, 5, 2)
    await cluster.advance(ACCEPT_TIMEOUT_MS + 500)
    return received
  }

  it('delivers its messages in order if the new owner crashes before it activates the session', async () => {
    const received = await leavePendingForwards()
    const claim = b.claims.claim.bind(b.claims)
    b.claims.claim = request => claim(request).then(() => new Promise(() => undefined))
    b.dial('p')
    await cluster.advance(500)
    assert.equal(cluster.recordOf('p')?.node, 'b')
    assert.ok(b.broker.sessions.arrivals.isStaged('p'))
    await assertOrderAfterRestart(received)
  })

  it('delivers its messages in order if all nodes crash before activation and the old owner returns last', async () => {
    await subscriber(c, 1)
    const first = await publisher(a)
    await cluster.kill(c)
    publish(first, 5, 1)
    await cluster.advance(100)
    const claim = b.claims.claim.bind(b.claims)
    b.claims.claim = request => claim(request).then(() => new Promise(() => undefined))
    b.dial('p')
    await until(cluster, 'the record names the new owner', () => cluster.recordOf('p')?.node === 'b')
    assert.ok(b.broker.sessions.arrivals.isStaged('p'))
    await cluster.kill(b)
    await cluster.kill(a)
    const restarted = await cluster.restart(b)
    // The test cluster does not tell a starting node about offline members.
    for (const nodeId of ['a', 'c']) restarted.forwarder.peers.expectBack(nodeId)
    publish(await publisher(restarted), 5, 1)
    await cluster.advance(100)
    const received = cluster.acknowledging((await cluster.restart(c)).dial('s'))
    await cluster.advance(3000)
    await cluster.restart(a)
    await cluster.advance(3000)
    assert.deepEqual(textsOf(received), range(10))
  })

  it('delivers its messages in order if the new owner has a slow link and crashes right after CONNACK', async () => {
    const received = await leavePendingForwards()
    b.gate.delay('c', 500)
    const moved = b.dial('p')
    await until(cluster, 'it has moved', () => moved.of('connack').length > 0)
    await assertOrderAfterRestart(received)
  })

  it('delivers its messages once and in order if the migration fails after the snapshot', async () => {
    const received = await leavePendingForwards()
    b.gate.delay('c', 500)
    b.dial('p')
    await cluster.advance(200)
    await cluster.kill(b)
    await cluster.advance(1000)
    assert.equal(cluster.recordOf('p')?.node, 'a')
    publish(await publisher(a), 5, 2)
    a.gate.release('c')
    await cluster.advance(1000)
    assert.deepEqual(textsOf(received), range(10))
  })

  it('cannot migrate a second time while its new owner waits for a peer to accept its pending forwards', async () => {
    const received = await subscriber(c, 1)
    const first = await publisher(a)
    a.gate.hold('c')
    publish(first, 5, 1)
    await cluster.advance(ACCEPT_TIMEOUT_MS + 500)
    b.gate.hold('c')
    const moved = b.dial('p')
    await cluster.advance(2000)
    assert.equal(moved.of('connack')[0]?.reasonCode, 0)
    const back = cluster.acknowledging(a.dial('p'))
    await cluster.advance(1000)
    assert.equal(back.of('connack').length, 0)
    b.gate.release('c')
    await cluster.advance(1000)
    assert.equal(back.of('connack')[0]?.reasonCode, 0)
    a.gate.release('c')
    await cluster.advance(1000)
    assert.deepEqual(textsOf(received), range(5))
  })

  it('leaves its pending forwards on the old owner if they exceed the migration limit, and counts that', async () => {
    await subscriber(c, 1)
    await publisher(a)
    await cluster.kill(c)
    const size = Math.ceil(limits.pendingForwardBytesMax / 100)
    for (let i = 0; i < 101; i++) a.publish('t', 'x'.repeat(size), 1, { publisher: 'p' })
    await cluster.advance(100)
    const moved = b.dial('p')
    await until(cluster, 'it has moved', () => moved.of('connack').length > 0)
    assert.equal(a.forwarder.stats.pendingForwardsSkipped, 1)
    assert.equal(b.forwarder.stats.pendingForwardsAdopted, 0)
  })
})
