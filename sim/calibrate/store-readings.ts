import { setTimeout as sleep } from 'node:timers/promises'
import { startClaimant } from '../../bench/coordination/coordination-scenarios.ts'
import { startHelper } from '../../bench/helper-process.ts'
import { forEachConcurrently } from '../../bench/load/connect-many.ts'
import { etcd } from '../../bench/peers/etcd.ts'
import type { RunningBroker } from '../../bench/peers/broker-peer.ts'
import { type Scope, scoped } from '../../bench/scope.ts'
import { siblingScript } from '../../bench/sibling-script.ts'
import { withBroker } from '../../bench/single-run.ts'
import { repeated, type Lab } from './lab.ts'
import type { StoreApi } from './processes/store-process.ts'
import { SINGLE_CLAIMS } from './queued-store.ts'
import type { Reading } from './reading.ts'
import { RAFT_LOG_ENTRIES_MAX } from '../capacity/coordination-load.ts'

/** Claims in flight on a node during a reconnect storm. */
export const STORM_CLAIMS = 1000
const LOW_RATE = 200
const PUTS_IN_FLIGHT = 64
const EVENTS_PER_TRANSACTION = 50
/** Duration of the claims whose records are sized, in measurement windows. */
const FILL_WINDOWS = 15

/** Runs `use` with a fresh instance of the etcd on PATH, in a scope that ends before etcd stops. */
export async function withEtcd<T>(
  lab: Lab,
  use: (etcd: RunningBroker, scope: Lab & Scope) => Promise<T>,
): Promise<T> {
  const { cores, signal } = lab
  return await withBroker(etcd, { core: cores?.broker ?? null, signal, tuneFor: 'throughput' }, running =>
    scoped(lab, scope => use(running, scope)),
  )
}

/** Measures etcd's throughput, latency and storage per record. */
export async function readStore(lab: Lab): Promise<Reading[]> {
  const runs = await repeated(lab, async round => {
    lab.progress(`etcd: claims, puts and watches, run ${round + 1} of ${lab.repetitions}`)
    return await withEtcd(lab, async (running, scope) => ({
      ...(await claimRates(scope, running)),
      ...(await putsAndEvents(scope, running)),
    }))
  })
  const records = await repeated(lab, async round => {
    lab.progress(`etcd: storage per record, run ${round + 1} of ${lab.repetitions}`)
    return await withEtcd(lab, (running, scope) => bytesPerRecord(scope, running))
  })
  const paced = `${LOW_RATE} transactions/s that claim a session each`
  return [
    { name: 'etcd.writeMsP50', runs: runs.map(({ p50 }) => p50), how: paced },
    { name: 'etcd.writeMsP99', runs: runs.map(({ p99 }) => p99), how: paced },
    {
      name: 'etcd.claimsPerSecondSingle',
      runs: runs.map(({ single }) => single),
      how: `${SINGLE_CLAIMS} claims in flight from one process, one transaction each`,
    },
    {
      name: 'etcd.claimsPerSecondBatched',
      runs: runs.map(({ batched }) => batched),
      how: `${STORM_CLAIMS} claims in flight from one process, batched by the production code`,
    },
    {
      name: 'etcd.putsPerSecond',
      runs: runs.map(({ puts }) => puts),
      how: `${PUTS_IN_FLIGHT} puts of 32 B in flight from one process`,
    },
    {
      name: 'etcd.watchEventsPerSecond',
      runs: runs.map(({ events }) => events),
      how: `transactions of ${EVENTS_PER_TRANSACTION} puts, scaled to one full core of the watcher by its CPU time`,
    },
    {
      name: 'etcd.bytesPerRecordInMemory',
      runs: records.map(({ memory }) => memory),
      how: 'growth of etcd’s heap target and database through batched claims, once they have left the Raft log',
    },
    {
      name: 'etcd.bytesPerLoggedClaim',
      runs: records.map(({ log }) => log),
      how: 'the same heap target before minus after the claims left the Raft log',
    },
    {
      name: 'etcd.bytesPerRecordOnDisk',
      runs: records.map(({ disk }) => disk),
      how: 'growth of the database in use through batched claims',
    },
  ]
}

