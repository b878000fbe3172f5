export type Fields = Readonly<Record<string, unknown>>

/** Returns undefined if the text is not JSON. */
export function tryParseJson(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}

/** True for an array too. */
export function isObject(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null
}

export function isMapping(value: unknown): value is Fields {
  return isObject(value) && !Array.isArray(value)
}

export function isDeeperThan(value: unknown, levels: number): boolean {
  if (!isObject(value)) return false
  if (levels === 0) return true
  for (const inner of Array.isArray(value) ? value : Object.values(value))
    if (isDeeperThan(inner, levels - 1)) return true
  return false
}
