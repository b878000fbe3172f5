import assert from 'node:assert/strict'
import { SINK_LIMITS } from '../../sim/world/sim-destination.ts'
import { SENDER_MESSAGES_MAX } from '../../src/core/connector-queue.ts'
import type { Delivery } from '../../src/core/ports/queues.ts'
import { SendWindow } from '../../src/mqtt/connectors/send-window.ts'

/** Adds messages as the dispatcher would, and returns the window's size. */
function fill(window: SendWindow, inflightMax?: number): number {
  while (window.size < SENDER_MESSAGES_MAX && window.hasRoom(inflightMax))
    window.add({ publication: { topic: 't', payload: new Uint8Array(1) } } as Delivery)
  return window.size
}

describe('SendWindow', () => {
  it('takes 1,000 messages, or as many as the destination allows in flight', () => {
    const window = new SendWindow()
    assert.deepEqual([fill(window), fill(window, 20), fill(window, 4096)], [1000, 1000, 4096])
  })

  it('takes more messages while it isolates a suspect one, to find a probe among them', () => {
    const window = new SendWindow()
    fill(window)
    const batch = window.nextBatch(
      SINK_LIMITS,
      () => false,
      () => true,
    )
    assert.ok(batch)
    window.finish(batch, { outcome: 'suspect', error: 'closed' }, () => assert.fail('settled'))
    assert.equal(fill(window), SENDER_MESSAGES_MAX)
  })
})
