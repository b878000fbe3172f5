/**
 * Partitions of a durable queue. Publishers and consumers see one queue; internally each partition is a separate queue:
 * a session with its own name and id, on any node.
 *
 * After a resize the old partitions remain at least until they are empty and every running node has switched to the new ones. Each
 * publication carries the resize number that its node was using; that number selects the old or the new partitions.
 */
import type { DiskShare } from '../disk-share.ts'
import type { QueueCounters, QueueDeclaration, QueueGeneration, QueuePart } from '../ports/queues.ts'

const MARK = '#'
/** An upper bound that is greater than any resize number. JSON cannot encode Infinity. */
const ALL = Number.MAX_SAFE_INTEGER

/** Returns a queue's partitions, old generation first. A queue that was never partitioned is its own only partition. */
export function partsOf(declaration: QueueDeclaration): readonly QueueDeclaration[] {
  const { partitions = 1, resizeNumber = 0, older, ordered = false } = declaration
  const now = { partitions, resizeNumber }
  if (older === undefined) return partitionsIn(declaration, now, { from: 0, to: ALL })
  const isHeld = ordered && older.open.length > 0
  return [
    ...partitionsIn(declaration, older, { from: 0, to: resizeNumber }).filter(
      ({ part }) => part !== undefined && older.kept.includes(part.index),
    ),
    ...partitionsIn(declaration, now, { from: resizeNumber, to: ALL }, isHeld),
  ]
}

function partitionsIn(
  of: QueueDeclaration,
  {
    partitions: count,
    resizeNumber,
    open,
  }: Pick<QueueGeneration, 'partitions' | 'resizeNumber'> & Partial<QueueGeneration>,
  span: Pick<QueuePart, 'from' | 'to'>,
  isHeld = false,
): readonly QueueDeclaration[] {
  const isPlain = count === 1 && resizeNumber === 0
  if (isPlain && span.to === ALL) return [of]
  return Array.from({ length: count }, (_, index) => {
    const label = resizeNumber === 0 ? String(index) : `${resizeNumber}.${index}`
    const isOver = open?.includes(index) === false
    const part = { of, label, index, count, resizeNumber, ...span, isHeld, isOver }
    if (isPlain) return { ...of, part }
    return {
      ...of,
      name: of.name + MARK + label,
      id: `${of.id}.${label}`,
      former: of.former?.map(id => `${id}.${label}`),
      maxBytes: of.maxBytes && Math.ceil(of.maxBytes / count),
      part,
    }
  })
}

/** Returns the current size limit of one of `partsOf`: its part of `maxBytes`, or else of the queue's share of the disk. */
export function partitionBytesMax({ maxBytes, part }: QueueDeclaration, diskShare: DiskShare): number {
  return maxBytes ?? Math.ceil(diskShare.bytesMax(diskShare.floors.queueBytes) / (part?.count ?? 1))
}

/** True if a restored coordination store gave two resizes the same number. Their partitions are unrelated, but have the same names. */
export function areRivalResizes(a: QueueDeclaration, b: QueueDeclaration): boolean {
  return a.resizeNumber === b.resizeNumber && a.resizeId !== b.resizeId
}

/** Adds up the counters of partitions. Older releases omit some counters. */
export function sumCounters(all: readonly (Partial<QueueCounters> | undefined)[]): QueueCounters {
  const sum = { done: 0, refused: 0, deadLetters: 0, dropped: 0, expired: 0 }
  for (const name of Object.keys(sum) as (keyof QueueCounters)[])
    for (const counters of all) sum[name] += counters?.[name] ?? 0
  return sum
}

export function queueOfPartition(name: string): string {
  return name.split(MARK, 1)[0] as string
}

/** Prefix of a `partitionRoute`. No shared-subscription group name can contain `#` [MQTT-4.8.2-2]. */
const ROUTE_MARK = '#'

/**
 * Returns the shared-subscription group name under which a node announces a partition's filters, so that peers forward only that
 * partition's messages. Undefined for client sessions and a queue's original, unpartitioned session, whose filters are announced normally.
 */
export function partitionRoute(declaration: QueueDeclaration | undefined): string | undefined {
  if (declaration?.part === undefined || declaration.name === declaration.part.of.name) return undefined
  const { index, count } = declaration.part
  return `${ROUTE_MARK}${declaration.name} ${index} ${count} ${declaration.ordered === true ? 1 : 0}`
}

export function isPartitionRoute(group: string): boolean {
  return group.startsWith(ROUTE_MARK)
}

/** Returns the name of the partition that has this `partitionRoute`. */
export function partitionOfRoute(group: string): string {
  return group.slice(ROUTE_MARK.length, group.indexOf(' '))
}

/** The fields, encoded by `partitionRoute`, that decide whether a message hashes to a partition. */
export type PartitionShare = Pick<QueuePart, 'index' | 'count'> & { readonly isOrdered: boolean }

export function shareOfRoute(group: string): PartitionShare {
  const [, index, count, isOrdered] = group.split(' ')
  return { index: Number(index), count: Number(count), isOrdered: isOrdered === '1' }
}
