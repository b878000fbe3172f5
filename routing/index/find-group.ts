import type { SharedTarget } from '../../core/ports/routing.ts'

/** A longer list is indexed, because a message is looked up in it once for each of its groups. */
const SCANNED_MAX = 16

const indexes = new WeakMap<readonly SharedTarget[], ReadonlyMap<string, SharedTarget>>()

export function isSame(one: SharedTarget, other: SharedTarget): boolean {
  return one.group === other.group && one.filter === other.filter
}

/** Finds a shared subscription in a match result. The list must never change afterwards. */
export function findGroup<Group extends SharedTarget>(
  groups: readonly Group[],
  target: SharedTarget,
): Group | undefined {
  if (groups.length <= SCANNED_MAX) return groups.find(group => isSame(group, target))
  const index = indexes.getOrInsertComputed(groups, () => new Map(groups.map(each => [keyOf(each), each])))
  return index.get(keyOf(target)) as Group | undefined
}

/** No group name contains a slash [MQTT-4.8.2-2]. */
function keyOf({ group, filter }: SharedTarget): string {
  return `${group}/${filter}`
}
