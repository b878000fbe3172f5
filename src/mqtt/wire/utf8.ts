import { Buffer, isUtf8 } from 'node:buffer'

/**
 * True if [start, end) is well-formed UTF-8 without surrogates or U+0000 [MQTT-1.5.4-1] [MQTT-1.5.4-2]. `isStrict` also refuses the
 * other control characters and the non-characters, as section 1.5.4 permits.
 */
export function isMqttString(bytes: Uint8Array, start: number, end: number, isStrict = false): boolean {
  for (let i = start; i < end; i++) {
    const byte = bytes[i] as number
    if (byte >= 0x20 && byte < 0x7f) continue
    if (byte >= 0x80) {
      const rest = bytes.subarray(i, end)
      return isUtf8(rest) && !(isStrict ? hasControlCharacter(rest) : rest.includes(0))
    }
    if (isStrict || byte === 0) return false
  }
  return true
}

/** Finds control characters and non-characters in well-formed UTF-8, without decoding it. */
function hasControlCharacter(bytes: Uint8Array): boolean {
  for (let i = 0; i < bytes.length; i++) {
    const byte = bytes[i] as number
    if (byte < 0x20 || byte === 0x7f) return true
    if (byte === 0xc2 && (bytes[i + 1] as number) < 0xa0) return true // U+0080 to U+009F
    if (byte < 0xef) continue
    const second = bytes[i + 1] as number
    const third = bytes[i + 2] as number
    if (byte === 0xef) {
      if (second === 0xb7 && third >= 0x90 && third <= 0xaf) return true // U+FDD0 to U+FDEF
      if (second === 0xbf && third >= 0xbe) return true // U+FFFE and U+FFFF
    } else if ((second & 0x0f) === 0x0f && third === 0xbf && (bytes[i + 3] as number) >= 0xbe) {
      return true // the last two code points of another plane
    }
  }
  return false
}

/** Decodes [start, end), which must have passed `isMqttString`. */
export function decodeUtf8(bytes: Uint8Array, start: number, end: number): string {
  return asBuffer(bytes).toString('utf8', start, end)
}

/** Returns a Buffer view of the same bytes, without copying. */
export function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
}
