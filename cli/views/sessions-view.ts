import { NEVER_EXPIRES } from '../../core/limits.ts'
import { counted } from '../../core/plural.ts'
import type {
  LocalSessionView,
  ReleasedView,
  RemovedView,
  SessionContentsView,
  SessionDetailsView,
  SessionPageView,
} from '../../src/schemas/admin/sessions.ts'
import type { LossView } from '../../src/schemas/admin/losses.ts'
import type { SubscribedView } from '../../src/schemas/admin/subscriptions.ts'
import { listingNotes } from '../admin/listing.ts'
import { dateTime, duration } from '../../core/time-text.ts'
import { lossLine } from './losses-view.ts'
import { indentedTable, itemTable, printableName, table } from './table.ts'

const PAYLOAD_CHARACTERS = 60

export function renderSessions(page: SessionPageView, nowMs: number, isClusterWide = false): string {
  const { nodeId, sessions, next } = page
  const hasUsers = sessions.some(({ username }) => username !== undefined)
  const lines = itemTable(sessions, {
    'CLIENT ID': ({ clientId }) => printableName(clientId),
    CONNECTED: session => presence(session, nowMs),
    SUBSCRIPTIONS: ({ subscriptions }) => subscriptions,
    QUEUED: ({ queued }) => queued,
    INFLIGHT: ({ inflight }) => inflight,
    EXPIRY: ({ expiryIntervalSeconds }) => expiry(expiryIntervalSeconds),
    REMOTE: ({ remote }) => remote ?? '',
    NODE: isClusterWide && (session => session.nodeId ?? ''),
    USER: hasUsers && (({ username }) => printableName(username ?? '')),
  })
  return [
    `${next === null ? counted(sessions.length, 'session') : `${sessions.length}+ sessions`} of ${isClusterWide ? 'all nodes' : nodeId}`,
    ...(sessions.length === 0 ? [] : ['', ...lines]),
    ...listingNotes(page),
  ].join('\n')
}

/** Renders the output of `grapevine sessions ID`. `remark` explains why details are missing. */
export function renderSession(
  details: SessionDetailsView & { readonly losses?: readonly LossView[] | undefined },
  remark: string | undefined,
  nowMs: number,
): string {
  const { owner, local, contents, losses = [] } = details
  const lines: string[][] = []
  if (owner === null) {
    lines.push(['owner', 'none in the coordination store'])
  } else {
    lines.push([
      'owner',
      `${owner.nodeId}, incarnation ${owner.incarnation}${owner.live ? '' : ', which is not a member now'}`,
    ])
    lines.push(['token', `epoch ${owner.token.epoch}, revision ${owner.token.revision}`])
    lines.push(['since', `${dateTime(owner.sinceMs)} UTC (${duration(nowMs - owner.sinceMs)})`])
    lines.push(['how', owner.how + (owner.from === null ? '' : `, from ${owner.from}`)])
    lines.push(['expiry', expiry(owner.expiryIntervalSeconds)])
    lines.push(['record', `${owner.recordBytes} bytes`])
  }
  if (local !== null) {
    lines.push([
      'connected',
      presence(local, nowMs) + (local.remote === null ? '' : `, from ${local.remote}`),
    ])
    if (local.username !== undefined) lines.push(['user', printableName(local.username)])
    lines.push(['subscriptions', String(local.subscriptions)])
    lines.push(['queued', `${counted(local.queued, 'message')}, ${local.inflight} of them in flight`])
    if (owner?.expiryIntervalSeconds !== local.expiryIntervalSeconds)
      lines.push(['expiry now', expiry(local.expiryIntervalSeconds)])
  }
  return [
    `session ${printableName(details.clientId)}`,
    ...indentedTable(lines),
    ...connectionLines(details),
    ...willLines(details),
    ...(local === null || contents === undefined ? [] : contentLines(local, contents, nowMs)),
    ...(losses.length === 0 ? [] : ['', 'losses', ...losses.map(loss => `  ${lossLine(loss)}`)]),
    ...(remark === undefined ? [] : ['', remark]),
  ].join('\n')
}

function clientText({ nodeId, clientId, connected }: RemovedView | ReleasedView | SubscribedView): string {
  return `${printableName(clientId)} (${connected ? 'connected' : 'offline'}, on ${nodeId})`
}

/** `filter` is undefined if the whole session was removed. */
export function renderRemoval(view: RemovedView, filter: string | undefined): string {
  const { dryRun, subscriptions, queued } = view
  const client = clientText(view)
  const contents = `${counted(subscriptions, 'subscription')} and ${counted(queued, 'queued message')}`
  return filter === undefined
    ? `${dryRun ? 'would delete' : 'deleted'} the session of ${client} with ${contents}`
    : `${dryRun ? 'would unsubscribe' : 'unsubscribed'} ${client} from ${printableName(filter)}; MQTT does not tell the client`
}

