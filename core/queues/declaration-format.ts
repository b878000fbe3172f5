/** The JSON keys of a queue's declaration, in the coordination store and in its partitions' session records. They must never change. */
import { objectFormat, type JsonFormat } from '../json-format.ts'
import type { QueueCounters, QueueDeclaration, QueueGeneration, QueuePart } from '../ports/queues.ts'

const counters = objectFormat<QueueCounters>({
  done: 'done',
  refused: 'refused',
  deadLetters: 'deadLetters',
  dropped: 'dropped',
  expired: 'expired',
})

const generation = objectFormat<QueueGeneration>({
  partitions: 'partitions',
  resizeNumber: 'growth',
  open: 'open',
  kept: 'kept',
})

/** Defers the reference, because the format is recursive. */
const wholeQueue: JsonFormat<QueueDeclaration> = {
  toJson: value => declarationFormat.toJson(value),
  fromJson: json => declarationFormat.fromJson(json),
}

const part = objectFormat<QueuePart>({
  of: ['of', wholeQueue],
  label: 'label',
  index: 'index',
  count: 'count',
  resizeNumber: 'growth',
  from: 'from',
  to: 'to',
  isHeld: 'isHeld',
  isOver: 'isOver',
})

export const declarationFormat = objectFormat<QueueDeclaration>({
  name: 'name',
  id: 'id',
  former: 'former',
  filters: 'filters',
  maxBytes: 'maxBytes',
  maxAgeMs: 'maxAgeMs',
  inflightMax: 'inflightMax',
  ackTimeoutMs: 'answerMs',
  attemptsMax: 'attemptsMax',
  deliveriesMax: 'deliveriesMax',
  ackTopics: 'ackTopics',
  ordered: 'ordered',
  deadLetters: 'deadLetters',
  partitions: 'partitions',
  connector: 'connector',
  formerRemoteFilters: 'formerRemoteFilters',
  revision: 'revision',
  resizeNumber: 'growth',
  resizeId: 'resizeId',
  older: ['older', generation],
  part: ['part', part],
  retired: ['retired', counters],
})
