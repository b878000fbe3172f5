import assert from 'node:assert/strict'
import type { HookVerdict } from '../../core/ports/publish-hook.ts'
import { refusals } from '../../src/mqtt/publish-refusals.ts'
import type { MemoryClient } from './support/memory-stream.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

describe('a PUBLISH that the onPublish hook stops', () => {
  /** Publishes one message, checks that it is counted but not delivered, and returns the publisher. */
  async function publish(verdict: HookVerdict, version: 4 | 5, qos: 0 | 1 | 2): Promise<MemoryClient> {
    const harness = new MqttHarness()
    harness.broker.ingress.hook = {
      metrics: [],
      matches: () => true,
      call: () => verdict,
      whenWillsSettled: () => Promise.resolve(),
    }
    const subscriber = await harness.connect('subscriber')
    await harness.subscribe(subscriber, 'a')
    const publisher = await harness.connect('publisher', {}, version)
    publisher.send({ cmd: 'publish', topic: 'a', payload: 'x', messageId: 1, qos, dup: false, retain: false })
    await harness.settle()
    assert.deepEqual(subscriber.of('publish'), [])
    assert.equal(harness.broker.stats.publishesReceived, 1)
    return publisher
  }

  it('is refused with 0x97 Quota exceeded while the hook is busy', async () => {
    const publisher = await publish(refusals.hookBusy, 5, 1)
    assert.deepEqual([publisher.of('puback')[0]?.reasonCode, publisher.isClosed], [0x97, false])
  })

  it('disconnects an MQTT 3 client without an acknowledgement while the hook is busy', async () => {
    const publisher = await publish(refusals.hookBusy, 4, 1)
    assert.deepEqual([publisher.of('puback'), publisher.isClosed], [[], true])
  })

  it('does not disconnect an MQTT 3 client at QoS 0', async () => {
    assert.equal((await publish(refusals.hookBusy, 4, 0)).isClosed, false)
  })

  it('is acknowledged at QoS 2 if it is dropped', async () => {
    assert.equal((await publish('dropped', 5, 2)).of('pubrec')[0]?.reasonCode, 0)
  })
})
