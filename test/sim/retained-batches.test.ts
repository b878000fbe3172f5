import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { wallMsOf } from '../../core/hybrid-clock.ts'
import { limits } from '../../core/limits.ts'
import { FIRST_WILL_NUMBER } from '../../core/publication.ts'
import { covers } from '../../core/retained/retained-coverage.ts'
import { payloadBytesOf } from '../../core/retained/retained-entry.ts'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { brokerMessage } from '../../src/mqtt/own-publications.ts'
import { RetainedStage } from './support/retained-stage.ts'

describe('batches of retained messages', function () {
  this.timeout(120_000)
  let stage: RetainedStage

  /** Starts a cluster in which `t` is `old` on node 2, while the acknowledged `value` waits in a batch of node 0. */
  async function startWithPending(
    options: ConstructorParameters<typeof RetainedStage>[0] = {},
    value = 'new',
  ): Promise<void> {
    stage = await new RetainedStage(options).boot()
    await stage.publish(0, 't', 'old')
    await stage.beginBatching()
    await stage.publish(0, 't', value)
    assert.equal(await stage.valueOn(2, 't'), 'old')
  }

  function crash(...nodes: number[]): void {
    for (const number of nodes) {
      const node = stage.world.node(`node-${number}`)
      node.shouldRestart = false
      node.crash('test')
    }
  }

  it('reach a second machine before the acknowledgement, and the others within two seconds with only the latest value', async () => {
    await startWithPending()
    for (let count = 1; count <= 20; count++) await stage.publish(0, 't', `${count}`)
    assert.deepEqual([await stage.valueOn(1, 't'), await stage.valueOn(2, 't')], ['20', 'old'])
    await stage.pass(2000)
    assert.equal(await stage.valueOn(2, 't'), '20')
    const { stats } = stage.broker(0).retainedReplication.batches
    assert(stats.messages <= 3)
    await stage.pass(4000)
    const { batches } = stats
    await stage.pass(3000)
    assert.equal(stats.batches, batches, 'an idle node sends no batches')
  })

  for (const retained of [{ retainedMessagesMax: 10 }, { retainedBytesMax: 200 }])
    it(`omit a new topic near ${Object.keys(retained).join()}, so that any node accepts its update`, async () => {
      await startWithPending({ retained })
      const { limits } = stage.broker(0).mqtt.retained
      let topic = ''
      for (let count = 0; limits.hasRoomFor('another', 1, 0); count++)
        await stage.publish(0, (topic = `device/${count}`), 'online')
      await stage.pass(10)
      // Fill node 2 too, if the other new topics are still in a batch.
      for (let count = 0; stage.broker(2).mqtt.retained.limits.hasRoomFor('another', 1, 0); count++)
        await stage.publish(2, `filler/${count}`, 'online')
      await stage.publish(2, topic, 'offline')
      await stage.pass(3000)
      for (const node of [0, 1, 2]) assert.equal(await stage.valueOn(node, topic), 'offline')
    })

  it('carry a backdated will, unless it is nearly as old as the oldest tombstones', async () => {
    await startWithPending()
    const { sessions, retained } = stage.broker(0).mqtt
    for (const [topic, ageMs] of Object.entries({ recent: 30_000, old: 0.9 * retained.tombstoneTtlMs })) {
      const id = { incarnation: retained.incarnation, number: FIRST_WILL_NUMBER + ageMs }
      const publication = { ...brokerMessage(topic, 'offline', 1, true), publisher: topic, id }
      const endedMs = stage.world.clock.wallNow() - ageMs
      void sessions.wills.publisher.publishStored(
        { publication, delaySeconds: 0, messageExpirySeconds: undefined },
        endedMs,
        endedMs,
      )
    }
    await stage.pass(100)
    assert.equal(await stage.valueOn(1, 'recent'), 'offline')
    assert.equal(await stage.valueOn(2, 'recent'), undefined)
    assert.equal(await stage.valueOn(2, 'old'), 'offline')
    await stage.pass(2000)
    assert.equal(await stage.valueOn(2, 'recent'), 'offline')
  })

  it('reach a third machine before the acknowledgement with a replication factor of 3', async () => {
    stage = await new RetainedStage({ nodes: 4, replicationFactor: 3 }).boot()
    await stage.publish(0, 't', 'old')
    await stage.beginBatching()
    await stage.publish(0, 't', 'new')
    const values = [await stage.valueOn(1, 't'), await stage.valueOn(2, 't'), await stage.valueOn(3, 't')]
    assert.deepEqual(values, ['new', 'new', 'old'])
  })

  it('leave a large payload on three machines with a replication factor of 3', async () => {
    const stage = await new RetainedStage({ nodes: 4, replicationFactor: 3 }).boot()
    const storedCount = (): number =>
      stage.world.nodes.filter(({ broker }) => (broker?.mqtt.retained.byteCount ?? 0) > 5000).length
    await stage.beginBatching()
    await stage.publish(0, 'large', 'x'.repeat(5001))
    assert(storedCount() >= 3)
    await stage.pass(6000)
    assert.equal(storedCount(), 3)
  })

  it('carry no large payload, which both holders have before the acknowledgement', async () => {
    await startWithPending({ nodes: 5 })
    const large = 'x'.repeat(5000)
    // Opens a stream to node 1, which gets small messages at once.
    for (let count = 0; count < 3; count++) await stage.publish(0, 'large', large)
    await stage.pass(10)
    await stage.publish(0, 'large', `${large}!`, { expiresAtMs: stage.world.clock.wallNow() + 1e13 })
    const holders = stage.broker(0).retainedReplication.placement.holdersOf('large')
    for (const { nodeId, broker } of stage.world.nodes.slice(1)) {
      const entry = broker?.mqtt.retained.entryOf('large')
      assert.equal(entry !== undefined && payloadBytesOf(entry) === 5001, holders.includes(nodeId))
    }
    await stage.pass(2000)
    for (const node of [1, 2, 3, 4]) {
      assert.equal(stage.broker(node).retainedReplication.placement.cache.byteCount, 0)
      assert.equal(await stage.valueOn(node, 'large'), `${large}!`)
    }
  })

  for (const mode of ['gossip', 'etcd'] as const) {
    it(`precede the lookup of a later subscription, whether pending, in transit or stored (${mode} mode)`, async () => {
      stage = await new RetainedStage({ mode }).boot()
      const [first, second] = [await stage.connect(2, 'first'), await stage.connect(2, 'second')]
      for (let number = 0; number < 100; number++)
        first.subscribe({ filter: `other/${number}/#`, qos: 1, barrier: 'settled' })
      await stage.beginBatching()
      for (let number = 0; number < 24; number++) {
        const topic = `t/${number}/status`
        // Exact, announced verbatim, or covered by a summary.
        const filter = [topic, `+/${number}/status`, `t/${number}/#`][number % 3] as string
        const { publications } = stage.broker(0).mqtt
        await stage.publish(2, topic, 'old')
        await stage.publish(0, topic, 'new')
        // A full batch is sent at once, and takes longer in transit than the confirmation of the subscription.
        if (number % 2 === 0)
          for (let count = 0; count < 64; count++)
            publications.publish(brokerMessage(`fill/${count}`, 'x'.repeat(1000), 0, true))
        await stage.pass(number < 12 ? 0 : 10 * number)
        // The second subscription does not change the node's interest.
        for (const client of [first, second]) client.subscribe({ filter, qos: 1, barrier: 'settled' })
        await stage.until(() => first.isSubscribed && second.isSubscribed, 1000)
        await stage.pass(20)
        for (const client of [first, second]) assert.deepEqual(stage.received(client, topic), ['stored new'])
      }
      assert.equal(stage.broker(2).mqtt.stats.subacksUnsettled, 0)
    })

    for (const barrier of ['settled', 'local'] as const) {
      it(`deliver a message once that is published while a ${barrier} subscription propagates (${mode} mode)`, async () => {
        stage = await new RetainedStage({ mode }).boot()
        const client = await stage.connect(2, 'c')
        await stage.beginBatching()
        for (let step = 0; step < 30; step++) {
          client.subscribe({ filter: `t/${step}`, qos: 1, barrier })
          await stage.pass(step / 2)
          await stage.publish(0, `t/${step}`, 'new')
          await stage.pass(50)
        }
        await stage.pass(1500)
        for (let step = 0; step < 30; step++) assert.equal(stage.received(client, `t/${step}`).length, 1)
      })
    }
  }

  /** Starts a cluster in which node 2 summarizes the filters `t/N/#`, and a batch of node 0 has more messages than are matched one by one. */
  async function startWithLargeBatch(): Promise<SimClient> {
    stage = await new RetainedStage().boot()
    const client = await stage.connect(2, 'c')
    for (const filter of ['t/first/#', 't/second/#']) client.subscribe({ filter, qos: 1, barrier: 'settled' })
    await stage.pass(100)
    await stage.beginBatching()
    for (let number = 0; number < 100; number++) await stage.publish(0, `t/${number}/status`, 'new')
    return client
  }

  for (const filter of ['t/7/status', 't/7/#', '+/7/status'])
    it(`are sent early for a subscription to ${filter}, but not for one that matches no message`, async () => {
      const client = await startWithLargeBatch()
      for (const other of ['t/100/status', 't/100/#'])
        client.subscribe({ filter: other, qos: 1, barrier: 'settled' })
      await stage.until(() => client.isSubscribed, 100)
      assert.equal(await stage.valueOn(2, 't/7/status'), undefined)
      client.subscribe({ filter, qos: 1, barrier: 'settled' })
      await stage.until(() => client.isSubscribed, 100)
      assert.equal(await stage.valueOn(2, 't/7/status'), 'new')
    })

  it('hold up the confirmation of a later subscription too, because it would confirm the matching one', async () => {
    const client = await startWithLargeBatch()
    const { batches } = stage.broker(0).retainedReplication
    const acknowledged = mock.method(batches, 'acknowledged', () => true)
    for (const filter of ['t/7/#', 't/100/#']) {
      client.subscribe({ filter, qos: 1, barrier: 'settled' })
      await stage.pass(50)
    }
    const isConfirmed = (): boolean => stage.broker(2).interest.isAppliedUpTo(stage.world.clock.now() - 75)
    assert(!isConfirmed())
    acknowledged.mock.restore()
    for (let count = acknowledged.mock.callCount(); count > 0; count--) batches.acknowledged('node-2', 0)
    await stage.until(() => client.isSubscribed, 10)
  })

  it('deliver a deletion to a subscription whose barrier timed out', async () => {
    await startWithPending({}, '')
    const client = await stage.connect(2, 'c')
    stage.world.conditions.slow('node-0', 'node-2', 400)
    client.subscribe({ filter: 't', qos: 1, barrier: 'settled' })
    await stage.pass(2000)
    assert.deepEqual(stage.received(client, 't'), ['stored old', 'live '])
  })

  it('are repaired within ten seconds of their origin’s crash, also for subscribers', async () => {
    await startWithPending({ nodes: 4 })
    const client = await stage.connect(2, 'c')
    crash(0)
    client.subscribe({ filter: '+', qos: 1, barrier: 'settled' })
    await stage.pass(10_000)
    assert.deepEqual(stage.received(client, 't'), ['stored old', 'stored new'])
    assert.equal(await stage.valueOn(3, 't'), 'new')
    await stage.pass(15_000)
    const { retained } = stage.broker(2).mqtt
    assert(covers(retained.coverage.current().periods, wallMsOf(retained.entryOf('t')?.stamp.time ?? 0)))
  })

  it('do not deliver a repaired message after a newer live one', async () => {
    await startWithPending()
    const client = await stage.connect(2, 'c')
    crash(0)
    client.subscribe({ filter: 't', qos: 1, barrier: 'local' })
    await stage.pass(50)
    await stage.publish(2, 't', 'newest', { retain: false })
    await stage.pass(10_000)
    assert.equal(await stage.valueOn(2, 't'), 'new')
    assert.deepEqual(stage.received(client, 't'), ['stored old', 'live newest'])
  })

  it('do not deliver a repaired message after a newer live one whose topic was not recorded', async () => {
    await startWithPending()
    await stage.publish(0, 'fresh', 'first')
    const [withoutStored, withManyTopics] = [await stage.connect(2, 'a'), await stage.connect(2, 'b')]
    crash(0)
    withoutStored.subscribe({ filter: 'fresh', qos: 1, barrier: 'local' })
    withManyTopics.subscribe({ filter: '+', qos: 1, barrier: 'local' })
    await stage.pass(50)
    for (const topic of ['x'.repeat(5000), 'fresh'])
      await stage.publish(2, topic, 'newest', { retain: false })
    await stage.pass(10_000)
    assert.equal(await stage.valueOn(2, 'fresh'), 'first')
    for (const client of [withoutStored, withManyTopics])
      assert.deepEqual(stage.received(client, 'fresh'), ['live newest'])
  })

  it('deliver a repaired message to a subscription that is newer than the live one', async () => {
    await startWithPending()
    const client = await stage.connect(2, 'c')
    crash(0)
    client.subscribe({ filter: 't', qos: 1, barrier: 'local' })
    await stage.pass(50)
    await stage.publish(2, 't', 'newest', { retain: false })
    client.subscribe({ filter: '+', qos: 1, barrier: 'local' })
    await stage.pass(10_000)
    assert.equal(stage.received(client, 't').at(-1), 'stored new')
  })

  it('do not repeat a forwarded message that anti-entropy brings first', async () => {
    stage = await new RetainedStage().boot()
    const client = await stage.connect(2, 'c')
    client.subscribe({ filter: 't', qos: 2, barrier: 'settled' })
    await stage.pass(100)
    stage.world.conditions.block('node-0', 'node-2')
    await stage.publish(0, 't', 'new', { qos: 2 })
    await stage.pass(9000)
    assert.equal(await stage.valueOn(2, 't'), 'new')
    stage.world.conditions.unblock('node-0', 'node-2')
    await stage.pass(10_000)
    assert.deepEqual(stage.received(client, 't'), ['live new'])
  })

  it('reach a member before a drained node leaves, even on a link that is slower than the store', async () => {
    await startWithPending()
    stage.world.conditions.slow('node-0', 'node-2', 50)
    const { stats } = stage.broker(2).retainedReplication.sync
    stage.world.node('node-0').restart()
    await stage.pass(1000)
    assert.deepEqual([await stage.valueOn(2, 't'), stats.repaired], ['new', 0])
  })

  for (const isStep of [false, true]) {
    it(`let a reconnecting client overwrite its will from a node whose clock ${isStep ? 'jumps' : 'is'} 200 ms ahead`, async () => {
      stage = await new RetainedStage().boot()
      if (isStep) await stage.beginBatching()
      stage.world.jumpWallClock('node-0', 200)
      if (!isStep) await stage.beginBatching()
      await stage.pass(300)
      await stage.publish(0, 'status', 'offline')
      assert.equal(await stage.valueOn(2, 'status'), isStep ? 'offline' : undefined)
      await stage.publish(2, 'status', 'online')
      await stage.pass(1100)
      for (const node of [0, 1, 2]) assert.equal(await stage.valueOn(node, 'status'), 'online')
    })
  }

  it('continue while every member is lagging, also after a pause in publishing', async () => {
    await startWithPending({ nodes: 4 })
    const { forwarder, retainedReplication } = stage.broker(0)
    const peers = ['node-1', 'node-2', 'node-3']
    for (const peer of peers) stage.world.conditions.slow(peer, 'node-0', 2500)
    // Every member gets these at once, and is late in accepting them.
    stage.world.clock.repeat(200, () =>
      stage.broker(0).mqtt.publications.publish(brokerMessage('$all', 'x', 1, true)),
    )
    await stage.pass(8000)
    assert(!peers.some(peer => forwarder.peers.isResponsive(peer)))
    const before = retainedReplication.batches.stats.messages
    await stage.publish(0, 't', 'newer')
    await stage.pass(3000)
    assert.equal(retainedReplication.batches.stats.messages - before, 2)
    for (const node of [1, 2, 3]) assert.equal(await stage.valueOn(node, 't'), 'newer')
  })

  it('do not delay publishers for a paused member, and take bounded memory', async () => {
    await startWithPending()
    stage.world.node('node-2').stop()
    assert((await stage.publish(0, 't', 'newer')) < 100)
    const { mqtt, retainedReplication } = stage.broker(0)
    const before = retainedReplication.batches.stats.batches
    for (let count = 0; count < 4200; count++) {
      mqtt.publications.publish(brokerMessage('fill', 'x'.repeat(1000), 0, true))
      if (count % 500 === 0) await stage.pass(1)
    }
    assert.equal(retainedReplication.batches.stats.batches - before, limits.retainedBatchesMax)
    stage.world.node('node-2').continue(false)
    await stage.pass(1500)
    assert.equal(stage.broker(2).mqtt.retained.checksum, mqtt.retained.checksum)
  })

  for (const isRestarted of [false, true]) {
    it(`are not taken for deleted because a ${isRestarted ? 'restarted' : 'surviving'} member never got them`, async () => {
      await startWithPending({ retained: { retainedTombstoneTtlMs: 20_000 } })
      const { coverage } = stage.broker(2).mqtt.retained
      coverage.save()
      await stage.publish(0, 'pending', 'value')
      await stage.pass(10)
      coverage.save()
      await stage.publish(2, 'later', 'value')
      await stage.pass(200)
      crash(0, 1)
      if (isRestarted) stage.world.node('node-2').crash('test')
      await stage.pass(20_000)
      await stage.publish(2, 'later', '')
      await stage.pass(21_000)
      stage.broker(2).mqtt.retained.sweep()
      await stage.boot(2)
      await stage.pass(10_000)
      for (const node of [0, 1, 2]) assert.equal(await stage.valueOn(node, 'pending'), 'value')
    })
  }

  describe('that are lost while the receiver is briefly cut off from most members', () => {
    /** Node 2 misses `pending`, which is on nodes 0 and 1 when both crash. Node 1 returns, and node 0 stays offline. */
    async function loseBatch(doesBackupLoseWrites = false): Promise<void> {
      await startWithPending({ retained: { retainedTombstoneTtlMs: 20_000 } })
      // Outstanding batches of node 2 keep node 1 from covering the message.
      await stage.beginBatching(2)
      const backup = stage.world.node('node-1')
      const snapshot = backup.snapshot()
      const { coverage } = stage.broker(2).mqtt.retained
      await stage.publish(0, 'pending', 'value')
      await stage.pass(10)
      coverage.current()
      crash(0, 1)
      await stage.pass(1000)
      coverage.current()
      if (doesBackupLoseWrites) {
        backup.rollBack(snapshot)
        backup.remount()
      }
      backup.boot()
      await stage.pass(20_000)
    }

    async function deleteAndOutlastTombstone(topic: string): Promise<void> {
      await stage.publish(2, topic, '')
      await stage.pass(21_000)
      for (const node of [1, 2]) stage.broker(node).mqtt.retained.sweep()
      await stage.boot(1)
      await stage.pass(10_000)
    }

    it('stay deleted when their origin returns', async () => {
      await loseBatch()
      assert.equal(await stage.valueOn(2, 'pending'), 'value')
      await deleteAndOutlastTombstone('pending')
      for (const node of [0, 1, 2]) assert.equal(await stage.valueOn(node, 'pending'), undefined)
    })

    it('are not taken for deleted because the second copy was lost in a reboot', async () => {
      await loseBatch(true)
      assert.equal(await stage.valueOn(2, 'pending'), undefined)
      await deleteAndOutlastTombstone('frequent')
      for (const node of [0, 1, 2]) assert.equal(await stage.valueOn(node, 'pending'), 'value')
    })
  })
})