async function claimRates(lab: Lab & Scope, running: RunningBroker) {
  const claimant = startClaimant(lab, running)
  const timing = { warmupMs: lab.windowMs / 2, measureMs: lab.windowMs }
  // Warm up: the first claims hit a new database file and cold code.
  await claimant.call('run', {
    prefix: 'warm-up',
    ...timing,
    kind: 'storm',
    how: 'single',
    inflight: SINGLE_CLAIMS,
  })
  const low = await claimant.call('run', {
    prefix: 'low',
    ...timing,
    kind: 'paced',
    how: 'single',
    perSecond: LOW_RATE,
  })
  const single = await claimant.call('run', {
    prefix: 'single',
    ...timing,
    kind: 'storm',
    how: 'single',
    inflight: SINGLE_CLAIMS,
  })
  const batched = await claimant.call('run', {
    prefix: 'batched',
    ...timing,
    kind: 'storm',
    how: 'batched',
    inflight: STORM_CLAIMS,
  })
  return { p50: low.p50, p99: low.p99, single: single.perSecond, batched: batched.perSecond }
}

async function putsAndEvents(lab: Lab & Scope, { port }: RunningBroker) {
  const { windowMs } = lab
  const script = siblingScript(import.meta.url, './processes/store-process')
  const start = () => startHelper<StoreApi>(lab, 'load', script, [`http://127.0.0.1:${port}`])
  const writer = start()
  const watcher = start()
  const put = { inflight: PUTS_IN_FLIGHT, perTransaction: 1 }
  await writer.call('puts', { ...put, prefix: 'warm-up/', forMs: windowMs / 2 })
  const puts = await writer.call('puts', { ...put, prefix: 'puts/', forMs: windowMs })
  await watcher.call('watch', 'watched/')
  const many = { ...put, inflight: 4, perTransaction: EVENTS_PER_TRANSACTION }
  // Warm up: the first events run cold code.
  await writer.call('puts', { ...many, prefix: 'watched/a/', forMs: windowMs / 2 })
  const before = await watcher.call('count')
  await writer.call('puts', { ...many, prefix: 'watched/b/', forMs: windowMs })
  const after = await watcher.call('count')
  return {
    puts: (puts / windowMs) * 1000,
    events: (1e6 * (after.events - before.events)) / (after.cpuUs - before.cpuUs),
  }
}

async function bytesPerRecord(lab: Lab & Scope, running: RunningBroker) {
  const claimant = startClaimant(lab, running)
  const sample = async () => {
    await sleep(500) // etcd commits to its database in the background
    return { heap: await heapTargetBytes(running), disk: await databaseBytes(running) }
  }
  await displaceLog(running)
  const empty = await sample()
  await claimant.call('run', {
    kind: 'storm',
    how: 'batched',
    inflight: STORM_CLAIMS,
    prefix: 'fill',
    warmupMs: 0,
    measureMs: FILL_WINDOWS * lab.windowMs,
  })
  const logged = await sample()
  await displaceLog(running)
  const filled = await sample()
  const records = await recordCount(running)
  const disk = (filled.disk - empty.disk) / records
  // etcd maps its database into memory.
  return {
    disk,
    memory: disk + (filled.heap - empty.heap) / records,
    log: (logged.heap - filled.heap) / records,
  }
}

/** Replaces the Raft log in etcd's memory with small entries that change nothing. */
async function displaceLog(running: RunningBroker): Promise<void> {
  await forEachConcurrently(RAFT_LOG_ENTRIES_MAX, () =>
    callEtcdGateway(running, 'kv/deleterange', { key: base64('absent') }),
  )
}

/** Collects garbage, and returns the size to which the heap may then grow. Resident memory follows that size only after minutes. */
async function heapTargetBytes({ port }: RunningBroker): Promise<number> {
  const response = await fetch(`http://127.0.0.1:${port}/debug/pprof/heap?gc=1&debug=1`, {
    signal: AbortSignal.timeout(30_000),
  })
  return Number(/^# NextGC = (\d+)/m.exec(await response.text())?.[1])
}

async function recordCount(running: RunningBroker): Promise<number> {
  const everything = { key: base64('\0'), range_end: base64('\0'), count_only: true }
  const { count } = (await callEtcdGateway(running, 'kv/range', everything)) as { count?: string }
  return Number(count ?? 0)
}

async function databaseBytes(running: RunningBroker): Promise<number> {
  const { dbSizeInUse } = (await callEtcdGateway(running, 'maintenance/status', {})) as {
    dbSizeInUse?: string
  }
  return Number(dbSizeInUse ?? Number.NaN)
}

/** Calls etcd's JSON gateway. */
async function callEtcdGateway({ port }: RunningBroker, path: string, body: object): Promise<unknown> {
  const response = await fetch(`http://127.0.0.1:${port}/v3/${path}`, {
    method: 'POST',
    body: JSON.stringify(body),
    signal: AbortSignal.timeout(10_000),
  })
  return await response.json()
}

function base64(text: string): string {
  return Buffer.from(text).toString('base64')
}
