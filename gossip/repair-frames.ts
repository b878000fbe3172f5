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
  yield* encodeSegments(segments)
  yield* encodePatterns(patterns ?? [])
  yield encodeRepairEnd()
}
