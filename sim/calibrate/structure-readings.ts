import { startHelper } from '../../bench/helper-process.ts'
import { scoped } from '../../bench/scope.ts'
import { siblingScript } from '../../bench/sibling-script.ts'
import { repeated, sized, type Lab } from './lab.ts'
import type { StructureApi } from './processes/structure-process.ts'
import type { Reading } from './reading.ts'

const FILTERS = 50_000

/** Measures the memory and CPU cost of the routing structures by building them. */
export async function readStructures(lab: Lab): Promise<Reading[]> {
  const filters = sized(lab, FILTERS)
  const runs = await repeated(lab, async round => {
    lab.progress(`routing structures, run ${round + 1} of ${lab.repetitions}`)
    const script = siblingScript(import.meta.url, './processes/structure-process')
    return scoped(lab, scope => startHelper<StructureApi>(scope, 'broker', script, [filters]).call('measure'))
  })
  return [
    {
      name: 'node.bytesPerRemotePattern',
      runs: runs.map(({ perPattern }) => perPattern),
      how: `heap of ${filters} filters of five levels`,
    },
    {
      name: 'node.bytesPerRemotePatternNode',
      runs: runs.map(({ perFurtherNode }) => perFurtherNode),
      how: `heap of the same ${filters} filters on 18 more nodes`,
    },
    {
      name: 'node.bytesPerSubscription',
      runs: runs.map(({ perSubscription }) => perSubscription),
      how: `heap of ${10 * filters} subscriptions, ten per client, in the index and in the sessions`,
    },
    {
      name: 'node.bytesPerRetained',
      runs: runs.map(({ perRetained }) => perRetained),
      how: `memory of ${filters} messages whose payloads are on disk`,
    },
    {
      name: 'queue.bytesPerHadId',
      runs: runs.map(({ perHadId }) => perHadId),
      how: 'heap of the maximum number of ids that a queue keeps',
    },
    {
      name: 'node.cpuUsPerAppliedChange',
      runs: runs.map(({ usPerChange }) => usPerChange),
      how: `frames decoded and applied to the filters of 20 nodes, ${10 * filters} each`,
    },
  ]
}
