// @ts-check
/** @import { HealthView, HealthWarning } from '../../schemas/admin/health.ts' */
/** @import { ModeStatusView } from '../../schemas/admin/mode.ts' */
/** @import { StatsView } from '../../schemas/admin/stats.ts' */
/** @import { NodeStatusView } from '../../schemas/admin/status.ts' */
/** @import { Page } from './page.js' */
import { paramSelect } from './address.js'
import { ask } from './api.js'
import { Chart } from './chart.js'
import {
  amount,
  choices,
  connectorLink,
  duration,
  element,
  missingData,
  untrusted,
  untrustedText,
  moment,
  size,
  table,
} from './dom.js'
import { redraw } from './redraw.js'
import { runbookLink } from './runbook-page.js'

const LOOP_DELAY_WARNING_MS = 250

/** The kinds of warning that replace a node's state in the table. @type {Record<string, { text: string, isReady: boolean }>} */
const NODE_STATES = {
  'node-unresponsive': { text: 'not responding', isReady: false },
  'node-suspended': { text: 'suspended', isReady: false },
  'etcd-refusing': { text: 'refused by etcd', isReady: false },
  'disk-stalled': { text: 'disk stalled', isReady: false },
  'not-ready': { text: 'not ready', isReady: false },
  'etcd-unreachable': { text: 'without etcd', isReady: true },
  shortage: { text: 'low on disk or memory', isReady: true },
  overload: { text: 'overloaded', isReady: true },
  'clock-ahead': { text: 'clock ahead', isReady: true },
  'clock-behind': { text: 'clock behind', isReady: true },
  'data-damaged': { text: 'damaged data', isReady: true },
}

/** @param {HTMLElement} main @returns {Page} */
export function clusterPage(main) {
  const warnings = element('div', { role: 'region', 'aria-label': 'Warnings' })
  const missing = element('div')
  const tiles = element('dl', { class: 'tiles' })
  const nodes = element('div')
  const events = element('div')
  const messages = new Chart('Messages per second, all nodes', ['from clients', 'to clients', 'dropped'])
  const spread = new Chart('Subscription propagation time, ms', ['99th percentile'], true)
  const connections = new Chart('Connections, all nodes', ['open connections'])
  const range = paramSelect('range', choices({ '10m': '10 minutes', '1h': '1 hour', '24h': '24 hours' }))
  main.append(
    warnings,
    missing,
    tiles,
    element('label', { class: 'range' }, 'Time range', range),
    element('div', { class: 'charts' }, messages.figure, connections.figure, spread.figure),
    element('h2', {}, 'Nodes'),
    nodes,
    element('h2', {}, 'Recent events'),
    events,
  )
  return {
    async update(status) {
      const requestedRange = range.value
      /** @type {[Promise<StatsView>, Promise<HealthView>, Promise<ModeStatusView>]} */
      const requests = [ask(`api/v1/stats?range=${requestedRange}`), ask('api/v1/health'), ask('api/v1/mode')]
      const [stats, health, mode] = await Promise.all(requests)
      if (range.value !== requestedRange) return
      redraw(warnings, health.warnings.map(warningText))
      const cluster = withCurrentCounts(status, health)
      const { intervalMs, history } = stats
      redraw(
        missing,
        missingData(stats, 'Message rates and resource use there are missing.'),
        history.connections === undefined
          ? element('p', { class: 'missing' }, 'Connections are charted once all nodes are upgraded.')
          : '',
      )
      const marks = switchMarks(status)
      messages.show(intervalMs, [history.received, history.sent, history.dropped], marks)
      connections.show(intervalMs, [history.connections ?? []], marks)
      spread.show(intervalMs, [history.propagationMs], marks)
      redraw(tiles, summary(cluster, health.warnings, stats, mode))
      redraw(nodes, nodeTable(cluster, health.warnings, stats))
      redraw(events, eventTable(status))
    },
    close() {
      messages.close()
      connections.close()
      spread.close()
    },
  }
}

/** Returns a chart mark for the end of each mode switch. @param {NodeStatusView} status */
function switchMarks({ cluster: { events } }) {
  return events.flatMap(({ atMs, event, detail }) => {
    if (event === 'mode-switched') return [{ atMs, label: detail, isFailure: false }]
    return event === 'mode-switch-aborted' ? [{ atMs, label: 'mode switch aborted', isFailure: true }] : []
  })
}

