/** The HOLD frame (WIRE.md). */
import { ByteReader } from '../../core/byte-reader.ts'
import { ByteWriter } from '../../core/byte-writer.ts'
import type { HoldFilters } from '../../core/ports/routing.ts'
import { frameKind } from './forward-codec.ts'

export interface Hold {
  readonly sequence: number
  readonly filters: HoldFilters
}

export function encodeHold({ sequence, filters }: Hold): Uint8Array {
  const writer = new ByteWriter().uint8(frameKind.hold).uint64(sequence)
  for (const filter of filters) writer.text(filter)
  return writer.bytes()
}

/** Returns undefined if the frame is malformed. */
export function decodeHold(frame: Uint8Array): Hold | undefined {
  return new ByteReader(frame.subarray(1)).readAll(reader => ({
    sequence: reader.uint64(),
    filters: reader.list(() => reader.text()),
  }))
}
