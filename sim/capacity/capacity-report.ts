/** Builds the detailed capacity report: the verdict first, then its derivation and assumptions. */
import { bytesText, countText, millionsText, percentText, quantityText } from '../figures.ts'
import type { Constants } from '../constants/constants.ts'
import type { BarChart, Cell, Report, Section, Table } from '../../bench/document/report.ts'
import type { CapacityRun, CapacityResult } from './capacity-command.ts'
import { assumptionSection } from './assumption-section.ts'
import { replicationSection } from './replication-section.ts'
import { sumOf } from './node-load.ts'
import { structureSection } from './structure-section.ts'
import { retainedUpdatesOf } from './member-rates.ts'
import { total } from './mesh-load.ts'
import { CPU_MARGIN, cpuUses } from './node-cpu.ts'
import type { ProfileLoad } from './profile-load.ts'
import { sizingSection } from './sizing-section.ts'
import { tlsSection } from './tls-section.ts'
import { amountText, resourceTitle, type Load, type Resource } from './resources.ts'
import { verdictReport } from './verdict-report.ts'

export function capacityReport({ result, measured }: CapacityRun, constants: Constants): Report {
  const { plan } = result
  const { nodes, workers, clients, subscriptionsPerClient } = plan.asked
  return {
    title: 'Grapevine: capacity',
    subtitle:
      `${quantityText(nodes, 'node')}${workers === 1 ? '' : ` with ${workers} workers each`}, ` +
      `${millionsText(clients)} clients, ${millionsText(clients * subscriptionsPerClient)} subscriptions` +
      (result.isComplete ? '' : ' (interrupted: not everything was built)'),
    sections: [
      ...verdictReport(plan, constants, result.loads[0]).sections,
      resourceSection(result),
      sizingSection(result),
      tlsSection(result, constants),
      bottleneckSection(result),
      memorySection(result),
      profileSection(result),
      ...(nodes === 1 ? [] : [replicationSection(result, constants)]),
      structureSection(result, measured),
      ...(nodes === 1 ? [] : [eventSection(result)]),
      assumptionSection(result, constants),
    ],
  }
}

function resourceSection({ plan, loads, walls, retainedRateMax }: CapacityResult): Section {
  const [load] = loads
  const beyond = walls[0]?.beyond.map(resourceTitle) ?? []
  const { nodes } = plan.asked
  return {
    heading: `Resources at ${millionsText(plan.workload.clients)} clients`,
    prose: [
      beyond.length === 0
        ? 'All resources are within their limits.'
        : `Over the limit: ${beyond.join(', ')}.`,
      'The verdict excludes the hourly and storm profiles, in which clients reconnect to random machines.',
      `Retained updates: ${countText(retainedUpdatesOf(plan.workload))}/s. The cluster sustains ` +
        `${countText(retainedRateMax.loaded)}/s beside the other messages, and ${countText(retainedRateMax.alone)}/s without them.`,
      `CPU use is estimated within ±${100 * CPU_MARGIN} %, and the upper end is compared with the limit.`,
      '✓ below 70 % of the limit, ! below the limit, ✗ over the limit.',
    ].join('\n'),
    tables: [
      {
        columns: [
          { heading: 'Resource' },
          { heading: 'Per node', isNumeric: true },
          { heading: 'Cluster', isNumeric: true },
          { heading: 'Limit', isNumeric: true },
          { heading: 'Status' },
          { heading: 'Notes' },
        ],
        rows: (load?.resources ?? []).map(resource => {
          const { name, scope, use, limit, unit, note } = resource
          const all = scope === 'etcd' ? use : use * nodes
          const isAdded = unit !== 'filters' && unit !== 'per 100' && unit !== 'thread' && unit !== 'members'
          return [
            resourceTitle(name),
            scope === 'etcd' ? '' : amountText(use, unit),
            isAdded ? amountText(all, unit) : '',
            amountText(limit, unit),
            statusCell(resource),
            note,
          ]
        }),
      },
    ],
  }
}

function statusCell({ use, limit, verdict }: Resource): Cell {
  return { text: percentText(use / limit), verdict }
}

