import assert from 'node:assert/strict'
import { brokerMessage } from '../../src/mqtt/own-publications.ts'
import { RetainedStage } from './support/retained-stage.ts'

describe('the end of a coverage period', function () {
  this.timeout(120_000)
  let stage: RetainedStage

  /** `afterMs` sets the phase of the digest timers. */
  async function start(afterMs: number): Promise<void> {
    stage = await new RetainedStage({ retained: { retainedTombstoneTtlMs: 20_000 } }).boot()
    await stage.pass(afterMs)
    await stage.publish(2, 'local', 'first')
    await stage.pass(100)
  }

  function crash(...nodes: number[]): void {
    for (const number of nodes) {
      const node = stage.world.node(`node-${number}`)
      node.shouldRestart = false
      node.crash('test')
    }
  }

  /** Node 2 continues alone and deletes the topic. Node 1 returns after the tombstone is gone. */
  async function deleteAndOutlastTombstone(topic: string, { isRemembered = false } = {}): Promise<void> {
    crash(0, 1)
    await stage.pass(20_000)
    await stage.publish(2, topic, '')
    await stage.pass(21_000)
    stage.broker(2).mqtt.retained.sweep()
    if (!isRemembered) stage.broker(2).mqtt.retained.tombstones.expireDropped(Infinity)
    stage.world.node('node-1').boot()
    await stage.pass(15_000)
  }

  it('keeps a message deleted that arrived between the last digest and the failure of the other members', async () => {
    await start(3000)
    await stage.publish(2, 't', 'value')
    await stage.pass(1600)
    await deleteAndOutlastTombstone('t')
    assert.equal(await stage.valueOn(1, 't'), undefined)
  })

  it('keeps a message deleted that is from the gap before the failure, if the node remembers the deletion', async () => {
    await start(5500)
    await stage.publish(2, 't', 'value')
    await stage.until(() => stage.broker(1).mqtt.retained.get('t') !== undefined, 5000, 1)
    await stage.pass(100)
    await deleteAndOutlastTombstone('t', { isRemembered: true })
    for (const node of [1, 2]) assert.equal(await stage.valueOn(node, 't'), undefined)
  })

  it('has no gap where the other members left cleanly, one shortly after the other', async () => {
    await start(5500)
    for (const nodeId of ['node-0', 'node-1']) {
      const node = stage.world.node(nodeId)
      node.shouldRestart = false
      node.restart('keep')
      await stage.until(() => node.broker === undefined, 30_000, 10)
    }
    await stage.pass(30_000)
    assert.equal(stage.broker(2).coordinator.members.length, 1)
    assert.equal(stage.broker(2).mqtt.retained.coverage.current().periods.length, 1)
  })

  it('is not saved for a link that is lost after the node has stopped', async () => {
    await start(5500)
    const broker = stage.broker(2)
    broker.retainedReplication.stop()
    broker.mqtt.retained.coverage.save = () => assert.fail('saved')
    crash(0)
    await stage.pass(100)
  })

  for (const [when, delayMs] of Object.entries({ before: 10, after: 1600 })) {
    it(`keeps a live message from an unnoticed partition, published ${when} the last digest`, async () => {
      await start(5500)
      const peers = ['node-0', 'node-1']
      for (const peer of peers) stage.world.conditions.block(peer, 'node-2')
      await stage.pass(delayMs)
      await stage.publish(0, 't', 'value')
      assert.equal(await stage.valueOn(1, 't'), 'value')
      stage.broker(2).mqtt.publications.publish(brokerMessage('local', 'second', 0, true))
      await stage.pass(10)
      crash(0, 1)
      await stage.pass(5000)
      for (const peer of peers) stage.world.conditions.unblock(peer, 'node-2')
      await deleteAndOutlastTombstone('local')
      assert.equal(await stage.valueOn(1, 't'), 'value')
    })
  }
})
