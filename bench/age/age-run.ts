/** `grapevine bench age`: runs a constant workload and a fixed cycle of events on three real nodes, and samples what could grow. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { errorMessage } from '../../core/errors.ts'
import { totalCpuSecondsOf } from '../load/cpu-meter.ts'
import { machineCpuSeconds } from '../machine.ts'
import { etcd } from '../peers/etcd.ts'
import { AgeCluster, CYCLE, type AgeEvent } from './age-cluster.ts'
import { AgeWorkload, type WorkloadCounts } from './age-workload.ts'
import { etcdFigures, migrationFigures, nodeFigures, type Sample } from './figures.ts'
import { horizonsFor, type Horizon } from './horizons.ts'

const CYCLE_MS = 300_000
/** Sampling scales with the run, so that a run of days has no more samples than this. */
const SAMPLES_MAX = 1440
const SAMPLES_MIN = 36
const SAMPLE_INTERVAL_MS = 30_000
/** The run ends early at this many undelivered messages or problems, which bounds its memory. */
const INFLIGHT_MAX = 1_000_000
const PROBLEMS_MAX = 100

export interface AgeOptions {
  readonly durationMs: number
  readonly devices: number
  readonly signal: AbortSignal
  /** Called after each sample. */
  onSample(run: AgeRun): void
  onEvent(line: string): void
}

/** A run so far. */
export interface AgeRun {
  readonly plannedSeconds: number
  readonly cycleSeconds: number
  readonly devices: number
  readonly horizons: readonly Horizon[]
  readonly samples: Sample[]
  /** The completed events of each kind. */
  readonly events: Partial<Record<AgeEvent, number>>
  /** Lost messages, failed events and unexpected exits. */
  readonly problems: string[]
  counts: WorkloadCounts
  /** True once the run has ended as planned and its messages have been checked. */
  isComplete: boolean
}

/**
 * Resolves with the run so far if `signal` aborts, and rejects only if the cluster does not start. Always stops the nodes and etcd. Their
 * files are deleted, unless the run had problems.
 */
export async function runAge(options: AgeOptions): Promise<AgeRun> {
  const { durationMs, devices } = options
  const directory = mkdtempSync(join(tmpdir(), 'grapevine-age-'))
  const { horizons, shortened } = horizonsFor(durationMs)
  // Every third has the same number of cycles.
  const cycles = 3 * Math.max(1, Math.floor(durationMs / 3 / CYCLE_MS))
  const run: AgeRun = {
    plannedSeconds: durationMs / 1000,
    cycleSeconds: durationMs / 1000 / cycles,
    devices,
    horizons,
    samples: [],
    events: {},
    problems: [],
    counts: { wakes: 0, jobs: 0, consumers: 0, acknowledged: 0 },
    isComplete: false,
  }
  const finished = new AbortController()
  const signal = AbortSignal.any([options.signal, finished.signal])
  let server: Awaited<ReturnType<typeof etcd.start>> | undefined
  let cluster: AgeCluster | undefined
  try {
    server = await etcd.start({ core: null, directory, signal: options.signal, tuneFor: 'throughput' })
    cluster = new AgeCluster({ directory, etcdPort: server.port, shortened, signal })
    options.onEvent(`starting three nodes and ${devices} devices; logs are in ${directory}`)
    await cluster.start()
    const aborted = new Promise(resolve => signal.addEventListener('abort', resolve))
    await Promise.race([new Ageing(run, cluster, server.port, { ...options, signal }).run(), aborted])
  } catch (error) {
    if (run.samples.length === 0) throw error
    if (!signal.aborted) run.problems.push(errorMessage(error))
  } finally {
    finished.abort()
    await cluster?.stop()
    await server?.stop()
    if (run.problems.length === 0) rmSync(directory, { recursive: true, force: true })
    else options.onEvent(`the nodes' logs and data remain in ${directory}`)
  }
  return run
}

class Ageing {
  readonly #run: AgeRun
  readonly #cluster: AgeCluster
  readonly #etcdPort: number
  readonly #options: AgeOptions
  readonly #workload: AgeWorkload
  #startMs = 0

