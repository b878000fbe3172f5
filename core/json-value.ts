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
