import { machineOf, UNUSED_SETTING, type Member } from '../../../core/ports/membership.ts'

/**
 * Returns each key whose value differs between nodes, with the nodes grouped by value, largest group first. The fingerprints must not
 * be returned, because a viewer could test guesses of a token against them.
 */
export function settingDifferences(members: readonly Member[]): { key: string; groups: string[][] }[] {
  const nodes = members
    .flatMap(member =>
      member.settings === undefined ? [] : { id: machineOf(member), settings: member.settings },
    )
    .sort((a, b) => Number(a.id > b.id) - Number(a.id < b.id))
  const keys = new Set(nodes.flatMap(({ settings }) => Object.keys(settings)))
  return [...keys].sort().flatMap(key => {
    const byValue = Map.groupBy(nodes, ({ settings }) => settings[key])
    byValue.delete(UNUSED_SETTING)
    const groups = Array.from(byValue.values(), group => group.map(({ id }) => id))
    return groups.length > 1 ? { key, groups: groups.sort((a, b) => b.length - a.length) } : []
  })
}