function bottleneckSection({ loads, walls, fullAt }: CapacityResult): Section {
  const full = fullAt.filter(({ clients }) => clients !== null)
  const [first] = [...full].sort((a, b) => (a.clients ?? 0) - (b.clients ?? 0))
  const lines = walls.map(({ clients, beyond }) =>
    beyond.length === 0
      ? `At ${millionsText(clients)} clients all resources are within their limits.`
      : `At ${millionsText(clients)} clients the main bottleneck is ` +
        `${resourceTitle(beyond[0]!)}${beyond.length > 1 ? `, then ${beyond.slice(1).map(resourceTitle).join(', ')}` : ''}.`,
  )
  const bases = loads.map(
    ({ clients, structures }) => `${millionsText(clients)}: ${basisText[structures.basis]}`,
  )
  const rows = (loads[0]?.resources ?? []).map((resource, index): Cell[] => {
    const at = fullAt[index]?.clients ?? null
    const cells = loads.map(({ resources }): Cell => {
      const there = resources[index]
      return there === undefined ? '' : { text: amountText(there.use, there.unit), verdict: there.verdict }
    })
    return [
      resourceTitle(resource.name),
      ...cells,
      amountText(resource.limit, resource.unit),
      at === null ? 'never' : millionsText(at),
    ]
  })
  const table: Table = {
    caption:
      'Per node, except for etcd. Full at: the client count that exhausts the resource, other parameters unchanged.',
    columns: [
      { heading: 'Resource' },
      ...loads.map(({ clients }) => ({ heading: millionsText(clients), isNumeric: true })),
      { heading: 'Limit', isNumeric: true },
      { heading: 'Full at', isNumeric: true },
    ],
    rows,
  }
  const firstWall =
    first === undefined
      ? ''
      : `As the client count grows, the first resource exhausted is ${resourceTitle(first.resource)}, at ` +
        `${millionsText(first.clients ?? 0)} clients.\n`
  return {
    heading: 'Bottlenecks',
    prose: `${firstWall}${lines.join('\n')}\nRouting structures: ${bases.join('; ')}.`,
    tables: [table],
    charts: [
      {
        kind: 'bars',
        title: 'Use of each limit',
        categories: loads.map(({ clients }) => `${millionsText(clients)} clients`),
        y: { label: '% of the limit', isLogarithmic: true },
        series: (loads[0]?.resources ?? []).map(({ name }, index) => ({
          name: resourceTitle(name),
          values: loads.map(({ resources }) => share(resources[index])),
        })),
        limits: [{ value: 100, label: 'limit' }],
      },
    ],
  }
}

const basisText = {
  built: 'built at full size',
  'filter built': 'one node’s filter built at full size, the rest calculated',
  extrapolated: 'calculated only',
} as const

function share(resource: Resource | undefined): number {
  return resource === undefined ? 0 : (100 * resource.use) / resource.limit
}

const memoryNames = {
  process: 'the process without sessions',
  offline: 'offline sessions',
  clients: 'connected clients, with one subscription',
  tls: 'their TLS connections',
  wills: 'their wills',
  kernel: 'kernel socket buffers',
  subscriptions: 'additional subscriptions: sessions and local index',
  remoteTable: 'bloom filters of the other nodes',
  remotePatterns: 'verbatim wildcards and groups of the other nodes',
  ownFilter: 'own counting bloom filter',
  deduplication: 'message ids of each member, for deduplication',
  queued: 'messages queued in sessions',
  durable: 'durable queues: in-memory window and deduplication ids',
  retained: 'retained messages',
  failover: 'failover: a promoted replica and a share of its clients',
} as const

function memorySection({ loads, plan }: CapacityResult): Section {
  const whose = plan.asked.workers === 1 ? 'a node' : 'one worker of a node'
  const names = Object.keys(memoryNames) as (keyof typeof memoryNames)[]
  const chart: BarChart = {
    kind: 'bars',
    title: `Memory of ${whose}`,
    categories: loads.map(({ clients }) => `${millionsText(clients)} clients`),
    y: { label: 'GB' },
    isStacked: true,
    series: names.map(name => ({
      name: memoryNames[name],
      values: loads.map(({ memory }) => memory[name] / 1e9),
    })),
  }
  return {
    heading: `Memory of ${whose}`,
    prose: 'Everything except the Bloom filters and kernel buffers is process heap or buffers.',
    tables: [
      {
        columns: [
          { heading: 'Use' },
          ...loads.map(({ clients }) => ({ heading: millionsText(clients), isNumeric: true })),
        ],
        rows: [
          ...names.map(name => [memoryNames[name], ...loads.map(({ memory }) => bytesText(memory[name]))]),
          ['total', ...loads.map(({ memory }) => bytesText(sumOf(memory)))],
        ],
      },
    ],
    charts: [chart],
  }
}

