const PUBLISH_TYPE = 3
const LENGTH_BYTES_MAX = 4

/** True if the MQTT packets from `start` on include a PUBLISH, even an incomplete one. Reads only fixed headers, and validates nothing. */
export function containsPublish(bytes: Uint8Array, start: number): boolean {
  for (let at = start; at < bytes.length;) {
    if ((bytes[at++] as number) >> 4 === PUBLISH_TYPE) return true
    let remainingLength = 0
    for (let index = 0; index < LENGTH_BYTES_MAX; index++) {
      const byte = bytes[at++] ?? 0
      remainingLength |= (byte & 0x7f) << (7 * index)
      if (byte < 0x80) break
    }
    at += remainingLength
  }
  return false
}
