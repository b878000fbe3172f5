/** The HOLD frame (WIRE.md). */
import { decode, encode, list, struct, text, uint64, type ValueOf } from '../../core/byte-layout.ts'
import { ByteWriter } from '../../core/byte-writer.ts'
import { frameKind } from './forward-frames.ts'

export type Hold = ValueOf<typeof layout>
const layout = struct({ sequence: uint64, filters: list(text) })

export function encodeHold(hold: Hold): Uint8Array {
  return encode(layout, hold, new ByteWriter().uint8(frameKind.hold))
}

/** Returns undefined if the frame is malformed. */
export function decodeHold(frame: Uint8Array): Hold | undefined {
  return decode(layout, frame.subarray(1))
}
