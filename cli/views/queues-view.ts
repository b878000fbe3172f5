import type {
  CausesView,
  QueuesView,
  QueueView,
  RedriveView,
  RepublishView,
} from '../../src/schemas/admin/queues.ts'
import type { QueuePause } from '../../core/ports/queues.ts'
import { defaultDeadLettersOf } from '../../core/queues/dead-letter-queue.ts'
import { sumCounters } from '../../core/queues/queue-partitions.ts'
import { counted } from '../../core/plural.ts'
import { indentedTable, itemTable, printableName } from './table.ts'

const BACKLOG = 'backlog of a connector'

export function renderQueues({ queues, unresponsive }: QueuesView): string {
  if (queues.length === 0) return 'no queues; create one with grapevine queues create NAME'
  const lines = itemTable(queues, {
    QUEUE: ({ name }) => name,
    MESSAGES: ({ status }) => status?.messages ?? '?',
    'IN FLIGHT': ({ status }) => status?.inflight ?? '',
    'TO RETRY': ({ status }) => status?.again ?? '',
    CONSUMERS: ({ status }) => status?.consumers.length ?? '',
    DONE: ({ status }) => status?.done ?? '',
    'DEAD LETTERS': ({ status }) => status?.deadLetters ?? '',
    NODE: ({ status }) => status?.nodeId ?? 'unreachable',
    '': ({ isConnector }) => (isConnector === true ? BACKLOG : ''),
  })
  const remark =
    unresponsive === undefined
      ? []
      : ['', `the counts may be incomplete: ${unresponsive.join(', ')} did not respond`]
  return [...lines, ...remark].join('\n')
}

export function renderCauses({ messages, examined, causes, unreachablePartitions }: CausesView): string {
  const lines = itemTable(causes, {
    COUNT: ({ count }) => count,
    SOURCE: ({ source }) => source,
    REASON: ({ reason }) => reason,
    'EXAMPLE TOPIC': ({ topic }) => printableName(topic),
    ERROR: ({ error = '' }) => error,
  })
  return [
    ...(causes.length === 0 ? ['no dead letters'] : lines),
    ...(examined < messages
      ? [`only ${examined} of ${counted(messages, 'message')} were read, oldest first`]
      : []),
    ...(unreachablePartitions === undefined
      ? []
      : [`${counted(unreachablePartitions, 'partition')} did not respond`]),
  ].join('\n')
}

export function renderRedrive({ redriven, remaining }: RedriveView): string {
  const moved = `${redriven} returned to their source queues`
  if (remaining === 0) return moved
  return `${moved}; ${remaining} not returned: their source queue is unknown, deleted, unreachable or full, or the hook or a rule still fails`
}

export function renderRepublish({ published, remaining = 0 }: RepublishView): string {
  const moved = `${counted(published, 'message was', 'messages were')} republished`
  return remaining === 0
    ? moved
    : `${moved}; ${remaining} not republished: a consumer has them, or their destination is full or unreachable`
}

type Partitions = NonNullable<QueueView['status']>['partitions']

function partitionLines(count: number, known: Partitions): string[][] {
  const lines = known
    .toSorted((a, b) => (a.partition ?? '').localeCompare(b.partition ?? '', 'en', { numeric: true }))
    .map(({ partition, nodeId, messages, inflight }) => [
      `partition ${partition}`,
      `${counted(messages, 'message')}, ${inflight} in flight, on ${nodeId}`,
    ])
  const missing = count - known.length
  return missing > 0 ? [...lines, ['partitions', `${missing} more on unreachable nodes`]] : lines
}

function pauseText({ reason, nodeIds }: QueuePause): string {
  if (reason === 'resize') return 'the new partitions deliver once the old ones are empty'
  return `waiting for earlier messages from ${nodeIds.join(', ')}; start a node that is down, or run grapevine nodes forget if it is permanently lost`
}

function behaviourAtShare({ streamOnly, usage }: QueueView): string {
  if (streamOnly === true) return 'is trimmed as a stream log'
  return usage === 'dead-letters' ? 'drops its oldest dead letters' : 'refuses publishers'
}

export function renderQueue(queue: QueueView): string {
  const { name, filters, maxBytes, maxAgeMs, inflightMax, ackTimeoutMs, attemptsMax, deadLetters, status } =
    queue
  const { ordered, ackTopics, partitions, deliveriesMax } = queue
  const deliveries =
    deliveriesMax === undefined ? '' : ` or ${counted(deliveriesMax, 'delivery', 'deliveries')}`
  const size =
    queue.sharesDisk === true
      ? `${behaviourAtShare(queue)} at its share of the disk, now ${maxBytes} bytes`
      : `${maxBytes} bytes`
  const lines = [
    ['topics', [...filters.map(printableName), `$queue/${name}/#`].join(', ')],
    ['limit', `${size}${maxAgeMs === undefined ? '' : `, ${maxAgeMs} ms old`}`],
    [
      'per consumer',
      `${counted(inflightMax, 'message')} in flight, acknowledgement timeout ${ackTimeoutMs} ms`,
    ],
    [
      'dead letters',
      deadLetters === undefined
        ? `on rejection, to ${defaultDeadLettersOf(name)}; other failures are retried indefinitely`
        : `after ${counted(attemptsMax, 'attempt')}${deliveries}, to ${deadLetters}`,
    ],
  ]
  if (queue.streamOnly === true) lines.push(['read', `only as $stream/${name}`])
  if (ackTopics) lines.push(['acknowledge', `by publishing to $queue/${name}/$ack`])
  if (ordered) lines.push(['order', 'one message at a time per partition-key, or else per topic'])
  if (status === null) lines.push(['status', 'unknown: its node is unreachable'])
  else {
    if (partitions > 1 || status.partitions.length > 1)
      lines.push(...partitionLines(partitions, status.partitions))
    const { nodeId, messages, bytes, inflight, again, parked, done, refused, dropped } = status
    lines.push(['node', nodeId])
    if (status.paused !== undefined) lines.push(['paused', pauseText(status.paused)])
    if (status.oldestMs !== null) lines.push(['oldest', `${Math.round(status.oldestMs / 1000)} s`])
    lines.push([
      'messages',
      `${messages} (${bytes} bytes), ${inflight} in flight, ${again} to retry, ${parked} parked`,
    ])
    lines.push([
      'totals',
      `${done} done, ${refused} refused, ${status.deadLetters} dead letters, ${dropped} dropped, ${sumCounters([status]).expired} expired`,
    ])
    for (const consumer of status.consumers)
      lines.push([
        'consumer',
        `${printableName(consumer.clientId)} on ${consumer.nodeId}: ${consumer.inflight} in flight${consumer.isSilent ? ', unresponsive' : ''}${consumer.isReader ? ', read-only' : ''}`,
      ])
  }
  return [
    `queue ${name}${queue.isConnector === true ? `: ${BACKLOG}; see grapevine connectors show ${name}` : ''}`,
    ...indentedTable(lines),
  ].join('\n')
}
