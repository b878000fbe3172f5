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

const fields = objectFormat<QueueDeclaration>({
  name: 'name',
  id: 'id',
  former: 'former',
  filters: 'filters',
  maxBytes: 'maxBytes',
  streamOnly: 'streamOnly',
  usage: 'usage',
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
  fileHistory: 'fileHistory',
  startedTopics: 'startedTopics',
  revision: 'revision',
  resizeNumber: 'growth',
  resizeId: 'resizeId',
  older: ['older', generation],
  part: ['part', part],
  retired: ['retired', counters],
})

/** The stored `maxBytes` of a queue that has none. Releases up to 0.7.0 stored it as their default, and cannot read a queue without one. */
const NO_MAX_BYTES = 1_073_741_824

interface StoredLimit {
  readonly maxBytes?: number
  /** True if `maxBytes` is a limit although it equals `NO_MAX_BYTES`. */
  readonly hasMaxBytes?: true
  readonly connector?: object
}

export const declarationFormat: JsonFormat<QueueDeclaration> = {
  toJson(declaration) {
    const { maxBytes, connector } = declaration
    if (maxBytes !== undefined)
      return { ...fields.toJson(declaration), ...(maxBytes === NO_MAX_BYTES && { hasMaxBytes: true }) }
    const limit = { maxBytes: NO_MAX_BYTES }
    return fields.toJson({ ...declaration, ...limit, connector: connector && { ...connector, ...limit } })
  },

  fromJson(json) {
    const { hasMaxBytes, ...stored } = json as StoredLimit
    if (hasMaxBytes === true || stored.maxBytes !== NO_MAX_BYTES) return fields.fromJson(stored)
    const connector = stored.connector && withoutMaxBytes(stored.connector)
    return fields.fromJson({ ...withoutMaxBytes(stored), connector })
  },
}

function withoutMaxBytes({ maxBytes: _, ...rest }: StoredLimit): object {
  return rest
}