export function renderRelease(view: ReleasedView): string {
  return `released ${clientText(view)}; the next user to connect with it gets the session`
}

export function renderSubscribed(view: SubscribedView): string {
  const { filter, qos, retainedSkipped } = view
  const line = `subscribed ${clientText(view)} to ${printableName(filter)} at QoS ${qos}`
  return retainedSkipped
    ? `${line}\nretained messages may be missing from its queue; repeat the command while the client is connected`
    : line
}

function connectionLines({ connection }: SessionDetailsView): string[] {
  if (connection === undefined) return []
  return factLines('connection', [
    ['protocol', `MQTT ${connection.protocol}`],
    ['since', `${dateTime(connection.sinceMs)} UTC`],
    ['listener', connection.listener],
    ['keep-alive', connection.keepAliveSeconds === 0 ? 'none' : `${connection.keepAliveSeconds}s`],
    ['in-flight limit', connection.inflightMax],
    ['maximum packet size', connection.packetBytesMax],
    ['topic aliases', connection.topicAliasMax],
    ['authentication method', connection.authenticationMethod],
  ])
}

function willLines({ will }: SessionDetailsView): string[] {
  if (will === undefined) return []
  const [topic, qos, bytes, payload] = messageRow({ ...will, packetId: null })
  return factLines('will', [
    ['topic', topic],
    ['QoS', will.retain ? `${qos}, retained` : qos],
    ['delay', `${will.delaySeconds}s`],
    ['message expiry', will.messageExpirySeconds === undefined ? undefined : `${will.messageExpirySeconds}s`],
    ...will.properties.map(({ name, value }) => [name, value] as const),
    ['payload', `${payload} (${bytes} bytes)`],
  ])
}

/** Leaves out the facts that have no value. */
function factLines(
  title: string,
  facts: readonly (readonly [string, string | number | undefined])[],
): string[] {
  return [
    '',
    title,
    ...indentedTable(facts.flatMap(([name, value]) => (value === undefined ? [] : [[name, String(value)]]))),
  ]
}

function contentLines(local: LocalSessionView, contents: SessionContentsView, nowMs: number): string[] {
  const { subscriptions, inflight, queued } = contents
  const subscriptionRows = subscriptions.map(({ filter, qos, noLocal, retainAsPublished, identifier }) => {
    const options = [
      noLocal && 'no local',
      retainAsPublished && 'retain as published',
      identifier !== null && `id ${identifier}`,
    ]
    return [printableName(filter), String(qos), options.filter(Boolean).join(', ')]
  })
  const messageColumns = ['QOS', 'BYTES', 'PAYLOAD']
  const canExpire = queued.some(({ expiresAtMs }) => expiresAtMs !== undefined)
  const queuedRows = queued.map(message => [...messageRow(message), ...expiryCell(message, nowMs)])
  return [
    ...section(['SUBSCRIPTION', 'QOS', 'OPTIONS'], subscriptionRows, local.subscriptions),
    ...section(['IN FLIGHT', ...messageColumns], inflight.map(messageRow), local.inflight),
    ...section(
      ['QUEUED', ...messageColumns, ...(canExpire ? ['EXPIRES'] : [])],
      queuedRows,
      local.queued - local.inflight,
    ),
  ]
}

function expiryCell({ expiresAtMs }: SessionContentsView['queued'][number], nowMs: number): string[] {
  if (expiresAtMs === undefined) return []
  return [expiresAtMs > nowMs ? `in ${duration(expiresAtMs - nowMs)}` : 'has expired, and will not be sent']
}

function section(header: string[], rows: string[][], total: number): string[] {
  if (rows.length === 0) return []
  return [
    '',
    ...table([header, ...rows]),
    ...(total > rows.length ? [`… and ${total - rows.length} more`] : []),
  ]
}

function messageRow({
  topic,
  qos,
  bytes,
  payload,
  encoding,
}: SessionContentsView['queued'][number]): string[] {
  if (topic === null) return ['(awaiting PUBCOMP)', String(qos)]
  if (payload === null) return [printableName(topic), String(qos), String(bytes), '(needs an operator token)']
  const text = encoding === 'text' ? payload : `0x${Buffer.from(payload, 'base64').toString('hex')}`
  const shown = text.length > PAYLOAD_CHARACTERS ? `${text.slice(0, PAYLOAD_CHARACTERS)}…` : text
  return [printableName(topic), String(qos), String(bytes), shown]
}

function presence({ connected, limited, disconnectedAtMs }: LocalSessionView, nowMs: number): string {
  if (connected) return limited ? 'yes, rate-limited' : 'yes'
  return disconnectedAtMs === null ? 'no' : `no, for ${duration(nowMs - disconnectedAtMs)}`
}

function expiry(seconds: number): string {
  if (seconds === 0) return 'on disconnect'
  return seconds === NEVER_EXPIRES ? 'never' : duration(seconds * 1000)
}
