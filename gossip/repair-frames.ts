import { ByteWriter } from '../core/byte-writer.ts'
import {
  encodePatterns,
  encodeRepairBegin,
  encodeRepairEnd,
  encodeSegments,
} from './wire/interest-frame-codec.ts'
import type { InterestRepair } from './local-interest.ts'

/** Lazily encodes the frames of a repair, in order. A frame is valid only until the next one is requested. */
export function* repairFrames({ summary, segments, patterns }: InterestRepair): Generator<Uint8Array, void> {
  yield encodeRepairBegin({ ...summary, segments: segments.length, hasPatterns: patterns !== undefined })
  const buffer = new ByteWriter()
  for (let at = 0; at < segments.length;) {
    const { frame, next } = encodeSegments(segments, at, buffer)
    at = next
    yield frame
  }
  for (let at = 0; patterns !== undefined && at < patterns.length;) {
    const { frame, next } = encodePatterns(patterns, at)
    at = next
    yield frame
  }
  yield encodeRepairEnd()
}
