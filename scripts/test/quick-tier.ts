import type { TestFile } from './groups.ts'

/** Path prefixes below `test/`. With the unit tests, they must pass within five minutes on two cores. */
const QUICK = [
  'admin/callers.',
  'conformance/',
  'compat/surface.',
  'coordination/coordinator-membership.',
  'coordination/failover.',
  'docs/',
  'durability/node-loss.',
  'node/replication/node-loss.',
  'queues/schedules.',
  'regressions/',
  'sim/chaos-sample.',
]

/** True if a plain `npm test` runs the file. */
export function isQuick({ path, group }: TestFile): boolean {
  return group === 'unit' || (group !== 'long' && QUICK.some(prefix => path.startsWith(`test/${prefix}`)))
}

/** A cluster with workers, and an installation from the package. */
const ESSENTIAL_LONG = ['test/workers/workers.long.test.ts', 'test/packaging/installation.long.test.ts']

/** True if CI runs the file however slow the machine is. */
export function isEssential(file: TestFile): boolean {
  return isQuick(file) || ESSENTIAL_LONG.includes(file.path)
}
