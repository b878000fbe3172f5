import { counted } from '../../core/plural.ts'
import type { ModeEstimateView } from '../../src/schemas/admin/mode.ts'
import { indentedTable, mebibytes, printable } from './table.ts'

type Figure = ModeEstimateView['sizeBytes']

const QUOTA_SOURCES = {
  reported: 'as etcd reports',
  configured: 'from coordination.etcd.quotaBytes',
  assumed: 'assumed; set coordination.etcd.quotaBytes to etcd’s --quota-backend-bytes',
} as const

/** Renders the output of `grapevine mode set --dry-run`. */
export function renderEstimate(view: ModeEstimateView): string {
  const { mode, to, refusal } = view
  return [
    `dry run, nothing was changed: ${mode === to ? `the mode is already ${to}` : `${mode} → ${to}`}`,
    ...(to === 'etcd' ? etcdLines(view) : mode === 'etcd' ? gossipLines(view) : []),
    ...(refusal === null ? [] : [`the switch would be refused: ${printable(refusal)}`]),
  ].join('\n')
}

function etcdLines(view: ModeEstimateView): string[] {
  const { members, windowMs, inUseBytes, quota } = view
  return [
    `etcd mode for ${counted(members, 'member')}, at the rate of subscription changes of the last ${Math.round(windowMs / 1000)} s:`,
    ...indentedTable([
      ['', 'ESTIMATE', 'LIMIT', ''],
      row('size', view.sizeBytes, mebibytes),
      ['  in use now', inUseBytes === null ? 'unknown' : mebibytes(inUseBytes)],
      ['  subscriptions', mebibytes(view.snapshotBytes)],
      ['  history until compaction', mebibytes(view.historyBytes)],
      row('writes per second', view.writesPerSecond, String),
      row('watch events per second', view.watchEventsPerSecond, String),
    ]),
    ...(quota.bytes === null || quota.source === 'hidden'
      ? []
      : [`the quota is ${mebibytes(quota.bytes)}, ${QUOTA_SOURCES[quota.source]}`]),
    ...gapLines(view),
    verdict(view),
  ]
}

function gossipLines(view: ModeEstimateView): string[] {
  const freed = mebibytes(view.snapshotBytes + view.historyBytes)
  return [
    `gossip would save etcd about ${view.writesPerSecond.estimate} writes per second, and up to ${freed} after compaction`,
    ...gapLines(view),
  ]
}

function row(name: string, figure: Figure, format: (value: number) => string): string[] {
  const { estimate, limit } = figure
  return [name, format(estimate), limit === null ? '-' : format(limit), isExceeded(figure) ? 'exceeded' : '']
}

function isExceeded({ estimate, limit }: Figure): boolean {
  return limit !== null && estimate > limit
}

function gapLines({ down, unresponsive, outdated, inUseBytes }: ModeEstimateView): string[] {
  return [
    ...down.map(nodeId => `${nodeId} is down`),
    ...unresponsive.map(nodeId => `${nodeId} did not respond`),
    ...outdated.map(nodeId => `${nodeId} runs an older version`),
    ...(inUseBytes === null ? ['etcd reveals its size only to the role root'] : []),
  ].map(gap => `the estimate is incomplete: ${gap}`)
}

function verdict({ fits, writesPerSecond, watchEventsPerSecond }: ModeEstimateView): string {
  if (fits === null) return 'whether etcd mode fits is unknown'
  if (fits) return 'etcd mode fits'
  return isExceeded(writesPerSecond) || isExceeded(watchEventsPerSecond)
    ? 'etcd mode does not fit: use gossip, unless you have measured that your etcd sustains these rates'
    : 'etcd mode does not fit: raise the quota, or use gossip'
}
