import type { LocalGroup } from '../../core/ports/routing.ts'
import { announcedMembers, offlineFilter } from '../../core/shared-members.ts'
import { type ByteReader, malformed } from '../../core/byte-reader.ts'
import type { ByteWriter } from '../../core/byte-writer.ts'

/** A wildcard filter, wildcard summary, shared subscription or queue partition filter, with its number of members on one node. */
export interface Pattern {
  /** A shared subscription's group name, a queue partition's `partitionRoute` or a `summaryGroup`; empty for an ordinary filter. */
  readonly group: string
  readonly filter: string
  /** Announced number of group members, or 1 for a non-shared filter; 0 means that the pattern is removed. */
  readonly members: number
}

/**
 * Returns the two patterns that announce a shared subscription or queue partition filter (WIRE.md). The first has the number of connected
 * members. If all members are offline or stalled, that number is raised by 1, and the second, under `offlineFilter`, has the number of
 * members instead of 0. Large numbers are rounded down.
 */
export function groupPatterns({
  group,
  filter,
  members,
  connected,
  isStalled,
}: LocalGroup): readonly Pattern[] {
  const isOffline = members > 0 && (connected === 0 || isStalled === true)
  return [
    { group, filter, members: announcedMembers(connected) + (isOffline ? 1 : 0) },
    { group, filter: offlineFilter(filter), members: isOffline ? announcedMembers(members) : 0 },
  ]
}

/** The number of bytes that `encodePattern` writes. */
export function patternBytes({ group, filter }: Pattern): number {
  return 4 + 2 + 2 + Buffer.byteLength(group) + Buffer.byteLength(filter)
}

export function encodePattern(writer: ByteWriter, { group, filter, members }: Pattern): void {
  writer.uint32(members)
  writer.text(group)
  writer.text(filter)
}

/** Decodes a count-prefixed list. */
export function decodePatterns(reader: ByteReader): readonly Pattern[] {
  return reader.list(() => {
    const members = reader.uint32()
    const group = reader.text()
    const filter = reader.text()
    if (filter === '' || group.includes('/') || (group === '' && members > 1)) malformed()
    return { group, filter, members }
  }, reader.uint32())
}
