/**
 * A process that builds a node's routing structures and reports their cost. structure-readings.ts starts it with the
 * filter count. A separate process keeps other allocations out of the heap measurement.
 */
import { heapGrowth } from '../../../bench/calls/heap-growth.ts'
import { measureChanges, fillIndex } from '../../../bench/calls/remote-changes.ts'
import { bytesPerSubscription } from '../../../bench/calls/subscription-bytes.ts'
import { serve } from '../../../bench/helper-process.ts'
import { HashedRemoteIndex } from '../../../routing/index/remote-index.ts'
import { TopicTreeRetainedIndex } from '../../../routing/retained/retained-index.ts'
import { limits } from '../../../core/limits.ts'
import { inJournal } from '../../../core/retained/retained-entry.ts'
import { RecentIds } from '../../../src/queues/partition/recent-ids.ts'
import { RetainedChecksums } from '../../../src/mqtt/retained/retained-checksums.ts'

const NODES = 20
const RETAINED_BYTES = 500
const CHANGES = 200_000

const [countText = ''] = process.argv.slice(2)
const count = Number(countText)

function patterns(): { perPattern: number; perFurtherNode: number } {
  const index = new HashedRemoteIndex('calibrate')
  const announce = (node: number): HashedRemoteIndex => {
    const interest = index.node(`node-${node}`)
    for (let i = 0; i < count; i++) interest.setPattern('', `site/${i}/+/device-${i}/#`, 1)
    return index
  }
  const first = heapGrowth(() => announce(0))
  const others = heapGrowth(() => Array.from({ length: NODES - 2 }, (_, i) => announce(i + 1)))
  return { perPattern: first / count, perFurtherNode: others / (count * (NODES - 2)) }
}

function retained(): number {
  const payload = Buffer.alloc(RETAINED_BYTES, 1)
  const grown = heapGrowth(() => {
    const index = new TopicTreeRetainedIndex()
    const tally = new RetainedChecksums()
    for (let i = 0; i < count; i++) {
      const topic = `site/${i % 100}/device-${i}/state`
      const stamp = { time: 2 ** 52 + i, origin: 2 ** 52 + i }
      const others = { qos: 0, retain: true, properties: undefined, expiresAtMs: undefined } as const
      index.set(inJournal({ topic, payload, ...others, publisher: '', stamp }))
      tally.change(topic, undefined, stamp)
    }
    return [index, tally]
  })
  return grown / count
}

function bytesPerDeduplicationId(): number {
  const grown = heapGrowth(() => {
    const ids = new RecentIds()
    for (let number = 0; number < limits.queueIdsMax; number++)
      ids.add({ incarnation: 1000, number: 1e6 + number })
    return ids
  })
  return grown / limits.queueIdsMax
}

/** Yields to the event loop, so that no stack frame keeps the previous structure alive. */
const turn = (): Promise<void> => new Promise(resolve => setImmediate(resolve))

/**
 * In field order: bytes of heap and external memory per remote pattern, per further node that announces it, per retained message, per
 * deduplication id of a durable queue and per local subscription; then CPU µs per applied subscription change.
 */
export interface StructureResponse {
  readonly perPattern: number
  readonly perFurtherNode: number
  readonly perRetained: number
  readonly perHadId: number
  readonly perSubscription: number
  readonly usPerChange: number
}

async function measure(): Promise<StructureResponse> {
  const { perPattern, perFurtherNode } = patterns()
  await turn()
  const perRetained = retained()
  await turn()
  const perHadId = bytesPerDeduplicationId()
  await turn()
  const perSubscription = bytesPerSubscription(count)
  await turn()
  const usPerChange = 1e6 / measureChanges(fillIndex(NODES, count * 10), NODES, CHANGES)
  return { perPattern, perFurtherNode, perRetained, perHadId, perSubscription, usPerChange }
}

const api = { measure }
export type StructureApi = typeof api
serve(api)
