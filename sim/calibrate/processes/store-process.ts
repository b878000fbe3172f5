/** A process with one production etcd client. store-readings.ts starts it with etcd's URL. */
import { serve } from '../../../bench/helper-process.ts'
import { ownCpuSeconds } from '../../../bench/load/cpu-meter.ts'
import { EtcdCoordinationStore } from '../../../coordination/etcd/etcd-coordination-store.ts'
import type { CoordinationOperation } from '../../../core/ports/coordination-store.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import { SystemClock } from '../../../src/system/system-clock.ts'
import { SystemRandom } from '../../../src/system/system-random.ts'

const VALUE_BYTES = 32

const [url = ''] = process.argv.slice(2)
const silent: Logger = { debug() {}, info() {}, warn() {}, error() {}, child: () => silent }
const store = await EtcdCoordinationStore.connect({
  endpoints: [url],
  clock: new SystemClock(),
  random: new SystemRandom(),
  logger: silent,
})
let events = 0

/** Writes keys for the requested time and returns how many were written. */
async function puts(request: {
  prefix: string
  inflight: number
  perTransaction: number
  forMs: number
}): Promise<number> {
  const { prefix, inflight, perTransaction, forMs } = request
  const value = new Uint8Array(VALUE_BYTES)
  const endMs = performance.now() + forMs
  let started = 0
  let count = 0
  const loop = async (): Promise<void> => {
    while (performance.now() < endMs) {
      const success = Array.from({ length: perTransaction }, (): CoordinationOperation => {
        return { type: 'put', key: `${prefix}${++started}`, value }
      })
      const outcome = await store.transact({ compare: [], success, failure: [] })
      if (outcome.outcome !== 'done') throw new Error(`etcd put failed: ${outcome.reason}`)
      count += perTransaction
    }
  }
  await Promise.all(Array.from({ length: inflight }, loop))
  return count
}

async function watch(prefix: string): Promise<void> {
  await new Promise<void>(resolve => {
    store.watch(prefix, { onEvents: batch => (events += batch.length), onReset: () => resolve() })
  })
}

const api = { puts, watch, count: () => ({ events, cpuUs: ownCpuSeconds() * 1e6 }) }
export type StoreApi = typeof api
serve(api)