  constructor(run: AgeRun, cluster: AgeCluster, etcdPort: number, options: AgeOptions) {
    this.#run = run
    this.#cluster = cluster
    this.#etcdPort = etcdPort
    this.#options = options
    this.#workload = new AgeWorkload(run.devices, {
      choosePort: () => cluster.choosePort(),
      signal: options.signal,
    })
  }

  async run(): Promise<void> {
    await this.#workload.start()
    this.#startMs = performance.now()
    await Promise.all([this.#causeEvents(), this.#takeSamples()])
    await this.#revive()
    this.#options.onEvent('checking that every acknowledged message has arrived')
    const violations = await this.#workload.finish(this.#cluster.ports)
    this.#options.signal.throwIfAborted()
    this.#run.problems.push(...violations)
    this.#run.counts = this.#workload.counts
    this.#run.isComplete = true
  }

  /** An event that is late starts when the previous one has ended. None starts after the end of the run. */
  async #causeEvents(): Promise<void> {
    const { cycleSeconds, plannedSeconds, events } = this.#run
    for (let cycle = 0; cycle < Math.round(plannedSeconds / cycleSeconds); cycle++)
      for (const [event, share] of CYCLE) {
        await this.#sleepUntil((cycle + share) * cycleSeconds)
        if (this.#seconds > plannedSeconds) return
        await this.#revive()
        const startSeconds = this.#seconds
        try {
          await this.#cluster.cause(event)
          events[event] = (events[event] ?? 0) + 1
          const took = (this.#seconds - startSeconds).toFixed(1)
          this.#options.onEvent(`${Math.round(startSeconds)} s: ${event} took ${took} s`)
        } catch (error) {
          this.#addProblem(`${event} failed: ${errorMessage(error)}`)
        }
      }
  }

  async #takeSamples(): Promise<void> {
    const { plannedSeconds, samples } = this.#run
    const wanted = Math.round(this.#options.durationMs / SAMPLE_INTERVAL_MS)
    const count = Math.min(SAMPLES_MAX, Math.max(SAMPLES_MIN, wanted))
    let before = this.#cpuSeconds()
    const intervalSeconds = plannedSeconds / count
    // Samples that are overdue on an overloaded machine are skipped.
    for (let slot = 1; slot <= count; slot = Math.max(slot + 1, Math.ceil(this.#seconds / intervalSeconds))) {
      const seconds = (slot * plannedSeconds) / count
      await this.#sleepUntil(seconds)
      const now = this.#cpuSeconds()
      const ownCores = (now.own - before.own) / (now.wall - before.wall)
      const otherCores = Math.max(0, (now.machine - before.machine) / (now.wall - before.wall) - ownCores)
      before = now
      const figures = {
        ...migrationFigures(this.#workload.takeMigrationsMs()),
        ...(await nodeFigures(this.#cluster)),
        ...(await etcdFigures(this.#etcdPort)),
      }
      this.#options.signal.throwIfAborted()
      samples.push({ seconds, ...figures, ownCores, otherCores })
      this.#run.counts = this.#workload.counts
      this.#options.onSample(this.#run)
      if (this.#workload.inflight > INFLIGHT_MAX)
        throw new Error(`more than ${INFLIGHT_MAX} acknowledged messages have not arrived`)
    }
  }

  async #revive(): Promise<void> {
    for (const name of await this.#cluster.revive()) this.#addProblem(`node ${name} had exited unexpectedly`)
  }

  #addProblem(text: string): void {
    this.#options.signal.throwIfAborted()
    const line = `${Math.round(this.#seconds)} s: ${text}`
    this.#options.onEvent(line)
    if (this.#run.problems.push(line) >= PROBLEMS_MAX) throw new Error('the run had too many problems')
  }

  #cpuSeconds() {
    return { wall: this.#seconds, own: totalCpuSecondsOf(process.pid), machine: machineCpuSeconds() }
  }

  #sleepUntil(seconds: number): Promise<void> {
    return sleep(Math.max(0, seconds - this.#seconds) * 1000, undefined, { signal: this.#options.signal })
  }

  get #seconds(): number {
    return (performance.now() - this.#startMs) / 1000
  }
}
