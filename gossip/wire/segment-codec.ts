import { BLOOM_BITS_MAX, SEGMENT_BITS, SEGMENT_POSITIONS, SEGMENT_WORDS } from '../../core/interest-hash.ts'
import { type ByteReader, malformed } from '../../core/byte-reader.ts'
import type { ByteWriter } from '../../core/byte-writer.ts'

export const SEGMENTS_MAX = 2 ** (BLOOM_BITS_MAX - SEGMENT_BITS)
const BITMAP_BYTES = SEGMENT_POSITIONS / 8
/** Sparse segment encoding: the number of set positions and then each position, 2 bytes each. */
const AS_POSITIONS = 0
/** Dense segment encoding: one bit per position, in 32-bit words. */
const AS_BITMAP = 1

/** Scratch space for one dense segment, which is copied as a whole: a large node's start waits for millions of words. */
const bitmap = new Uint8Array(BITMAP_BYTES)
const bitmapView = new DataView(bitmap.buffer)

/** One segment of a Bloom filter's bitmap: 1,024 words of 32 bits, lowest position first. */
export interface Segment {
  readonly index: number
  readonly words: Uint32Array
}

/** Writes a segment as a list of set positions or as a bitmap, whichever is shorter. */
export function encodeSegment(writer: ByteWriter, { index, words }: Segment): void {
  writer.uint32(index)
  let count = 0
  for (let i = 0; i < SEGMENT_WORDS && 2 + 2 * count < BITMAP_BYTES; i++)
    count += bitCount(words[i] as number)
  if (2 + 2 * count < BITMAP_BYTES) {
    writer.uint8(AS_POSITIONS)
    writer.uint16(count)
    for (let i = 0; i < SEGMENT_WORDS; i++) {
      for (let word = (words[i] as number) | 0; word !== 0; word &= word - 1)
        writer.uint16(i * 32 + 31 - Math.clz32(word & -word))
    }
  } else {
    writer.uint8(AS_BITMAP)
    for (let i = 0; i < SEGMENT_WORDS; i++) bitmapView.setUint32(4 * i, words[i] as number)
    writer.raw(bitmap)
  }
}

function bitCount(word: number): number {
  const pairs = word - ((word >>> 1) & 0x55555555)
  const nibbles = (pairs & 0x33333333) + ((pairs >>> 2) & 0x33333333)
  return Math.imul((nibbles + (nibbles >>> 4)) & 0x0f0f0f0f, 0x01010101) >>> 24
}

/** Decodes a count-prefixed list. */
export function decodeSegments(reader: ByteReader): readonly Segment[] {
  const count = reader.uint32()
  if (count > SEGMENTS_MAX) malformed()
  const segments: Segment[] = []
  for (let i = 0; i < count; i++) {
    const index = reader.uint32()
    const form = reader.uint8()
    const words = new Uint32Array(SEGMENT_WORDS)
    if (form === AS_POSITIONS) {
      for (let left = reader.uint16(); left > 0; left--) {
        const position = reader.uint16()
        if (position >= SEGMENT_POSITIONS) malformed()
        words[position >>> 5] = (words[position >>> 5] as number) | (1 << (position & 31))
      }
    } else if (form === AS_BITMAP) {
      bitmap.set(reader.raw(BITMAP_BYTES))
      for (let j = 0; j < SEGMENT_WORDS; j++) words[j] = bitmapView.getUint32(4 * j)
    } else {
      malformed()
    }
    segments.push({ index, words })
  }
  return segments
}
