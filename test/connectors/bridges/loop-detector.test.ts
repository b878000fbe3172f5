import assert from 'node:assert/strict'
import type { ConnectorMessage } from '../../../core/ports/connectors.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { microtaskDrainer } from '../../../sim/world/ambient.ts'
import { LoopDetector } from '../../../src/connectors/bridges/loop-detector.ts'

describe('LoopDetector', () => {
  /** Passes the payloads of one topic at this interval, asserts that all are sent in order, and returns the longest delay. */
  async function longestDelayOf(payloads: readonly string[], intervalMs: number): Promise<number> {
    const clock = new VirtualClock(microtaskDrainer())
    const detector = new LoopDetector(clock)
    const sent: unknown[] = []
    let longestMs = 0
    for (const payload of payloads) {
      const arrivedAtMs = clock.wallNow()
      const message = { topic: 'a', payload: Buffer.from(payload), enqueuedUs: arrivedAtMs * 1000 }
      detector.pass(message as Partial<ConnectorMessage> as ConnectorMessage, true, verdict => {
        sent.push(verdict ?? payload)
        longestMs = Math.max(longestMs, clock.wallNow() - arrivedAtMs)
      })
      await clock.advance(intervalMs)
    }
    await clock.advance(120_000)
    assert.deepEqual(sent, payloads)
    return longestMs
  }

  for (const intervalMs of [30, 210, 1000])
    it(`delays a value that repeats every ${intervalMs} ms by at most three intervals, or 200 ms`, async () => {
      const delayMs = await longestDelayOf(Array<string>(200).fill('on'), intervalMs)
      assert(delayMs <= Math.max(200, 3 * intervalMs), `a message has waited for ${delayMs} ms`)
    })

  it('releases a topic as soon as the repetition fails to continue', async () => {
    const delayMs = await longestDelayOf(['on', 'on', 'on', 'off'], 30)
    assert(delayMs <= 100, `a message has waited for ${delayMs} ms`)
  })
})
