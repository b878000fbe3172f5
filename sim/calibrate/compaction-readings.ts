/** Measures how the cost of a retained update grows with the store, and the cost of reading a payload from a large store. */
import { startHelper } from '../../bench/helper-process.ts'
import { scoped } from '../../bench/scope.ts'
import { siblingScript } from '../../bench/sibling-script.ts'
import { CALIBRATED_TOPICS } from '../capacity/retained-load.ts'
import { sized, type Lab } from './lab.ts'
import type { RetainedApi } from './processes/retained-process.ts'
import type { Reading } from './reading.ts'

const LARGE_TOPICS = 2_000_000
const UPDATES = 400_000
/** At a rate that compaction cannot follow, LevelDB merges more files at once and seems cheaper. */
const UPDATES_PER_SECOND = 12_000
const READS = 20_000

export async function readCompaction(lab: Lab): Promise<Reading[]> {
  const [few, many] = [sized(lab, CALIBRATED_TOPICS), sized(lab, LARGE_TOPICS)]
  const { update: small } = await measure(lab, few)
  const { update: large, read } = await measure(lab, many)
  const growth = large.all - small.all
  return [
    {
      name: 'retained.cpuUsPerLevel',
      runs: [growth / Math.log10(many / few)],
      mainThreadShare: Math.min(1, Math.max(0, (large.mainThread - small.mainThread) / growth)),
      how: `random updates of an index and its store: ${small.all.toFixed(0)} µs at ${few} topics, ${large.all.toFixed(0)} µs at ${many}`,
    },
    {
      name: 'retained.cpuUsPerRead',
      runs: [read.all],
      mainThreadShare: read.mainThread / read.all,
      how: `single random reads among ${many} topics in the page cache`,
    },
  ]
}

function measure(lab: Lab, topics: number) {
  lab.progress(`compaction of ${topics} retained messages`)
  return scoped(lab, async scope => {
    const script = siblingScript(import.meta.url, './processes/retained-process')
    const store = startHelper<RetainedApi>(scope, 'unpinned', script, [scope.directory, topics])
    await store.call('fill')
    // The store was filled in key order, so the first updates compact less than later ones.
    await store.call('update', Math.round(topics / 2))
    const update = await store.call('update', sized(lab, UPDATES), UPDATES_PER_SECOND)
    // The first reads make LevelDB compact the files that they pass through.
    await store.call('read', sized(lab, READS))
    return { update, read: await store.call('read', sized(lab, READS)) }
  })
}
