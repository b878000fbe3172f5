/**
 * The kinds of frame on the "forward" channel (WIRE.md), and the codecs of the simple ones: those that carry at most one number or string,
 * or a client's verbatim packets. Every other frame has a codec of its own in this folder.
 */
import { decodeText, readUint64, writeUint64 } from './frame-fields.ts'

/** Kinds 1 and 18 are reserved. */
export const frameKind = {
  accept: 2,
  resume: 3,
  publish: 4,
  forget: 5,
  refuse: 6,
  tracedPublish: 7,
  trace: 8,
  flush: 9,
  flushed: 10,
  /** QoS 0 publications as verbatim MQTT 3.1.1 packets. */
  packets: 11,
  packets5: 12,
  /** Asks the sender of a forwarded publication to pause its publisher. A `go` frame withdraws the request. */
  hold: 13,
  go: 14,
  /** The client id of the publications that follow on the link. */
  publisher: 15,
  /** Asks the peer to refuse new messages for a subscription. A `hasSpace` frame withdraws the request. */
  noSpace: 16,
  hasSpace: 17,
  /** Asks which waiting messages of a shared subscription the members on the peer could take. A `demand` frame responds. */
  askDemand: 20,
  /** Like `askDemand`, but asks whether any member, connected or not, has space for orphaned messages. */
  askSpace: 21,
  demand: 19,
  /** Follows QoS 0 forwards on the link. A `probed` frame confirms that they have been delivered. */
  probe: 22,
  probed: 23,
  /** Asks the peer to send `discard` to a third node, which has not confirmed a probe. */
  stalled: 24,
  /** Asks the peer to drop a third node's QoS 0 forwards until that node's probe arrives. */
  discard: 25,
} as const

const packetsHead = Uint8Array.of(frameKind.packets)
const packets5Head = Uint8Array.of(frameKind.packets5)

/** Returns the header of a PACKETS frame, one shared array per MQTT version. Verbatim client packets follow it. */
export function headOfPackets(isVersion5: boolean): Uint8Array {
  return isVersion5 ? packets5Head : packetsHead
}

export const PACKETS_OFFSET = 1

/** True for a PACKETS frame of either MQTT version. */
export function hasPackets(frame: Uint8Array): boolean {
  return frame[0] === frameKind.packets || frame[0] === frameKind.packets5
}

/** FORGET: the sender's incarnation is leaving and holds no sessions. */
export function forgetFrame(): Uint8Array {
  return Uint8Array.of(frameKind.forget)
}

const POSITION_BYTES = 9

type PositionKind = 'accept' | 'resume' | 'refuse' | 'flush' | 'flushed' | 'go' | 'probe' | 'probed'

/**
 * Encodes a frame that carries one number: a cumulative sequence (ACCEPT, RESUME), a single sequence (REFUSE, GO)
 * or a token (FLUSH, FLUSHED, PROBE, PROBED).
 */
export function encodePosition(kind: (typeof frameKind)[PositionKind], sequence: number): Uint8Array {
  const frame = new Uint8Array(POSITION_BYTES)
  frame[0] = kind
  writeUint64(frame, 1, sequence)
  return frame
}

/** Inverse of `encodePosition`. Returns undefined if the frame is malformed. */
export function decodePosition(frame: Uint8Array): number | undefined {
  return frame.length === POSITION_BYTES ? readUint64(frame, 1) : undefined
}

/** Encodes a frame that carries one string: a client id (PUBLISHER) or a filter (NO_SPACE, HAS_SPACE). */
export function encodeText(
  kind: (typeof frameKind)['publisher' | 'noSpace' | 'hasSpace'],
  text: string,
): Uint8Array {
  const frame = Buffer.allocUnsafe(1 + Buffer.byteLength(text))
  frame[0] = kind
  frame.write(text, 1)
  return frame
}

/** Returns undefined if the filter is empty or not UTF-8. */
export function decodeFilter(frame: Uint8Array): string | undefined {
  return frame.length === 1 ? undefined : decodeText(frame.subarray(1))
}

/** Returns undefined if the client id is not UTF-8, or exceeds 65,535 bytes, the limit in MQTT and in stored records. */
export function decodePublisher(frame: Uint8Array): string | undefined {
  return frame.length - 1 > 0xffff ? undefined : decodeText(frame.subarray(1))
}
