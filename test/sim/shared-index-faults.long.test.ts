import assert from 'node:assert/strict'
import { brokerMessage } from '../../src/mqtt/own-publications.ts'
import { A0, A1, B0, B1, C0, C1, SharingStage } from './support/sharing-stage.ts'
import { withOwnIndexes } from '../support/own-indexes.ts'

const LARGE = 'x'.repeat(5000)

describe('a shared retained index', function () {
  this.timeout(600_000)

  describe('during failures', () => {
    for (const fault of ['crashes', 'stalls'])
      it(`is read on another machine while the first worker ${fault}, and delivers what that one lacked`, async () => {
        const stage = await SharingStage.start()
        await stage.publishPending()
        stage.crash(A0, A1)
        const early = await stage.subscribe(C1, 't', 'local')
        if (fault === 'crashes') stage.crash(C0)
        else stage.node(C0).stop()
        const late = await stage.subscribe(C1, 't', 'local')
        await stage.pass(10_000)
        assert.deepEqual(stage.received(early, 't'), ['stored old', 'stored new'])
        assert.equal(stage.received(late, 't').at(-1), 'stored new')
        await stage.publish(C1, 'meanwhile', 'x')
        if (fault === 'crashes') await stage.restart(C0)
        else stage.node(C0).continue(false)
        await stage.until(
          () => stage.broker(C0).retainedReplication.sharedIndex.source.readerCount === 1,
          30_000,
          100,
        )
        await stage.pass(3000)
        assert.deepEqual(await stage.read(C1, 'meanwhile'), ['stored x'])
        assert.equal(stage.received(early, 't').length, 2)
      })

    it('delivers late messages and deletions, but not after a newer live message', async () => {
      const stage = await SharingStage.start()
      for (const topic of ['deleted', 'overtaken']) await stage.publish(C0, topic, 'old')
      await stage.publishPending()
      await stage.publish(A1, 'deleted', '')
      await stage.publish(A1, 'overtaken', 'new')
      stage.crash(A1)
      // The page for `+` waits for the forwards of A1, and the live message waits behind that page.
      const client = await stage.subscribe(C1, '+')
      const narrow = await stage.subscribe(C1, 'overtaken')
      await stage.publish(C1, 'overtaken', 'newest', { retain: false })
      await stage.pass(10_000)
      assert.deepEqual(
        ['t', 'deleted', 'overtaken'].map(topic => stage.received(client, topic).join()),
        ['stored old,stored new', 'stored old,live ', 'stored old,live newest'],
      )
      assert.deepEqual(stage.received(narrow, 'overtaken'), ['stored old', 'live newest'])
    })

    it('delivers a message that arrives a minute late', async () => {
      const stage = await SharingStage.start()
      await stage.publishPending()
      stage.crash(A0, A1, B0, B1)
      const client = await stage.subscribe(C1, 't', 'local')
      await stage.pass(60_000)
      await stage.restart(B0, B1)
      await stage.pass(10_000)
      assert.deepEqual(stage.received(client, 't'), ['stored old', 'stored new'])
    })

    it('returns no older value than a worker has delivered, although its first worker lags', async () => {
      const stage = await SharingStage.start()
      await stage.publish(A1, 't', 'old')
      await stage.subscribe(C1, 't')
      stage.world.conditions.block('node-0.w1', 'node-2')
      stage.broker(A1).mqtt.publications.publish(brokerMessage('t', 'new', 1, true))
      await stage.pass(10)
      const client = await stage.subscribe(C1, 't')
      await stage.pass(4000)
      assert.deepEqual(stage.received(client, 't'), ['stored new'])
    })

    for (const [fate, liveCount] of [
      ['stays', 150],
      ['crashes', 10],
      ['crashes', 150],
      ['stalls', 150],
    ] as const)
      it(`sends each stored message once, and none after ${liveCount} live ones, during a long read whose source ${fate}`, async () => {
        const stage = await SharingStage.start()
        const topics = Array.from({ length: 300 }, (_, number) => `w/${number}/`.padEnd(2000, 'x'))
        const live = topics.slice(-liveCount)
        for (const topic of topics)
          stage.broker(C0).mqtt.publications.publish(brokerMessage(topic, 'old', 1, true))
        await stage.pass(2500)
        const client = await stage.connect(C1, 'slow')
        client.disableReconnect()
        client.setStalled(true)
        client.subscribe({ filter: 'w/#', qos: 1, barrier: 'local' })
        await stage.pass(200)
        if (fate === 'stalls') stage.node(C0).stop()
        for (const topic of live)
          stage.broker(C1).mqtt.publications.publish(brokerMessage(topic, 'new', 1, false))
        await stage.pass(200)
        if (fate === 'crashes') stage.crash(C0)
        await stage.pass(fate === 'stalls' ? 4000 : 200)
        client.setStalled(false)
        await stage.pass(3000)
        assert(client.isConnected)
        for (const topic of topics) {
          const expected = live.includes(topic) ? /^(stored old,)?live new$/ : /^stored old$/
          assert.match(stage.received(client, topic).join(), expected)
        }
      })

    it('keeps a message that only a worker without an index has stored', async () => {
      const stage = await SharingStage.start()
      stage.crash(A0, B0, C0)
      stage.broker(A1).mqtt.publications.publish(brokerMessage('t', LARGE, 0, true))
      await stage.pass(15_000)
      stage.crash(A1)
      await stage.restart(A0, A1, B0, C0)
      await stage.until(() => stage.broker(A1).mqtt.retained.entryCount === 0, 60_000, 500)
      assert.deepEqual(await stage.read(C1, 't'), [`stored ${LARGE}`])
    })

    it('does not restore a deleted message from a worker that outlasted the tombstone', async () => {
      const stage = await SharingStage.start({ retained: { retainedTombstoneTtlMs: 5000 } })
      await stage.publishPending()
      stage.crash(A0, A1)
      await stage.pass(20_000)
      await stage.publish(B1, 't', '')
      await stage.until(() => stage.broker(B0).mqtt.retained.entryOf('t') === undefined, 90_000, 1000)
      await stage.restart(A0, A1)
      await stage.pass(10_000)
      for (const worker of [A1, C1]) assert.deepEqual(await stage.read(worker, 't'), [])
    })

    it('takes updates, but no new topics, while all machines are low on space', async () => {
      const stage = await SharingStage.start()
      const known = ['known/0', 'known/1', 'known/will']
      for (const topic of known) await stage.publish(B0, topic, 'old')
      const client = await stage.connect(C1, 'c')
      await stage.pass(2500)
      for (const { nodeId } of stage.world.nodes) stage.world.capacityOf(nodeId).level = 'low'
      await stage.pass(5000)
      for (const prefix of ['known', 'new']) {
        for (const qos of [0, 1] as const) client.publish(`${prefix}/${qos}`, qos, { retain: true })
        stage.broker(C1).mqtt.publications.publish(brokerMessage(`${prefix}/will`, 'offline', 0, true))
      }
      await stage.pass(500)
      assert.equal(client.outstanding, 0)
      assert.equal(stage.broker(C1).mqtt.stats.publishesNoSpace, 1)
      for (const topic of known) {
        assert.notEqual((await stage.valueOn(A0, topic)) ?? 'old', 'old', topic)
        for (const worker of [A0, C1])
          assert.equal(await stage.valueOn(worker, topic.replace('known', 'new')), undefined)
      }
    })

    it('survives the loss of a machine, whose new second worker copies nothing', async () => {
      const stage = await SharingStage.start({ replicationFactor: 2 })
      await stage.publishPending()
      for (const worker of [A0, A1]) stage.node(worker).loseMachine()
      await stage.untilRole('reader')
      await stage.pass(10_000)
      assert.equal(stage.broker(A1).retainedReplication.sync.stats.repaired, 0)
      for (const worker of [A1, C1]) assert.deepEqual(await stage.read(worker, 't'), ['stored new'])
    })
  })

  describe('is used', () => {
    it('from the third machine on, and then takes over all large payloads', async () => {
      const stage = await new SharingStage().boot(4)
      const topics = Array.from({ length: 12 }, (_, number) => `large/${number}`)
      for (const topic of topics) await stage.publish(A1, topic, LARGE)
      await stage.pass(20_000)
      assert.equal(stage.broker(A1).retainedReplication.sharedIndex.role, undefined)
      await stage.restart(C0, C1)
      const assertReadable = async (): Promise<void> => {
        const client = await stage.subscribe(C1, 'large/#')
        await stage.pass(500)
        for (const topic of topics) assert.deepEqual(stage.received(client, topic), [`stored ${LARGE}`])
      }
      await assertReadable()
      await stage.until(
        () => [A1, B1, C1].every(one => stage.broker(one).mqtt.retained.entryCount === 0),
        90_000,
        500,
      )
      stage.crash(A0, A1, B1, C1)
      await stage.restart(C1)
      await assertReadable()
    })

    it('only while nothing prevents it, and subscriptions are current throughout', async () => {
      const stage = await SharingStage.start()
      await stage.publish(A1, 'kept', 'x')
      let count = 0
      const readUntil = async (role: 'reader' | undefined): Promise<void> => {
        while (stage.broker(C1).retainedReplication.sharedIndex.role !== role) {
          assert(++count < 100)
          await stage.publish(A1, `t/${count}`, 'new')
          assert.deepEqual(await stage.read(C1, `t/${count}`), ['stored new'])
          await stage.pass(500)
        }
        assert.deepEqual(await stage.read(C1, 'kept'), ['stored x'])
      }
      await withOwnIndexes(() => readUntil(undefined))
      await readUntil('reader')
    })

    it('only while it is configured', async () => {
      const stage = await SharingStage.start()
      await stage.publishPending()
      stage.world.retained.isIndexShared = false
      stage.crash(A1, B1, C1)
      await stage.restart(A1, B1, C1)
      await stage.untilRole(undefined)
      await stage.pass(15_000)
      for (const worker of [A1, B1, C1]) assert.equal(await stage.valueOn(worker, 't'), 'new')
    })
  })
})
