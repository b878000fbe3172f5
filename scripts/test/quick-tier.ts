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
