/** Determines a test file's group and required programs from its path and source text, without loading it. */
import { existsSync, readFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { programs, type Program } from './programs.ts'

export const root = join(import.meta.dirname, '../..')

export type Group = 'unit' | 'simulation' | 'integration' | 'system' | 'long'

export interface TestFile {
  /** The test file's path, relative to the repository. */
  readonly path: string
  readonly group: Group
  readonly programs: readonly Program[]
  readonly needsNamespaces: boolean
  /** True if the file contains `CI_TAG`. It matters only for files in the `long` group. */
  readonly hasCiTests: boolean
}

/** With `--ci`, a test in a `*.long.test.ts` file runs only if its title, or that of an enclosing suite, contains this tag. */
export const CI_TAG = '@ci'

/** Marks the long tests that take more than five minutes on two cores. `--rotation` leaves them out. */
export const SOAK_TAG = '@soak'

const MEASURES = /\b(performance\.now|memoryUsage|cpuUsage)\(/
const BROKER_PROCESSES = /\/(broker-process|cluster-lab)\.ts'/
const SIMULATED_CLUSTER =
  /\/(sim\/(world|chaos)\/.*|migration-cluster\.ts|sim-cluster\.ts|sim-leaders\.ts|mode-world\.ts)'/
const REAL_SERVICES =
  /'node:child_process'|\b(createNode|createMeshHost|createLibp2p|(Postgres|Influx)Server\.start)\(|\/bench\/run-bench\.ts'/
const REAL_TIME = /\bnew SystemClock\(|\/calibrate\/lab\.ts'/
const STARTS_ETCD = /\bstartPrivateEtcd\w*\(|RealMesh\.start\((?![^)]*'shared')/

export function describeFile(path: string): TestFile {
  const own = sourceOf(path)
  const sources = new Map([...withHelpers(path)].map(file => [file, sourceOf(file)]))
  // fault-free-mesh.ts imports from sim/world, but simulates no cluster.
  sources.delete('test/support/simulated/fault-free-mesh.ts')
  const all = [...sources.values()].join('\n')
  return {
    path,
    group: groupOf(path, own, all),
    programs: (Object.keys(programs) as Program[]).filter(program => isUsed(program, sources)),
    needsNamespaces: /\b(NetworkLab\.create|ClusterLab\.start)\(/.test(all),
    hasCiTests: own.includes(CI_TAG),
  }
}

/** Returns the group of a test file. `own` is its source, and `all` adds the sources of the test helpers found by `withHelpers`. */
function groupOf(path: string, own: string, all: string): Group {
  if (path.endsWith('.long.test.ts')) return 'long'
  if (MEASURES.test(own) || BROKER_PROCESSES.test(all)) return 'system'
  // The simulation group may run beside other groups at low CPU priority, which would disturb tests that use real timers.
  const simulation = REAL_TIME.test(own) ? 'integration' : 'simulation'
  if (/^test\/(sim\/|cli\/sim-)/.test(path)) return simulation
  // Load generators and fuzzers saturate the CPU while real timers run, so they go in `system`, which runs one file at a time.
  if (REAL_SERVICES.test(all)) return /^test\/(bench|fuzz)\//.test(path) ? 'system' : 'integration'
  return SIMULATED_CLUSTER.test(all) ? simulation : 'unit'
}

/** Guesses if the sources run the program. Looks for `('name',`, `'name',` on its own line, `name.launch(`, or a helper that starts it. */
function isUsed(program: Program, sources: ReadonlyMap<string, string>): boolean {
  if (programs[program] === 'postgresql')
    return [...sources.values()].some(source => source.includes('PostgresServer.start('))
  if (program === 'influxd')
    return [...sources.values()].some(source => source.includes('InfluxServer.start('))
  const runs = new RegExp(`(\\(\\s*'${program}',|^\\s*'${program}',$|\\b${program}\\.launch\\()`, 'm')
  if (program !== 'etcd') return [...sources.values()].some(source => runs.test(source))
  // Exclude private-etcd.ts and real-mesh.ts: they can start etcd, but are also imported by tests that do not.
  const callers = [...sources].filter(([file]) => !/\/(private-etcd|real-mesh)\.ts$/.test(file))
  return callers.some(([, source]) => runs.test(source) || STARTS_ETCD.test(source))
}

/** The file and the files under test/ that it imports at run time, directly or not. */
function withHelpers(path: string): Set<string> {
  const files = new Set([path])
  for (const file of files) {
    for (const [, target = ''] of sourceOf(file).matchAll(
      /^(?:import|export) (?!type )[^']*'(\.[^']+)'$/gm,
    )) {
      const imported = relative(root, join(root, dirname(file), target))
      if (imported.startsWith('test/') && existsSync(join(root, imported))) files.add(imported)
    }
  }
  return files
}

function sourceOf(path: string): string {
  return readFileSync(join(root, path), 'utf8')
}
