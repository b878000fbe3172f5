/** Encodes and parses the JSON objects used for most coordination store values and for the `session` channel's control frames. */
import { isObject, type Fields } from '../../core/json-value.ts'

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })

export function encodeRecord(record: object): Uint8Array {
  return encoder.encode(JSON.stringify(record))
}

/** Parses a JSON object or array; returns undefined for anything else. */
export function parseRecord(value: Uint8Array): Fields | undefined {
  try {
    const parsed: unknown = JSON.parse(decoder.decode(value))
    return isObject(parsed) ? parsed : undefined
  } catch {
    return undefined
  }
}
