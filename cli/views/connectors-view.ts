import type { ConnectorsView, ConnectorView } from '../../src/schemas/admin/connectors.ts'
import { counted } from '../../core/plural.ts'
import { dateTime, duration } from '../../core/time-text.ts'
import { indentedTable, table } from './table.ts'

const HEADER = ['CONNECTOR', 'TYPE', 'STATE', 'BACKLOG', 'OLDEST', 'SENT', 'DROPPED', 'ERROR']

/** Renders the output of `grapevine connectors`. An error is shown only while the connector is failing. */
export function renderConnectors({ connectors }: ConnectorsView): string {
  if (connectors.length === 0) return 'no connectors; create one with grapevine connectors apply --file FILE'
  const rows = connectors.map(({ name, definition, state, messages, oldestMs, sent, dropped, lastError }) => [
    name,
    definition.type,
    state,
    String(messages),
    oldestMs === null ? '' : duration(oldestMs),
    String(sent),
    String(dropped),
    state === 'failing' ? (lastError?.text ?? '') : '',
  ])
  return table([HEADER, ...rows]).join('\n')
}

export function renderConnector(view: ConnectorView): string {
  const { name, state, revision, messages, bytes, inflight, parked, oldestMs, lastError } = view
  const { sent, failures, rejected, dropped, expired, imported, importsDropped } = view
  const status = [
    ['state', state === 'unavailable' ? `${state}: an owner is unreachable` : state],
    ['backlog', `${counted(messages, 'message')} (${bytes} bytes), ${inflight} in flight, ${parked} parked`],
    ...(oldestMs === null ? [] : [['oldest', duration(oldestMs)]]),
    [
      'totals',
      `${sent} sent, ${rejected} rejected, ${dropped} dropped, ${expired} expired, ${failures} failed attempts`,
    ],
    ...(view.definition.type === 'mqtt'
      ? [['inbound', `${imported} imported, ${importsDropped} dropped`]]
      : []),
    ...(lastError === null ? [] : [['last error', `${dateTime(lastError.atMs)} UTC: ${lastError.text}`]]),
    ...view.partitions.map(one => [
      `partition ${one.partition ?? 0}`,
      `${one.state} on ${one.nodeId}, ${counted(one.messages, 'message')}`,
    ]),
  ]
  const definition = Object.entries(view.definition).map(([key, value]) => [
    key,
    typeof value === 'string' ? value : JSON.stringify(value),
  ])
  return [
    `connector ${name}`,
    ...indentedTable(status),
    `definition, revision ${revision}`,
    ...indentedTable(definition),
  ].join('\n')
}
