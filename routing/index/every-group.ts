/**
 * A forwarding target that means all shared subscriptions of a node, except those to which the sender has already dispatched the message.
 *
 * Its group name is empty, which is invalid for a real group [MQTT-4.8.2-1]. Its filter lists the exclusions, separated
 * by characters that neither a group nor a filter can contain [MQTT-1.5.4-2].
 */
import type { SharedTarget } from '../../core/ports/routing.ts'

const WITHIN = '\0'
const BETWEEN = '\0\0'
/** Maximum length of a string on the wire. */
const BYTES_MAX = 65_535

export const everyGroup: SharedTarget = { group: '', filter: '' }

/** Returns a target for all groups but `groups`. A list over `BYTES_MAX` excludes none, at the risk of duplicates. */
export function everyGroupBut(groups: readonly SharedTarget[]): SharedTarget {
  if (groups.length === 0) return everyGroup
  const filter = groups.map(nameOf).join(BETWEEN)
  return Buffer.byteLength(filter) > BYTES_MAX ? everyGroup : { group: '', filter }
}

export function isEveryGroup({ group }: SharedTarget): boolean {
  return group === everyGroup.group
}

/** Returns the groups that the every-group target does not exclude. */
export function includedIn<Group extends SharedTarget>(
  { filter }: SharedTarget,
  groups: readonly Group[],
): readonly Group[] {
  if (filter === '') return groups
  const excluded = new Set(filter.split(BETWEEN))
  return groups.filter(group => !excluded.has(nameOf(group)))
}

function nameOf({ group, filter }: SharedTarget): string {
  return group + WITHIN + filter
}
