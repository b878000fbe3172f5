/** Compares `sim convergence` with real brokers under packet loss and delay; see docs/measure/CONVERGENCE.md. */
import { spawnSync } from 'node:child_process'
import { accessSync, constants, existsSync, readFileSync, writeFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { dirname } from 'node:path'
import { parseArgs } from 'node:util'
import { describeMachine } from '../bench/machine.ts'
import type { Machine } from '../bench/report/bench-report.ts'
import { median } from '../bench/report/statistics.ts'
import { scoped } from '../bench/scope.ts'
import { table } from '../cli/views/table.ts'
import { shippedConstants } from '../sim/constants/constants.ts'
import { costsOf } from '../sim/convergence/point.ts'
import { percentilesOf } from '../sim/convergence/propagation-log.ts'
import { parseScenario, pointsOf } from '../sim/convergence/scenario.ts'
import { sweep } from '../sim/convergence/sweep.ts'
import { NetworkLab } from '../test/support/network-lab.ts'
import { measureRealCluster, type RealRun, WORKLOAD } from './convergence/real-cluster.ts'

const USAGE = `usage: npm run validate:convergence -- [--seconds N] [--samples FILE]
  --seconds N     length of each of the six measurements, 1 to 600 (default: 60)
  --samples FILE  save the measurements; if FILE exists, use it instead of measuring`
const SEEDS = [1, 2, 3, 4, 5]
/** Debian package by program. */
const PACKAGES = { nft: 'nftables', wirefilter: 'vde-wirefilter', etcd: 'etcd-server' }

interface Measurements {
  readonly machine: Machine
  readonly runs: readonly RealRun[]
}

const interruption = new AbortController()
const { signal } = interruption
for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(name, () => interruption.abort())
// The lab adds an exit listener per child process.
process.setMaxListeners(0)

async function measure(seconds: number, file: string | undefined): Promise<Measurements> {
  if (file !== undefined) accessSync(dirname(file), constants.W_OK)
  const reason = await NetworkLab.unavailableReason()
  if (reason !== undefined) throw new Error(reason)
  const missing = Object.entries(PACKAGES).flatMap(([program, name]) =>
    spawnSync(program, ['--help']).error === undefined ? [] : [name],
  )
  if (missing.length > 0)
    throw new Error(`programs are missing; on Debian or Ubuntu: apt-get install ${missing.join(' ')}`)
  const runs = await scoped({ cores: null, signal }, scope =>
    measureRealCluster(scope, seconds, console.error),
  )
  const measurements = { machine: { ...describeMachine(), cores: availableParallelism() }, runs }
  if (file !== undefined) writeFileSync(file, JSON.stringify(measurements))
  return measurements
}

function load(file: string): Measurements {
  const text = readFileSync(file, 'utf8')
  if (!text.startsWith('{"machine":'))
    throw new Error(`${file} was not written by --samples; name a new file`)
  console.error(`using the measurements in ${file}`)
  return JSON.parse(text) as Measurements
}

/** Simulates the run, and returns its row of the table. */
async function compare({ settings, network, samplesMs }: RealRun, cores: number): Promise<string[]> {
  const { mode, latencyMs, loss } = settings
  const fault = latencyMs > 0 ? `${latencyMs} ms delay` : loss > 0 ? `${100 * loss} % loss` : 'no fault'
  console.error(`simulating ${mode} mode, ${fault}`)
  const nodesPerCore = Math.ceil(WORKLOAD.nodes / cores)
  const scenario = parseScenario({ ...WORKLOAD, nodesPerCore, profile: 'this-machine' })
  if (!('seed' in scenario)) throw new Error(`invalid scenario: ${JSON.stringify(scenario)}`)
  const points = pointsOf(scenario).flatMap(point => SEEDS.map(seed => ({ ...point, ...settings, seed })))
  const results = await sweep(points, {
    costs: costsOf(shippedConstants),
    threads: availableParallelism(),
    onProgress: () => {},
    signal,
  })
  signal.throwIfAborted()
  const real = percentilesOf(samplesMs.map(ms => ms ?? Infinity))
  const figures = (['p50', 'p99'] as const).flatMap(percentile => {
    const simulated = median(results.map(result => result?.everywhere[percentile] ?? Number.NaN))
    const error = Math.round(100 * (simulated / real[percentile] - 1))
    return [real[percentile].toFixed(1), simulated.toFixed(1), `${error > 0 ? '+' : ''}${error} %`]
  })
  return [
    mode,
    fault,
    ...figures,
    String(real.count),
    network.rttMs.toFixed(1),
    `${(100 * network.loss).toFixed(2)} %`,
    String(network.retransmissions),
  ]
}

async function main(): Promise<void> {
  const { values } = parseArgs({
    options: {
      seconds: { type: 'string', default: '60' },
      samples: { type: 'string' },
      help: { type: 'boolean' },
    },
  })
  if (values.help === true) return console.log(USAGE)
  const [seconds, file] = [Number(values.seconds), values.samples]
  if (!(seconds >= 1 && seconds <= 600)) throw new Error(`invalid --seconds ${values.seconds}\n${USAGE}`)
  const { machine, runs } = file !== undefined && existsSync(file) ? load(file) : await measure(seconds, file)
  const rows = [
    'mode,network,real P50,simulated,error,real P99,simulated,error,changes,RTT,dropped,retransmits'.split(
      ',',
    ),
  ]
  for (const run of runs) rows.push(await compare(run, machine.cores))
  console.log(`${machine.cpu}, ${machine.cores} cores, ${machine.system}, Node.js ${machine.node}`)
  console.log(
    `Milliseconds until all ${WORKLOAD.nodes} nodes route to a new subscriber; simulated: median of ${SEEDS.length} seeds\n`,
  )
  console.log(table(rows).join('\n'))
}

await main().catch((error: unknown) => {
  console.error(signal.aborted ? 'interrupted' : (error as Error).message)
  process.exitCode = signal.aborted ? 130 : 1
})
