import assert from 'node:assert/strict'
import type { MqttOptions } from '../../../src/mqtt/mqtt-options.ts'
import { reason } from '../../../src/mqtt/reason-codes.ts'
import { BACKPRESSURE_TIMEOUT_MS } from '../../../src/mqtt/session/slow-subscribers.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

const COUNT = 20

/** Publishes more than the queue holds to a subscriber with a clean session that acknowledges nothing. */
async function overflow(options: Partial<MqttOptions>) {
  const harness = new MqttHarness({
    inflightMax: 2,
    queueMessagesMax: Infinity,
    queueBytesMax: 8000,
    ...options,
  })
  const slow = await harness.connect('slow')
  await harness.subscribe(slow, 'a')
  const publisher = await harness.connect('p')
  const message = { topic: 'a', payload: 'x'.repeat(1000), qos: 1, dup: false, retain: false } as const
  for (let messageId = 1; messageId <= COUNT; messageId++)
    publisher.send({ cmd: 'publish', ...message, messageId })
  await harness.settle()
  await harness.clock.advance(2 * BACKPRESSURE_TIMEOUT_MS)
  return {
    acknowledged: publisher.of('puback').length,
    disconnects: slow.of('disconnect').map(({ reasonCode }) => reasonCode),
    hasGap: harness.broker.stats.droppedQueueFull > 0,
  }
}

describe('a client whose full session is not stored', () => {
  it('is disconnected instead of missing messages', async () => {
    assert.deepEqual(await overflow({ sharesDisk: true }), {
      acknowledged: COUNT,
      disconnects: [reason.quotaExceeded],
      hasGap: false,
    })
  })

  for (const [setting, options] of Object.entries<Partial<MqttOptions>>({
    sessionBytesMax: { sharesDisk: false },
    sessionMessagesMax: { sharesDisk: true, queueMessagesMax: 4 },
    sessionDrop: { sharesDisk: true, queueDrop: 'oldest' },
  }))
    it(`misses messages if the operator has set ${setting}`, async () => {
      assert.deepEqual(await overflow(options), { acknowledged: COUNT, disconnects: [], hasGap: true })
    })
})