function profileSection({ loads, plan }: CapacityResult): Section {
  const [load] = loads
  const { reconnectMinutes, stormMinutes } = plan.workload
  const row = (name: string, of: (load: ProfileLoad) => string): string[] => [
    name,
    ...(load?.profiles ?? []).map(of),
  ]
  const rate = (name: string, of: (load: ProfileLoad) => number): string[] =>
    row(name, profile => `${countText(of(profile))}/s`)
  const { nodes, workers } = plan.workload
  const membersIn = ({ profile }: ProfileLoad): number =>
    profile === 'loss' ? Math.max(workers, nodes - workers) : nodes
  return {
    heading: 'Reconnect profiles',
    prose:
      `sticky: every ${countText(reconnectMinutes)} minutes, to the session’s owner, as behind a load balancer ` +
      'that hashes the client id; persistent sessions need no claim · hourly: every ' +
      `${countText(reconnectMinutes)} minutes, to any node · storm: every ${countText(stormMinutes)} minutes, to ` +
      'any node · loss: like sticky, once the clients of a lost node have moved to the others · return: every ' +
      `${countText(stormMinutes)} minutes, to the session’s owner, with a retained status.` +
      (plan.asked.workers === 1
        ? ''
        : '\nWithin a node, clients reach the worker that owns their session, except for --worker-miss-share.'),
    tables: [
      {
        columns: [
          { heading: 'Whole cluster' },
          ...(load?.profiles ?? []).map(({ profile }) => ({ heading: profile, isNumeric: true })),
        ],
        rows: [
          rate('connects', ({ coordination }) => coordination.connectsPerSecond),
          rate('session migrations', ({ coordination }) => coordination.movesPerSecond),
          rate('claims', ({ coordination }) => coordination.claimsPerSecond),
          rate('releases', ({ coordination }) => coordination.releasesPerSecond),
          row('etcd history per hour', ({ coordination }) => bytesText(coordination.historyBytesPerHour)),
          row('… peak size, compacted every 5 minutes', ({ coordination }) =>
            bytesText(coordination.historyBytes),
          ),
          row('etcd database', ({ coordination }) => bytesText(coordination.databaseBytes)),
          row('etcd cores', ({ coordination }) => countText(coordination.cores)),
          rate('interest changes', ({ gossip }) => gossip.changesPerSecond),
          rate('interest batches', ({ gossip }) => gossip.batchesPerSecond),
          row('batches sent by', ({ gossip }) => gossip.way),
          rate('batches each node transmits', ({ gossip }) => gossip.copiesPerSecond),
          row('… in bytes', ({ gossip }) => `${bytesText(gossip.bytesPerSecond)}/s`),
          rate('messages published', each => each.traffic.publishes * membersIn(each)),
          rate('forwards', each => each.traffic.forwards * membersIn(each)),
          rate('false positive forwards', each => each.traffic.wasted * membersIn(each)),
          rate('busiest process: mesh frames', ({ mesh }) => total(Object.values(mesh)).frames),
          rate('… writes to other nodes', ({ mesh }) => total(Object.values(mesh)).remoteWrites),
          rate('… writes to its own node’s workers', ({ mesh }) => total(Object.values(mesh)).siblingWrites),
          ...cpuRows(load),
        ],
      },
    ],
  }
}

function cpuRows(load: Load | undefined): string[][] {
  const profiles = load?.profiles ?? []
  const uses = Object.keys(profiles[0]?.processor ?? {}) as (keyof ProfileLoad['processor'])[]
  return [
    ...uses.map(use => [
      `cores per process: ${cpuUses[use]}`,
      ...profiles.map(({ processor }) => countText(processor[use])),
    ]),
    ['cores per process: total', ...profiles.map(({ processor }) => countText(sumOf(processor)))],
  ]
}

function eventSection({ store, plan, loads }: CapacityResult): Section {
  const { nodes } = plan.workload
  const [load] = loads
  const snapshot = load === undefined ? 0 : ((nodes - 1) * 2 ** load.structures.bits) / 8
  return {
    heading: 'etcd contents and membership changes',
    tables: [
      {
        columns: [{ heading: 'Item' }, { heading: 'Amount' }],
        rows: [
          [
            'session records',
            `${countText(store.records)} of ${store.recordBytes} B, key and value, excluding etcd’s overhead`,
          ],
          [
            'keys on leases',
            `${countText(store.leaseKeys)}: members and the leader; sessions have no lease, so a revocation ` +
              'cannot stall etcd',
          ],
          [
            'peak membership watch events, all nodes together',
            `${countText(store.watchEventsPerSecond)}/s; sessions are not watched`,
          ],
          ['node failure: minimum time to claim its sessions', `${countText(store.deathTakeoverSeconds)} s`],
          ['node join: Bloom filters transferred', bytesText(snapshot)],
        ],
      },
    ],
  }
}