/** @param {HealthWarning} warning */
function warningText({ severity, message, connector, runbook }) {
  const isCritical = severity === 'critical'
  const text =
    connector === undefined
      ? [untrustedText(message)]
      : [connectorLink(connector), untrustedText(message.replace(`connector ${connector}`, ''))]
  return element(
    'p',
    { class: isCritical ? 'missing failing health' : 'missing health' },
    element('strong', { class: isCritical ? 'bad' : 'warn' }, isCritical ? 'Critical' : 'Warning'),
    element('span', {}, text),
    runbookLink(runbook.replace(/^.*#/, ''), 'Runbook'),
  )
}

/** Replaces the approximate counts of the member records with current ones. @param {NodeStatusView} status @param {HealthView} health */
function withCurrentCounts({ cluster }, { nodes }) {
  const loads = new Map(nodes.map(load => [load.nodeId, load]))
  const members = cluster.members.map(member =>
    member.promotedReplica === undefined
      ? { ...member, load: loads.get(member.nodeId) ?? (member.linkUp ? member.load : null) }
      : member,
  )
  return { ...cluster, members }
}

/** @param {NodeStatusView['cluster']} cluster @param {HealthWarning[]} warnings @param {StatsView} stats @param {ModeStatusView} mode */
function summary(cluster, warnings, { history, nodes }, { mode, switch: current }) {
  const { members } = cluster
  const spreadMs = history.propagationMs.findLast(ms => ms !== null) ?? NaN
  const total = (/** @type {'connections' | 'sessions'} */ what) =>
    members.reduce((sum, { load }) => sum + (load?.[what] ?? 0), 0)
  const rate = (/** @type {'received' | 'sent'} */ what) => nodes.reduce((sum, node) => sum + node[what], 0)
  return [
    ['nodes ready', readyNodes(cluster, warnings)],
    ['clients connected', amount(total('connections'))],
    ['sessions', amount(total('sessions'))],
    ['messages in/s', amount(rate('received'))],
    ['messages out/s', amount(rate('sent'))],
    ['subscription mode', current === null ? mode : `${mode} → ${current.to}`],
    ['propagation time', Number.isFinite(spreadMs) ? `${amount(spreadMs)} ms` : '–'],
  ].map(([name, value]) => element('div', {}, element('dt', {}, name), element('dd', {}, value)))
}

/**
 * Counts each node once, whether it is running, down or failing over. @param {NodeStatusView['cluster']} cluster @param {HealthWarning[]}
 * warnings
 */
function readyNodes({ members, offline = [], failedOver = [] }, warnings) {
  const unready = new Set(
    warnings.flatMap(({ kind, nodes }) => (NODE_STATES[kind]?.isReady === false ? nodes : [])),
  )
  const running = members.filter(({ promotedReplica }) => promotedReplica === undefined)
  const ready = running.filter(
    ({ nodeId, state, linkUp }) => state === 'ready' && linkUp && !unready.has(nodeId),
  ).length
  const nodeIds = new Set([...running.map(({ nodeId }) => nodeId), ...failedOver])
  // A failed member may be named NODE.wN for a worker, with a further .N after an earlier failover.
  for (const { nodeId } of [
    ...offline,
    ...members.filter(({ promotedReplica }) => promotedReplica !== undefined),
  ])
    if (!nodeIds.has(nodeId.replace(/\.\d+$/, ''))) nodeIds.add(nodeId.replace(/\.w\d+(\.\d+)?$/, ''))
  return element('span', { class: ready < nodeIds.size && 'bad' }, `${ready} of ${nodeIds.size}`)
}

/** @param {NodeStatusView['cluster']} cluster @param {HealthWarning[]} warnings @param {StatsView} stats */
function nodeTable({ members, offline = [], failedOver = [] }, warnings, stats) {
  const hasZones = members.some(({ zone }) => zone !== undefined)
  const hasCopies = members.some(({ replica }) => replica !== undefined)
  const headings = [
    'node',
    'state',
    'MQTT address',
    '#clients',
    '#sessions',
    '#in/s',
    '#out/s',
    '#CPU',
    '#memory',
    '#loop delay',
    ...(hasZones ? ['zone'] : []),
    ...(hasCopies ? ['replica', 'replica lag'] : []),
    'version',
    '#uptime',
  ]
  const rows = members.map(member => {
    const now =
      member.promotedReplica === undefined
        ? stats.nodes.find(({ nodeId }) => nodeId === member.nodeId)
        : undefined
    return [
      element('span', {}, untrusted(member.nodeId), member.leader ? ' (leader)' : ''),
      condition(member, warnings),
      member.promotedReplica === undefined ? untrusted(member.mqttAddress) : '–',
      member.load === null ? '–' : amount(member.load.connections),
      member.load === null ? '–' : amount(member.load.sessions),
      amount(now?.received ?? NaN),
      amount(now?.sent ?? NaN),
      ...(now === undefined
        ? ['–', '–', '–']
        : [`${Math.round(now.cpuPercent)} %`, size(now.memoryBytes), loopDelay(now.eventLoopDelayMs)]),
      ...(hasZones ? [untrusted(member.zone ?? '–')] : []),
      ...(hasCopies
        ? [
            member.replica === undefined
              ? '–'
              : untrusted(member.replica.hosts?.join(', ') ?? member.replica.at ?? 'none'),
            replicaLag(member),
          ]
        : []),
      untrusted(member.version),
      element(
        'span',
        { title: `since ${new Date(member.startedAtMs).toLocaleString()}` },
        duration(Date.now() - member.startedAtMs),
      ),
    ]
  })
  const downRows = Array.from(new Set([...offline.map(({ nodeId }) => nodeId), ...failedOver]), nodeId => [
    untrusted(nodeId),
    element('span', { class: 'bad' }, failedOver.includes(nodeId) ? 'down, failed over' : 'down'),
    ...headings.slice(2).map(() => ''),
  ])
  return table('Nodes', headings, [...downRows, ...rows])
}

/** @param {number} ms */
function loopDelay(ms) {
  return element('span', { class: ms >= LOOP_DELAY_WARNING_MS && 'warn' }, `${amount(Math.round(ms))} ms`)
}

/** Renders how long a member's replica has been lagging. @param {NodeStatusView['cluster']['members'][number]} member */
function replicaLag({ replica }) {
  if (replica === undefined) return '–'
  if (replica.behindSinceMs === null)
    return replica.replicas?.some(({ behindSinceMs }) => behindSinceMs !== null) === true
      ? element('span', { class: 'warn' }, '1 of 2 in sync')
      : element('span', { class: 'good' }, 'in sync')
  const lag = duration(Date.now() - replica.behindSinceMs)
  if (replica.isAwaited === true) return element('span', { class: 'bad' }, `${lag}, acknowledgements blocked`)
  return element('span', { class: 'warn' }, lag)
}

/** @param {NodeStatusView['cluster']['members'][number]} member @param {HealthWarning[]} warnings */
function condition({ nodeId, state, interestKnown, promotedReplica }, warnings) {
  if (promotedReplica !== undefined)
    return element(
      'span',
      { class: 'warn' },
      'failover in progress: replica promoted on ',
      untrusted(promotedReplica),
    )
  const worst = warnings.find(({ kind, nodes }) => kind in NODE_STATES && nodes.includes(nodeId))
  if (worst !== undefined && (state === 'ready' || worst.severity === 'critical'))
    return element(
      'span',
      { class: worst.severity === 'critical' ? 'bad' : 'warn' },
      NODE_STATES[worst.kind]?.text,
    )
  if (!interestKnown)
    return element('span', { class: 'warn' }, 'lagging: its subscriptions are not fully known')
  return element('span', { class: state === 'ready' ? 'good' : 'warn' }, state)
}

/** @param {NodeStatusView} status */
function eventTable({ cluster: { events } }) {
  const latest = events.slice(-15).reverse()
  return table(
    'Recent events',
    ['time', 'node', 'event', ''],
    latest.map(({ atMs, nodeId, event, detail }) => [
      moment(atMs),
      untrusted(nodeId),
      element('span', { class: event === 'mode-switch-aborted' && 'bad' }, event),
      untrusted(detail),
    ]),
  )
}
