import { bytesText, countText, percentText } from '../figures.ts'
import type { Section, Table } from '../../bench/document/report.ts'
import type { CapacityResult, CapacityRun } from './capacity-command.ts'

/** Reports the structures that were built and their measurements in this run. */
export function structureSection(
  { remote, local, filters }: CapacityResult,
  measured: CapacityRun['measured'],
): Section {
  const rows: string[][] = []
  if (remote !== undefined) {
    const { exactFilters, bits, tableBytes, patterns, patternsOfNodes, digestsEqual } = remote
    rows.push(
      ['exact filters per remote node', countText(exactFilters)],
      ['remote Bloom filters', `2^${bits} positions, ${bytesText(tableBytes)} for all nodes`],
      [
        'verbatim wildcards and groups',
        `${countText(patterns)} distinct, ${countText(patternsOfNodes)} summed over all nodes`,
      ],
      ['digests that match their origin’s', countText(digestsEqual)],
      ['forwards per 100 messages without subscribers', countText((100 * remote.wasted) / remote.strays)],
      [
        'nodes matched per 100 messages with one subscribed node',
        countText((100 * remote.named) / Math.max(1, remote.hits)),
      ],
      ['subscribed node missed', `${remote.missed} of ${countText(remote.hits)} times`],
    )
  }
  if (local !== undefined) {
    const { clients, subscriptions, exactFilters, filters: all, bits, bloomBytes, missed, hits } = local
    rows.push(
      ['local clients', `${countText(clients)} with ${countText(subscriptions)} subscriptions`],
      ['local filters', `${countText(all)} distinct, ${countText(exactFilters)} of them without wildcards`],
      ['own counting bloom filter', `2^${bits} positions, ${bytesText(bloomBytes)}`],
      ['subscribed topics not matched', `${missed} of ${countText(hits)}`],
    )
  }
  for (const { exactFilters, bits, wasted, strays, referenceRate } of filters)
    rows.push([
      `one node’s bloom filter of ${countText(exactFilters)}`,
      `2^${bits} positions, ${percentText(wasted / strays)} false positives (bloom-filters: ${percentText(referenceRate)})`,
    ])
  const tables: Table[] = [{ columns: [{ heading: 'Structure' }, { heading: 'Result' }], rows }]
  const times = measuredRows(measured, local)
  if (times.length > 0)
    tables.push({
      caption: 'Measured in this run, on this machine, in CPU time',
      columns: [{ heading: 'Item' }, { heading: 'Cost' }],
      rows: times,
    })
  return {
    heading: 'Routing structures built at full size',
    prose:
      rows.length === 0
        ? 'Nothing was built before the interruption.'
        : 'Production code, populated as a joining node populates it. Most filters of other nodes are random hashes.',
    tables,
  }
}

function measuredRows(
  { remote, local, filters }: CapacityRun['measured'],
  built: CapacityResult['local'],
): string[][] {
  const rows: string[][] = []
  const match = (
    name: string,
    { hitNs, strayNs, wildcardNs }: { hitNs: number; strayNs: number; wildcardNs: number },
  ): void => {
    rows.push([
      `${name}: exact hit, miss, wildcard hit`,
      [hitNs, strayNs, wildcardNs].map(ns => `${countText(ns)} ns`).join(', '),
    ])
  }
  if (remote !== undefined) {
    rows.push(
      ['remote index', `${countText(remote.buildMs / 1000)} s`],
      ['heap of its wildcards and groups', bytesText(remote.patternHeapBytes)],
    )
    match('remote match', remote)
  }
  if (local !== undefined) {
    rows.push(
      ['local index', `${countText(local.buildMs / 1000)} s`],
      [
        'its heap, with the sessions’ maps',
        `${bytesText(local.heapBytes)}, ${countText(local.heapBytes / Math.max(1, built?.subscriptions ?? 1))} B ` +
          'per subscription',
      ],
    )
    match('local match', local)
  }
  for (const { buildMs } of filters) rows.push(['one bloom filter', `${countText(buildMs / 1000)} s`])
  return rows
}
