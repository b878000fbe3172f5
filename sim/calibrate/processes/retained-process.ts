/** A process with the production retained index and store. compaction-readings.ts starts it with a directory and a number of topics. */
import { randomFillSync, randomInt } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { serve } from '../../../bench/helper-process.ts'
import { mainThreadSecondsOf, ownCpuSeconds } from '../../../bench/load/cpu-meter.ts'
import { inJournal } from '../../../core/retained/retained-entry.ts'
import { TopicTreeRetainedIndex } from '../../../routing/retained/retained-index.ts'
import { JournalWriter } from '../../../src/storage/journal-writer.ts'
import { LevelStore } from '../../../src/storage/level-store.ts'
import { StoreRetainedJournal } from '../../../src/storage/store-retained-journal.ts'
import { writeBufferBytesFor } from '../../../src/storage/write-buffer.ts'
import { SystemClock } from '../../../src/system/system-clock.ts'
import { workloadParameters } from '../../capacity/capacity-plan.ts'
import { deviceTopic } from '../../capacity/filter-names.ts'

/** About one retained batch. */
const UPDATES_PER_COMMIT = 125
/** Compaction has ended when the process uses less than this share of a core. */
const IDLE_CORES = 0.02

const [dir = '', topicsText] = process.argv.slice(2)
const topics = Number(topicsText)
const store = await LevelStore.open({
  dir,
  sync: 'batch',
  syncIntervalMs: 1000,
  clock: new SystemClock(),
  writeBufferBytes: writeBufferBytesFor(topics),
})
const journal = new StoreRetainedJournal(new JournalWriter(store))
const index = new TopicTreeRetainedIndex()
const payloadBytes = workloadParameters.retainedSmallBytes.value
// Half of each payload is random, so that it compresses about as well as JSON.
const payloads = Array.from({ length: 4096 }, () =>
  randomFillSync(Buffer.alloc(payloadBytes), payloadBytes / 2),
)
let time = 0

async function write(count: number, deviceOf: (update: number) => number, perSecond: number): Promise<void> {
  const startMs = performance.now()
  for (let update = 0; update < count; update++) {
    const entry = {
      topic: deviceTopic(deviceOf(update), 'state'),
      payload: payloads[update % payloads.length] as Buffer,
      qos: 1,
      retain: true,
      properties: undefined,
      expiresAtMs: undefined,
      publisher: '',
      stamp: { time: ++time, origin: 1 },
    } as const
    journal.put(entry)
    index.set(inJournal(entry))
    if (update % UPDATES_PER_COMMIT > 0) continue
    await store.flush()
    const aheadMs = startMs + (1000 * update) / perSecond - performance.now()
    if (aheadMs > 0) await sleep(aheadMs)
  }
  await store.flush()
}

async function read(count: number): Promise<void> {
  for (let done = 0; done < count; done++) await journal.read([deviceTopic(randomInt(topics), 'state')])
}

/** Returns the µs per operation, including the compaction that follows. */
async function costOf(count: number, work: () => Promise<void>) {
  const [all, mainThread] = [ownCpuSeconds(), mainThreadSecondsOf(process.pid)]
  await work()
  for (let last = -Infinity; ownCpuSeconds() - last > IDLE_CORES; await sleep(1000)) last = ownCpuSeconds()
  return {
    all: (1e6 * (ownCpuSeconds() - all)) / count,
    mainThread: (1e6 * (mainThreadSecondsOf(process.pid) - mainThread)) / count,
  }
}

const api = {
  fill: () => write(topics, device => device, Infinity),
  update: (count: number, perSecond = Infinity) =>
    costOf(count, () => write(count, () => randomInt(topics), perSecond)),
  read: (count: number) => costOf(count, () => read(count)),
}
export type RetainedApi = typeof api
serve(api)
