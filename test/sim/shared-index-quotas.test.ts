import assert from 'node:assert/strict'
import { fullTopic } from '../../core/directory/tenant-names.ts'
import { brokerMessage } from '../../src/mqtt/own-publications.ts'
import { sources } from '../../src/mqtt/publish-origin.ts'
import { refusals } from '../../src/mqtt/publish-refusals.ts'
import { A0, A1, B0, B1, C0, C1, SharingStage } from './support/sharing-stage.ts'

const users = { acls: [{ judge: () => true, mayReadSome: () => true }] }
const ofTenant = (topic: string): string => fullTopic('acme', topic)
const numbered = (prefix: string, length: number): string[] =>
  Array.from({ length }, (_, number) => `${prefix}/${number}`)

describe('the limits of a shared retained index', () => {
  let stage: SharingStage

  /** Publishes a burst like an MQTT 5 client, and returns the number of refusals. */
  async function burst(worker: number, topics: readonly string[], text = 'new'): Promise<number> {
    const publisher = stage.broker(worker).mqtt.publications.open(sources.client)
    const outcomes: unknown[] = []
    for (const topic of topics)
      void publisher.publish(brokerMessage(topic, text, 1, true)).then(outcome => outcomes.push(outcome))
    await stage.until(() => outcomes.length === topics.length, 30_000, 20)
    return outcomes.filter(outcome => outcome === refusals.retainedFull).length
  }

  async function setTenant(record: object): Promise<void> {
    const { records } = stage.broker(A0).features.directory!
    await Promise.all([records.write(() => [{ kind: 'tenants', name: 'acme', record }]), stage.pass(100)])
  }

  async function startWithTenant(retainedMax: number, stored: number): Promise<void> {
    stage = await SharingStage.start({ users })
    await setTenant({ retainedMax })
    await burst(A0, numbered(ofTenant('old'), stored), 'old')
    await stage.pass(1100)
  }

  async function assertStored(count: number, worker = B0): Promise<void> {
    await stage.pass(2100)
    assert.equal(stage.broker(worker).mqtt.retained.limits.count, count)
    for (const reader of [A1, B1, C1])
      assert.equal(stage.broker(reader).retainedReplication.sharedIndex.role, 'reader')
  }

  function publishWill(topic: string): void {
    const will = brokerMessage(ofTenant(topic), 'offline', 1, true)
    void stage.broker(C1).mqtt.publications.publishAndWait(will, { source: sources.will })
  }

  it('let a burst of updates and new topics fill a tenant’s quota exactly', async () => {
    await startWithTenant(200, 100)
    assert.equal(await burst(C1, numbered(ofTenant('old'), 100)), 0)
    assert.equal(await burst(C1, numbered(ofTenant('new'), 130)), 30)
    await assertStored(200)
    assert.equal(await burst(B1, [ofTenant('old/0')], ''), 0)
    assert.equal(await burst(B1, ['old/1', 'fits', 'excess'].map(ofTenant)), 1)
  })

  for (const [retainedMax, isBatched] of [
    [1000, false],
    [1_000_000, true],
  ] as const)
    it(`${isBatched ? 'batch' : 'do not batch'} the messages of a tenant with a quota of ${retainedMax}`, async () => {
      await startWithTenant(retainedMax, 1)
      const { stats } = stage.broker(C1).retainedReplication.batches
      for (const prefix of ['first', 'second']) await burst(C1, numbered(ofTenant(prefix), 10))
      for (const worker of [A0, B0, C0]) await assertStored(21, worker)
      assert.equal(stats.messages > 0, isBatched)
    })

  it('hold for concurrent publishers, also when their first worker fails', async () => {
    await startWithTenant(30, 1)
    for (const prefix of numbered('p', 5)) {
      const publisher = stage.broker(C1).mqtt.publications.open(sources.client)
      for (const topic of numbered(ofTenant(prefix), 10))
        void publisher.publish(brokerMessage(topic, 'x', 1, true))
    }
    await stage.until(() => stage.broker(C1).mqtt.retained.limits.count >= 10, 1000)
    stage.crash(C0)
    await stage.pass(4000)
    await assertStored(30)
  })

  it('let a will update a topic at the quota, but not add one', async () => {
    await startWithTenant(2, 2)
    for (const topic of ['old/0', 'excess']) publishWill(topic)
    await assertStored(2)
    assert.equal(await stage.valueOn(B0, ofTenant('old/0')), 'offline')

    // Without a response from any index, the will must neither wait nor leave the old value.
    stage.crash(A0, B0, C0)
    publishWill('old/1')
    await stage.pass(1200)
    assert.equal(await stage.valueOn(C1, ofTenant('old/1')), 'offline')
  })

  /** Reconnects a client of C1 to `worker` while its messages and its DISCONNECT wait. Returns the wills that were delivered. */
  async function reconnectDuringLookups(worker: number): Promise<string[]> {
    stage = await SharingStage.start({ retained: { retainedMessagesMax: 60 } })
    const watcher = await stage.subscribe(C1, 'w/device')
    const device = await stage.connect(C1, 'device', 0)
    for (const topic of numbered('t', 40)) device.publish(topic, 0, { retain: true })
    device.disconnect()
    await stage.pass(10)
    await stage.connect(worker, 'device')
    await stage.pass(1000)
    return stage.received(watcher, 'w/device')
  }

  it('keep the messages that wait for lookups when their client reconnects', async () => {
    assert.deepEqual(await reconnectDuringLookups(C1), [])
    await assertStored(40)
  })

  it('honour a DISCONNECT that waits for lookups when the client moves to another node', async () => {
    assert.deepEqual(await reconnectDuringLookups(A1), [])
  })

  it('free a deleted tenant’s messages, including one that a reader has just published', async () => {
    await startWithTenant(2, 1)
    await burst(C1, [ofTenant('young')])
    await setTenant({ deleting: true })
    await stage.pass(13_000)
    await assertStored(0)
    assert.deepEqual(await stage.read(C1, ofTenant('young')), [])
  })

  it('allow only updates that are no larger at retained.bytesMax', async () => {
    stage = await SharingStage.start({ retained: { retainedBytesMax: 20_000 } })
    await burst(A1, numbered('t', 30), 'x'.repeat(1000))
    await assertStored(20)
    assert.equal(await burst(C1, ['t/0'], 'y'.repeat(1000)), 0)
    assert.equal(await burst(C1, ['t/1'], 'y'.repeat(1001)), 1)
  })

  describe('while C0, but not A0, is at retained.bytesMax', () => {
    /** Stores large payloads of which A0 is not a holder, so that it has space although C0 has used even the reserve for statuses. */
    async function fill(): Promise<void> {
      stage = await SharingStage.start({ retained: { retainedBytesMax: 30_000 } })
      const { placement } = stage.broker(A0).retainedReplication
      const topics = numbered('large', 100).filter(
        topic => !placement.holdersOf(topic).includes(stage.node(A0).nodeId),
      )
      for (const topic of topics.slice(0, 6)) await stage.publish(A0, topic, 'x'.repeat(5500))
      await stage.until(() => stage.broker(A0).mqtt.retained.limits.absentBytes === 33_000, 30_000, 100)
      await stage.pass(2100)
      assert.equal(stage.broker(C0).mqtt.retained.limits.hasRoomFor('another', 1, 0), false)
    }

    async function assertUpdatable(): Promise<void> {
      await stage.beginBatching(A1)
      await stage.publish(A1, 'status', 'online')
      await stage.pass(10)
      await stage.publish(C0, 'status', 'offline')
      await stage.pass(3000)
      for (const worker of [A0, B0, C0]) assert.equal(await stage.valueOn(worker, 'status'), 'offline')
    }

    it('allow an update of a topic that a reader has just created', async () => {
      await fill()
      await assertUpdatable()
    })

    it('allow an update of a topic that a reader has recreated without seeing its deletion', async () => {
      await fill()
      await stage.publish(A1, 'status', 'first')
      await stage.pass(10)
      await stage.publish(B0, 'status', '')
      await stage.pass(2100)
      await assertUpdatable()
    })

    it('are reported to a reader', async () => {
      await fill()
      assert.equal(stage.broker(A1).mqtt.retained.sharing?.view?.absentBytes, 33_000)
    })
  })

  it('let a returning worker share if the others already do, even at retained.bytesMax', async () => {
    stage = await new SharingStage({ retained: { retainedBytesMax: 100_000 } }).boot(4)
    await stage.publish(B1, 'early', 'x')
    stage.crash(B1)
    await stage.restart(C0, C1)
    await stage.pass(20_000)
    for (const topic of numbered('t', 24)) await stage.publish(A0, topic, 'x'.repeat(5500))
    await stage.restart(B1)
    await stage.untilRole('reader')
  })

  it('keep sharing from beginning if the large payloads would not fit on the first workers', async () => {
    stage = await new SharingStage({ retained: { retainedBytesMax: 100_000 } }).boot(4)
    for (const topic of numbered('t', 24)) {
      await stage.publish(A0, topic, 'x'.repeat(5500))
      await stage.pass(300)
    }
    await stage.restart(C0, C1)
    await stage.pass(2000)
    assert.equal(stage.broker(A1).retainedReplication.sharedIndex.role, undefined)
    const warnings = stage.world.trace.lines.filter(line => line.includes('retained.sharing-blocked'))
    assert.equal(warnings.filter(line => line.includes(` ${stage.node(A1).nodeId} `)).length, 1)
  })
})
