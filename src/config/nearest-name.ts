/** Longer input is not a misspelling, and comparing it would be slow. */
const NAME_LENGTH_MAX = 200

/**
 * Returns the name that `wrong` most likely stands for: one with a similar spelling, one that starts with it, or the
 * same name in another section (`port` for `mqtt.port`). Returns undefined if none is close.
 */
export function nearestName(wrong: string, names: Iterable<string>): string | undefined {
  if (wrong.length > NAME_LENGTH_MAX) return undefined
  const typed = wrong.toLowerCase()
  const known = Array.from(names, name => ({ name, lower: name.toLowerCase() }))
  let nearest: string | undefined
  // Allow one edit per three letters (at least 1, at most 5): `prot` matches `port`, but `nope` does not.
  let least = Math.min(5, Math.max(1, Math.floor(typed.length / 3))) + 1
  for (const { name, lower } of known) {
    const distance = editDistance(typed, lower)
    if (distance >= least) continue
    least = distance
    nearest = name
  }
  const ownName = typed.slice(typed.lastIndexOf('.') + 1)
  return nearest ?? known.find(({ lower }) => lower.startsWith(typed) || lower.endsWith(`.${ownName}`))?.name
}

/** Counts insertions, deletions, substitutions and swaps of adjacent letters. */
function editDistance(a: string, b: string): number {
  let beforePrevious: number[] = []
  let previous = Array.from({ length: b.length + 1 }, (_, index) => index)
  for (let i = 1; i <= a.length; i++) {
    const current = [i]
    for (let j = 1; j <= b.length; j++) {
      const isSame = a[i - 1] === b[j - 1]
      const isSwapped = i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1]
      current[j] = Math.min(
        (previous[j] ?? 0) + 1,
        (current[j - 1] ?? 0) + 1,
        (previous[j - 1] ?? 0) + (isSame ? 0 : 1),
        isSwapped ? (beforePrevious[j - 2] ?? 0) + 1 : Infinity,
      )
    }
    beforePrevious = previous
    previous = current
  }
  return previous[b.length] ?? 0
}
