/** Runs all mixes in short, alternating slices on the same processes, so that a drift in the machine's speed affects them equally. */
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { forEachConcurrently } from '../../../bench/load/connect-many.ts'
import { childrenOf, cpuSecondsOf } from '../../../bench/load/cpu-meter.ts'
import { median } from '../../../bench/report/statistics.ts'
import { readMetric } from '../../../bench/scale/clients.ts'
import { BATCH_INTERVAL_MS } from '../../../routing/retained/batch-sender.ts'
import { loadAddon } from '../../../src/listeners/native/addon.ts'
import { CALIBRATED_TOPICS } from '../../capacity/retained-load.ts'
import { sized, type Lab } from '../lab.ts'
import { withEtcd } from '../store-readings.ts'
import { ACK_DELAY_MS } from './device.ts'
import { mixesFor, WORKERS, type Mix, type MixRates } from './mixes.ts'
import { openTestBed, UPDATES_PER_BURST, type TestBed } from './test-bed.ts'

/** Every second round runs in reverse order, which cancels a steady drift. */
const ROUNDS = 4
/** Unmeasured time at the start of a slice, in which the node adapts its turns to the load. */
const LEAD_MS = 400
/** Operations that are overdue by more than this are skipped, because a burst would cost the node less. */
const LATE_MS_MAX = 30
/** Operations of one kind are skipped while this many seconds' worth await a response. */
const BACKLOG_SECONDS_MAX = 0.5
const WAITING_MAX = 0.2
const RESPONSE_TIMEOUT_MS = 60_000
/** Connects and migrations are too rare for the warm-up round to get their code optimized. */
const WARM_UP_VISITS = 1500

/** The measurement of one process, or the mean of a node's workers with its primary. */
export interface Slice {
  /** Has the rates that were achieved. */
  readonly mix: Mix
  readonly cores: number
  readonly mainThread: number
  /** Share of the time in which the main thread waited for a core. A high one understates the costs. */
  readonly waiting: number
  readonly etcdCores: number
  readonly meshWritesPerSecond: number
  readonly hostedReplicas: number
}

export function measureSlices(lab: Lab): Promise<Slice[]> {
  const mixes = mixesFor(typeof loadAddon() !== 'string')
  const rounds = sized(lab, ROUNDS)
  return withEtcd({ ...lab, cores: null }, async (broker, scope) => {
    const bed = await openTestBed({ ...scope, broker })
    await warmUp(lab, bed, mixes)
    const slices: Slice[] = []
    for (let round = 0; round < rounds; round++) {
      for (const mix of round % 2 === 0 ? mixes : mixes.toReversed()) {
        lab.progress(`CPU costs, round ${round + 1} of ${rounds}: ${mix.title}`)
        slices.push(await measureSlice(bed, mix, (mix.windows ?? 1) * lab.windowMs))
        lab.signal.throwIfAborted()
      }
    }
    if (median(slices.map(({ waiting }) => waiting)) > WAITING_MAX)
      lab.progress(
        'the nodes often waited for a core, so the CPU costs are too low; repeat on an idle machine',
      )
    return slices
  })
}

async function warmUp(lab: Lab, bed: TestBed, mixes: readonly Mix[]): Promise<void> {
  const repeat = (kind: keyof MixRates, count: number, options: Partial<Mix> = {}) => {
    lab.progress(`CPU costs, warming up: ${kind}`)
    return forEachConcurrently(
      sized(lab, count),
      async () => await bed.operations[kind]({ title: kind, rates: {}, ...options }),
      kind === 'updates' ? 8 : undefined,
    )
  }
  await repeat('updates', CALIBRATED_TOPICS / UPDATES_PER_BURST)
  await repeat('moves', WARM_UP_VISITS)
  await repeat('reconnects', WORKERS * WARM_UP_VISITS, { isOnWorkers: true })
  for (const transport of ['native', 'node'] as const)
    await repeat('reconnects', WARM_UP_VISITS, { transport, hasWills: true })
  for (const mix of mixes.toReversed()) {
    lab.progress(`CPU costs, warming up: ${mix.title}`)
    await measureSlice(bed, mix, (lab.size * lab.windowMs) / 2)
  }
}

