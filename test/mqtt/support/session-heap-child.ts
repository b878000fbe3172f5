/** Prints the heap per session as JSON, for sessions that have never migrated and for migrated ones. */

import assert from 'node:assert/strict'
import type { WatermarkRecord } from '../../../core/ports/storage/watermark-archive.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { session, subscription } from '../../contract/session-journal-contract.ts'
import { sessionJournal } from '../../storage/harnesses.ts'
import { MqttHarness } from './mqtt-harness.ts'

const SESSIONS = 2000

/** Every member has sent messages since the previous session migrated, so no two sessions have a watermark in common. */
function watermarksOf(index: number): WatermarkRecord {
  return {
    watermarks: Array.from({ length: 320 }, (_, member) => ({ incarnation: member + 1, number: index + 1 })),
  }
}

async function liveHeap(): Promise<number> {
  await new Promise(setImmediate)
  assert.ok(globalThis.gc, 'run this program with --expose-gc')
  globalThis.gc()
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

const [, plain] = await heapPerSession(() => ({}))
process.stdout.write(JSON.stringify({ plain, migrated: await heapPerSession(watermarksOf) }))
