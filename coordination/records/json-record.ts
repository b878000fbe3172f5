/** Encodes and parses the JSON objects used for most coordination store values and for the `session` channel's control frames. */

export type Fields = Readonly<Record<string, unknown>>

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })

export function encodeRecord(record: object): Uint8Array {
  return encoder.encode(JSON.stringify(record))
}

/** Parses a JSON object or array; returns undefined for anything else. */
export function parseRecord(value: Uint8Array): Fields | undefined {
  try {
    const parsed: unknown = JSON.parse(decoder.decode(value))
    return isFields(parsed) ? parsed : undefined
  } catch {
    return undefined
  }
}

export function isFields(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null
}

/** True if the value is a safe integer ≥ 0. */
export function isCount(value: unknown): value is number {
  return typeof value === 'number' && Number.isSafeInteger(value) && value >= 0
}
