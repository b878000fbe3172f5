import { isUtf8 } from 'node:buffer'
import { StringDecoder } from 'node:string_decoder'
import { REDACTED } from '../../../core/logging/redaction.ts'
import type {
  CauseCounts,
  DeadLetterOrigin,
  QueueDeclaration,
  QueueMessage,
} from '../../../core/ports/queues.ts'
import { CauseTally } from '../../../core/queues/cause-tally.ts'
import { isDefaultDeadLetters } from '../../../core/queues/dead-letter-queue.ts'
import { partsOf, sumCounters } from '../../../core/queues/queue-partitions.ts'
import { totals } from '../../schemas/admin/common-schemas.ts'
import type { CausesView, QueueLookView, QueuesHereView, QueueView } from '../../schemas/admin/queues.ts'
import type { Caller } from '../callers.ts'

/** Maximum payload bytes per message in a response. */
const SHOWN_BYTES = 2000

type Partition = QueuesHereView['queues'][number]
type Consumer = Partition['consumers'][number]

/** Returns a queue's status, summed over its partitions. Counters include partitions removed by a resize. */
export function sumOf(
  reported: readonly Partition[],
  declaration: QueueDeclaration | undefined,
): NonNullable<QueueView['status']> {
  // Ignore partitions that a resize removed after their owner reported them: `declaration.retired` already has their counters.
  const labels = declaration?.retired && new Set(partsOf(declaration).map(({ part }) => part?.label))
  const partitions = reported.filter(({ partition }) => labels?.has(partition) ?? true)
  const pauses = partitions.flatMap(({ paused }) => paused ?? [])
  const oldest = partitions.flatMap(({ oldestMs }) => oldestMs ?? [])
  return {
    nodeId: [...new Set(partitions.map(({ nodeId }) => nodeId))].sort().join(', '),
    oldestMs: oldest.length === 0 ? null : Math.max(...oldest),
    ...totals(partitions, 'messages', 'bytes', 'inflight', 'again', 'parked'),
    consumers: partitions
      .reduce<readonly Consumer[]>((all, { consumers }) => joined(all, consumers), [])
      .slice(),
    ...sumCounters([...partitions, declaration?.retired]),
    paused: pauses.find(({ reason }) => reason === 'migration') ?? pauses[0],
    isRouted: partitions.every(
      ({ isRouted, revision = Infinity }) => isRouted && revision >= (declaration?.revision ?? 0),
    ),
    partitions: partitions.map(({ name: _, ...partition }) => ({
      ...partition,
      ...sumCounters([partition]),
    })),
  }
}

/** Merges two partitions' consumer lists. A client that subscribes twice has two entries, so each entry is matched at most once. */
function joined(some: readonly Consumer[], others: readonly Consumer[]): readonly Consumer[] {
  const left = [...others]
  const both = some.map(one => {
    const at = left.findIndex(
      ({ clientId, nodeId, isReader }) =>
        clientId === one.clientId && nodeId === one.nodeId && isReader === one.isReader,
    )
    const [other] = at === -1 ? [] : left.splice(at, 1)
    if (other === undefined) return one
    return { ...one, inflight: one.inflight + other.inflight, isSilent: one.isSilent || other.isSilent }
  })
  return [...both, ...left]
}

/** True if all nodes route to every partition of the queue, and each owner has responded and has applied the queue's latest update. */
export function isComplete(declaration: QueueDeclaration, status: QueueView['status'] | undefined): boolean {
  return status?.isRouted === true && unreportedPartitions(declaration, status) === 0
}

export function unreportedPartitions(declaration: QueueDeclaration, status: QueueView['status']): number {
  const reported = new Set(status?.partitions.map(({ partition }) => partition))
  return partsOf(declaration).filter(({ part }) => !reported.has(part?.label)).length
}

/** Explains why `maxBytes` could drop stored messages. Returns undefined if the limit is not lowered or all partitions are known to fit. */
export function overflowOf(
  declaration: QueueDeclaration,
  maxBytes: number | undefined,
  status: { readonly partitions: readonly Pick<Partition, 'partition' | 'bytes'>[] } | undefined,
): string | undefined {
  if (maxBytes === undefined || maxBytes >= (declaration.maxBytes ?? Infinity)) return undefined
  for (const { part, maxBytes: share = maxBytes } of partsOf({ ...declaration, maxBytes })) {
    const name = part === undefined ? 'the queue' : `partition ${part.label}`
    const bytes = status?.partitions.find(({ partition }) => partition === part?.label)?.bytes
    if (bytes === undefined) return `the size of ${name} is unknown, because its owner is unreachable`
    if (bytes > share) return `${name} holds ${bytes} bytes, more than its new limit of ${share}`
  }
  return undefined
}

export function viewOf(
  declaration: QueueDeclaration,
  statuses: ReadonlyMap<string, NonNullable<QueueView['status']>>,
  maxBytes: number,
): QueueView {
  const { name, filters, maxAgeMs, inflightMax, ackTimeoutMs, attemptsMax, deliveriesMax } = declaration
  const { deadLetters, ordered = false, ackTopics = false, partitions = 1 } = declaration
  const status = statuses.get(name)
  const hasAllPartitions = status?.partitions.length === partsOf(declaration).length
  return {
    name,
    filters: [...filters],
    maxBytes,
    maxAgeMs,
    inflightMax,
    ackTimeoutMs,
    attemptsMax,
    deliveriesMax,
    deadLetters,
    ordered,
    ackTopics,
    partitions,
    ...(declaration.maxBytes === undefined && { sharesDisk: true }),
    ...(declaration.streamOnly === true && { streamOnly: true }),
    ...(isDefaultDeadLetters(declaration) && { usage: 'dead-letters' }),
    ...(declaration.connector && { isConnector: true }),
    status: status === undefined ? null : { ...status, isRouted: status.isRouted && hasAllPartitions },
  }
}

export function messageViewOf({ publication, ...rest }: QueueMessage): QueueLookView['messages'][number] {
  const { topic, payload } = publication
  const shown = Buffer.from(payload.subarray(0, SHOWN_BYTES))
  const encoding = isUtf8(payload) ? 'text' : 'base64'
  return {
    ...rest,
    topic,
    bytes: payload.length,
    encoding,
    payload: encoding === 'text' ? new StringDecoder().write(shown) : shown.toString('base64'),
  }
}

/** Adds up the causes. For a viewer, those that differ only in their errors become one. */
export function causesShownTo(
  caller: Caller | undefined,
  causes: CauseCounts['causes'],
): CausesView['causes'] {
  const tally = new CauseTally()
  for (const cause of causes) tally.add(caller?.role === 'operator' ? cause : withoutError(cause))
  return tally.list()
}

function withoutError<Origin extends DeadLetterOrigin>(origin: Origin): Origin {
  return origin.error === undefined ? origin : { ...origin, error: REDACTED }
}

/** Only operators get payloads, and errors, which may quote them. */
export function shownTo(
  caller: Caller | undefined,
  messages: QueueLookView['messages'],
): QueueLookView['messages'] {
  if (caller?.role === 'operator') return messages
  return messages.map(message => ({
    ...message,
    ...(message.deadLetter && { deadLetter: withoutError(message.deadLetter) }),
    payload: '',
    encoding: 'text',
    withheld: true,
  }))
}