async function measureSlice(bed: TestBed, mix: Mix, windowMs: number): Promise<Slice> {
  const { pid, adminUrl } = mix.isOnWorkers ? bed.workerNode : bed.node
  const members = mix.isOnWorkers ? childrenOf(pid) : [pid]
  const mainThreadSeconds = (state: 'running' | 'waiting') =>
    members.reduce((sum, each) => sum + mainThreadNanoseconds(each)[state], 0) / 1e9 / members.length
  const sample = () => ({
    seconds: performance.now() / 1000,
    all: cpuSecondsOf(pid) / members.length,
    main: mainThreadSeconds('running'),
    waiting: mainThreadSeconds('waiting'),
    etcd: cpuSecondsOf(bed.etcd.pid),
  })
  // Serving metrics takes CPU time, so they are read outside the window.
  const meshWrites = async () => (await readMetric(adminUrl, 'grapevine_mesh_writes_total')) / members.length
  const writesBefore = await meshWrites()
  const load = new RandomLoad(bed, mix)
  const leadMs = LEAD_MS + load.batchDelayMs
  await load.run(leadMs)
  const before = sample()
  const rates = await load.run(windowMs)
  const after = sample()
  await load.drain()
  const coresOf = (key: keyof typeof before) => (after[key] - before[key]) / (after.seconds - before.seconds)
  return {
    mix: { ...mix, rates },
    cores: coresOf('all'),
    mainThread: coresOf('main'),
    waiting: coresOf('waiting'),
    etcdCores: coresOf('etcd'),
    meshWritesPerSecond: (1000 * ((await meshWrites()) - writesBefore)) / (leadMs + windowMs),
    hostedReplicas: mix.rates.forwarded ? await readMetric(adminUrl, 'grapevine_replicas_hosted') : 0,
  }
}

function mainThreadNanoseconds(pid: number): { running: number; waiting: number } {
  const [running, waiting] = readFileSync(`/proc/${pid}/schedstat`, 'utf8').split(' ')
  return { running: Number(running), waiting: Number(waiting) }
}

/** Starts the operations of a mix at random times, without waiting for earlier ones. */
class RandomLoad {
  readonly #bed: TestBed
  readonly #mix: Mix
  readonly #failure = new AbortController()
  readonly #streams

  constructor(bed: TestBed, mix: Mix) {
    this.#bed = bed
    this.#mix = mix
    this.#streams = (Object.entries(mix.rates) as [keyof MixRates, number][]).map(([kind, rate]) => {
      const operationsPerCall = (kind === 'updates' ? UPDATES_PER_BURST : 1) / (mix.isOnWorkers ? WORKERS : 1)
      return {
        kind,
        operationsPerCall,
        callsPerSecond: rate / operationsPerCall,
        dueMs: performance.now(),
        pending: 0,
      }
    })
  }

  /** Time until an operation reaches the measured node, if it travels in a batch. */
  get batchDelayMs(): number {
    return this.#mix.rates.updates === undefined ? 0 : BATCH_INTERVAL_MS
  }

  /** Returns the rates that were achieved. */
  async run(durationMs: number): Promise<MixRates> {
    const rates: Partial<Record<keyof MixRates, number>> = {}
    const endMs = performance.now() + durationMs
    for (let nowMs = performance.now(); nowMs < endMs; nowMs = performance.now()) {
      for (const stream of this.#streams) {
        const { kind, callsPerSecond, operationsPerCall } = stream
        stream.dueMs = Math.max(stream.dueMs, nowMs - LATE_MS_MAX)
        for (; stream.dueMs <= nowMs; stream.dueMs -= (1000 * Math.log(1 - Math.random())) / callsPerSecond) {
          if (stream.pending > callsPerSecond * BACKLOG_SECONDS_MAX) continue
          rates[kind] = (rates[kind] ?? 0) + (1000 * operationsPerCall) / durationMs
          stream.pending++
          Promise.resolve(this.#bed.operations[kind](this.#mix)).then(
            () => stream.pending--,
            (error: unknown) => this.#failure.abort(error),
          )
        }
      }
      await sleep(1)
    }
    return rates
  }

  /** Waits for all responses. Throws if an operation failed. */
  async drain(): Promise<void> {
    const deadlineMs = performance.now() + RESPONSE_TIMEOUT_MS
    do {
      await sleep(ACK_DELAY_MS)
      this.#bed.failure.throwIfAborted()
      this.#failure.signal.throwIfAborted()
      if (performance.now() > deadlineMs)
        throw new Error(`a node stopped responding during "${this.#mix.title}"`)
    } while (this.#streams.some(({ pending }) => pending > 0))
    // The last batch must not count towards the next slice.
    await sleep(this.batchDelayMs)
  }
}
