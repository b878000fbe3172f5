import type { ExplanationView } from '../../src/schemas/admin/routing.ts'
import { duration } from '../../core/time-text.ts'
import { indentedTable, printable, printableName } from './table.ts'

type NodeView = ExplanationView['nodes']['list'][number]
type ReasonView = NodeView['reasons'][number]

export function renderExplanation(view: ExplanationView, nowMs: number): string {
  const text = routeText(view, nowMs)
  if (view.unknownPublisher === undefined) return text
  return `no session of the publisher ${printableName(view.unknownPublisher)} was found, so no ACL was checked\n\n${text}`
}

function routeText(view: ExplanationView, nowMs: number): string {
  const { nodeId, topic, qos, local, nodes, nodesLeftOut, groups, retained, waitsFor } = view
  const message = `a message published on ${nodeId} to ${printableName(topic)} with QoS ${qos}`
  if (view.stopped !== undefined) return stoppedLines(message, view.stopped, view).join('\n')
  const lines = [
    `${message} would go to`,
    '',
    ...(view.hook === true ? ['the onPublish hook, which may change or stop it', ''] : []),
    ...ruleLines(view),
    `clients of ${nodeId}: ${local.total}`,
    ...indentedTable(local.clients.map(clientRow)),
    ...rest(local.clients.length, local.total),
    ...remoteLines(view),
    '',
    `other nodes: ${nodes.total} of ${nodes.total + nodesLeftOut}`,
    ...nodes.list.flatMap(nodeLines),
    ...rest(nodes.list.length, nodes.total),
  ]
  if (groups.total > 0) lines.push('', `one member of each shared subscription: ${groups.total}`)
  for (const group of groups.list) {
    const members = group.members.map(
      ({ nodeId: name, members: count, live }) => `${count} on ${name}${live ? '' : ' (offline)'}`,
    )
    const chosen = group.chosenNode ?? 'not decided yet'
    const client =
      group.chosenClient !== null
        ? `, client ${printableName(group.chosenClient)}`
        : group.chosenNode === null
          ? ''
          : ', which picks the client'
    lines.push(
      `  ${printableName(`$share/${group.group}/${group.filter}`)}: ${members.join(', ')}`,
      group.refusal === undefined
        ? `    next: ${chosen}${client} (${group.because})`
        : `    ${group.because}`,
    )
  }
  lines.push(...rest(groups.list.length, groups.total))
  const { queues = [], connectors = [] } = view
  if (queues.length > 0) lines.push('', `durable queues: ${queues.length}`)
  lines.push(...indentedTable(queues.map(({ name, filter }) => [name, printableName(filter)])))
  if (connectors.length > 0) lines.push('', `connectors: ${connectors.length}`)
  lines.push(
    ...indentedTable(connectors.map(({ name, type, filter }) => [name, type, printableName(filter)])),
  )
  lines.push('', `retained message: ${retained === null ? 'none' : retainedText(retained, nowMs)}`)
  if (qos > 0) {
    lines.push(
      waitsFor.length === 0
        ? 'the acknowledgement would wait for nothing'
        : 'the acknowledgement would wait for',
      ...waitsFor.map(wait => `  ${printable(wait)}`),
    )
  }
  return lines.join('\n')
}

function stoppedLines(
  message: string,
  { reason, detail }: NonNullable<ExplanationView['stopped']>,
  view: ExplanationView,
): string[] {
  const isBeforeHook = reason === 'too-large' || reason === 'denied'
  const unless = view.hook === true && !isBeforeHook ? ', unless the onPublish hook changes its topic' : ''
  const subscriberCount = view.local.total + (view.remote?.total ?? 0)
  return [
    `${message} would not be published${unless}: ${printable(detail)}`,
    '',
    ...(isBeforeHook ? [] : ruleLines(view)),
    `subscribers that would not get it: ${subscriberCount}`,
  ]
}

function remoteLines({ remote, unresponsive = [], outdated = [] }: ExplanationView): string[] {
  if (remote === undefined) return []
  return [
    '',
    `clients of other nodes: ${remote.total}`,
    ...indentedTable(remote.clients.map(client => clientRow(client).toSpliced(1, 0, client.nodeId))),
    ...rest(remote.clients.length, remote.total),
    ...unresponsive.map(nodeId => `  unknown for ${nodeId}, which did not respond`),
    ...outdated.map(nodeId => `  unknown for ${nodeId}, which runs an older release`),
  ]
}

function ruleLines({ topic, routedTopic = topic, rules = [] }: ExplanationView): string[] {
  if (rules.length === 0) return []
  return [
    `rules, which may change or stop it (see grapevine rules test): ${rules.length}`,
    ...indentedTable(
      rules.map(({ name, action, where }) => [
        name,
        action,
        where === undefined ? '' : `if ${printable(where)}`,
      ]),
    ),
    ...(routedTopic === topic ? [] : [`  the topic is rewritten to ${printableName(routedTopic)}`]),
    '',
  ]
}

function clientRow(client: ExplanationView['local']['clients'][number]): string[] {
  const row = [
    printableName(client.clientId),
    `QoS ${client.qos}`,
    client.filters.map(printableName).join(', '),
  ]
  if (client.denied) return [...row, 'not delivered: denied by the ACL']
  if (client.skipped) return [...row, 'not delivered: its own message (No Local)']
  const outcome = [client.outcome?.replace('-', ' '), client.detail]
    .filter(part => part !== undefined)
    .join(': ')
  return [...row, outcome, client.noLocal ? 'No Local' : '']
}

function nodeLines(node: NodeView): string[] {
  const version =
    node.incarnation === null
      ? 'offline, last known interest'
      : `incarnation ${node.incarnation}, change ${node.sequence ?? 0}${node.known ? '' : ', interest not known'}`
  const queue =
    (node.waiting === 0 ? '' : `, ${node.waiting} waiting`) +
    (node.outboxMessages === 0 ? '' : `, ${node.outboxMessages} in its outbox (${node.outboxBytes} bytes)`)
  return [
    `  ${node.nodeId}: ${version}, link ${node.linkUp ? 'up' : 'down'}${queue}`,
    ...node.reasons.map(reason => `    ${reasonText(reason)}`),
    ...(node.reasonsLeftOut === 0 ? [] : [`    and ${node.reasonsLeftOut} more`]),
  ]
}

function reasonText(reason: ReasonView): string {
  switch (reason.kind) {
    case 'pattern':
      return `filter ${printableName(reason.filter)}`
    case 'exact':
      return `probably an exact subscription: its Bloom filter matches (false-positive rate ${percent(reason.falsePositiveRate)})`
    case 'group':
      return `shared subscription ${printableName(`$share/${reason.group}/${reason.filter}`)}, members: ${reason.members}`
    case 'unknown':
      return 'its subscriptions are not known yet, so it receives every message'
    case 'cut':
      return 'too many wildcard filters to check: every node that has one receives the message'
  }
}

/** Formats a fraction as a percentage with two significant digits. */
export function percent(share: number): string {
  if (share >= 0.995) return `${Math.round(share * 100)} %`
  return share === 0 ? '0 %' : `${(share * 100).toPrecision(2)} %`
}

function retainedText(
  { bytes, qos, expiresAtMs }: NonNullable<ExplanationView['retained']>,
  nowMs: number,
): string {
  const expiry = expiresAtMs === null ? '' : `, expires in ${duration(expiresAtMs - nowMs)}`
  return `${bytes} bytes, QoS ${qos}${expiry}`
}

function rest(shown: number, total: number): string[] {
  return total > shown ? [`  and ${total - shown} more`] : []
}
