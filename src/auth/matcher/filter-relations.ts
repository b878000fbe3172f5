/** Relations between two valid topic filters, each given as its levels. */
import { levelsOverlap } from '../../../core/topic.ts'

/** True if some topic matches both filters. */
export function overlap(a: readonly string[], b: readonly string[]): boolean {
  return !isHidden(a[0], b[0]) && !isHidden(b[0], a[0]) && levelsOverlap(a, b)
}

/** True only if every topic that matches `narrow` also matches `wide`. It does not detect that `+/#` covers `#`. */
export function covers(wide: readonly string[], narrow: readonly string[]): boolean {
  if (isHidden(wide[0], narrow[0])) return false
  for (let i = 0; ; i++) {
    const [one, other] = [wide[i], narrow[i]]
    if (one === '#') return true
    if (one === undefined || other === undefined) return one === other
    if (other === '#' || (one !== '+' && one !== other)) return false
  }
}

/** Returns the filter for the topics that match both of two overlapping filters. */
export function intersection(a: readonly string[], b: readonly string[]): string[] {
  const levels: string[] = []
  for (const [i, level] of a.entries()) {
    const other = b[i]
    if (level === '#') return [...levels, ...b.slice(i)]
    if (other === '#') return [...levels, ...a.slice(i)]
    levels.push(level === '+' ? (other ?? level) : level)
  }
  return levels
}

/** True if `wildcard` is `#` or `+` and `level` begins with $. As first levels, these never match [MQTT-4.7.2-1]. */
function isHidden(wildcard: string | undefined, level: string | undefined): boolean {
  return (wildcard === '#' || wildcard === '+') && level?.startsWith('$') === true
}
