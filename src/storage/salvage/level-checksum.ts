import { crc32c } from '@node-rs/crc32'

const MASK_DELTA = 0xa282ead8
/** CRC-32C, with its bits reversed. */
const POLYNOMIAL = 0x82f63b78

/** LevelDB masks its CRCs, so that data with embedded CRCs can be checksummed safely. */
function masked(crc: number): number {
  return (((crc >>> 15) | (crc << 17)) + MASK_DELTA) >>> 0
}

export function unmasked(checksum: number): number {
  const rotated = (checksum - MASK_DELTA) >>> 0
  return ((rotated >>> 17) | (rotated << 15)) >>> 0
}

export function checksumOf(data: Uint8Array): number {
  return masked(crc32c(data))
}

/**
 * Corrects `data` in place and returns true if at most one bit of it or of its stored checksum has flipped. A CRC is linear, so the
 * difference between the stored and the actual CRC depends only on the position of that bit.
 */
export function correctBit(data: Buffer, checksum: number): boolean {
  const inChecksum = checksumOf(data) ^ checksum
  if ((inChecksum & (inChecksum - 1)) === 0) return true
  const difference = crc32c(data) ^ unmasked(checksum)
  let effect = 1
  for (let bit = 8 * data.length - 1; bit >= 0; bit--) {
    effect = shift(effect)
    if (effect !== difference) continue
    data.writeUInt8(data.readUInt8(bit >>> 3) ^ (1 << (bit & 7)), bit >>> 3)
    return true
  }
  return false
}

/** Returns the length of the shortest non-empty prefix of `data` that is followed by its own checksum, if there is one. */
export function findChecksum(data: Buffer): number | undefined {
  let crc = -1
  for (let length = 1; length + 4 <= data.length; length++) {
    crc ^= data[length - 1] as number
    for (let bit = 0; bit < 8; bit++) crc = shift(crc)
    if (masked(~crc) === data.readUInt32LE(length)) return length
  }
  return undefined
}

function shift(crc: number): number {
  return (crc >>> 1) ^ (-(crc & 1) & POLYNOMIAL)
}
