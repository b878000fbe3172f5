/** The frames that keep QoS 0 messages in order (WIRE.md). */
import { decode, encode, struct, text, uint64, type ValueOf } from '../../core/byte-layout.ts'
import { ByteWriter } from '../../core/byte-writer.ts'
import { frameKind } from './forward-frames.ts'

/** The other end of a stalled link, and the probe that follows the overtaken forwards on that link. */
type StalledLink = ValueOf<typeof layout>
const layout = struct({ nodeId: text, incarnation: uint64, token: uint64 })

export function isOrderFrame(kind: number | undefined): boolean {
  return kind !== undefined && kind >= frameKind.probe && kind <= frameKind.discard
}

export function encodeStalledLink(
  kind: (typeof frameKind)['stalled' | 'discard'],
  link: StalledLink,
): Uint8Array {
  return encode(layout, link, new ByteWriter().uint8(kind))
}

/** Returns undefined if the frame is malformed. */
export function decodeStalledLink(frame: Uint8Array): StalledLink | undefined {
  return decode(layout, frame.subarray(1))
}
