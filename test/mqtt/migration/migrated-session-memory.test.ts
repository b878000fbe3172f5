import assert from 'node:assert/strict'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import type { WatermarkRecord } from '../../../core/ports/storage/watermark-archive.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { MemoryStore } from '../../../src/storage/memory-store.ts'
import { session, subscription } from '../../contract/session-journal-contract.ts'
import { sessionJournal } from '../../storage/harnesses.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

const SESSIONS = 2000

/** Every member has sent messages since the previous session migrated, so no two sessions have a watermark in common. */
function watermarksOf(index: number): WatermarkRecord {
  return {
    floors: Array.from({ length: 320 }, (_, member) => ({ incarnation: member + 1, number: index + 1 })),
  }
}

async function liveHeap(): Promise<number> {
  await new Promise(setImmediate)
  setFlagsFromString('--expose-gc')
  ;(runInNewContext('gc') as () => void)()
  return process.memoryUsage().heapUsed
}

/** Returns the heap per session of two consecutive brokers on one store, whose records are initially in the format of release 0.3.0. */
async function heapPerSession(recordOf: (index: number) => WatermarkRecord): Promise<[number, number]> {
  const clock = new VirtualClock()
  const entries = new Map<string, Uint8Array>()
  const journal = sessionJournal(new MemoryStore({ clock, entries }))
  for (let index = 0; index < SESSIONS; index++) {
    journal.putSession({
      ...session(`device-${index}`),
      expiryIntervalSeconds: 86_400,
      disconnectedAtMs: undefined,
      ...recordOf(index),
    })
    journal.putSubscription(`device-${index}`, subscription(`commands/${index}`))
  }
  await clock.advance(1)
  const heapWithBroker = async (): Promise<number> => {
    const harness = new MqttHarness({}, new MemoryStore({ clock, entries }), false)
    await harness.broker.restore()
    assert.ok(harness.broker.sessions.held.cold.size > 0)
    harness.journal.watermarks.isEnabled = true
    Array.from(harness.broker.sessions.arrivals.convertWatermarks())
    Array.from(harness.broker.sessions.held.values())
    await clock.advance(1)
    const heap = await liveHeap()
    assert.equal(harness.broker.sessions.sessionCount, SESSIONS)
    return heap
  }
  // The heap that is freed with the broker excludes compiled code and the store's rows.
  const run = async (): Promise<number> => ((await heapWithBroker()) - (await liveHeap())) / SESSIONS
  return [await run(), await run()]
}

describe('A session that has migrated in a cluster of 320 members', () => {
  it('needs less than 500 bytes of extra heap, also after a restart', async function () {
    this.timeout(120_000)
    const [, plain] = await heapPerSession(() => ({}))
    for (const heap of await heapPerSession(watermarksOf))
      assert.ok(heap > plain / 2 && heap - plain < 500, `${heap} bytes instead of ${plain}`)
  })
})
