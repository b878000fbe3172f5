import { ByteReader } from '../../core/byte-reader.ts'
import { ByteWriter } from '../../core/byte-writer.ts'
import { LEVEL_SHIFT } from '../../core/capabilities.ts'
import type { Incarnation, NodeId } from '../../core/ids.ts'
import type { PeerChannel } from '../../core/ports/peer-transport.ts'

/** Increment on any incompatible change to WIRE.md. */
export const LINK_WIRE_VERSION = 1

export const peerChannels: readonly PeerChannel[] = ['forward', 'interest', 'session', 'retained']

/** The replication channel, opened only if both nodes support it, and never over `SiblingSockets`. */
export const optionalChannel: PeerChannel = 'copies'

/** Returns the libp2p protocol id of a channel's stream. */
export function channelProtocol(channel: PeerChannel): string {
  return `/grapevine/${channel}/${LINK_WIRE_VERSION}`
}

/** The handshake frame that each end sends on every stream of a link, before any channel data. */
export interface Hello {
  readonly wireVersion: number
  /** 8 bytes in hex, chosen by the end that opened the streams. The same on all streams of a link. */
  readonly linkId: string
  readonly incarnation: Incarnation
  readonly cluster: string
  readonly nodeId: NodeId
  /** The sender's protocol level, shifted by `LEVEL_SHIFT`; 0 for a version that does not send them. */
  readonly features: number
}

const HELLO_TYPE = 1
const READY_TYPE = 2
const LINK_ID_BYTES = 8

/** Cluster name and node id must each be at most 255 bytes of UTF-8. */
export function encodeHello(hello: Hello): Uint8Array {
  const writer = new ByteWriter().uint8(hello.wireVersion).uint8(HELLO_TYPE)
  writer.raw(Buffer.from(hello.linkId, 'hex'))
  writer.uint64(hello.incarnation).text(hello.cluster, 1).text(hello.nodeId, 1)
  // Features are little-endian, because older versions read only the first byte of this field.
  writer.uint8(hello.features).uint8(hello.features >> 8)
  writer.uint8(hello.features >> LEVEL_SHIFT)
  return writer.bytes()
}

/** Returns undefined if the frame is not a hello. Trailing fields that a newer version added are ignored. */
export function decodeHello(frame: Uint8Array): Hello | undefined {
  return new ByteReader(frame).readAll(reader => {
    const wireVersion = reader.uint8()
    if (reader.uint8() !== HELLO_TYPE) return undefined
    const linkId = toHex(reader.raw(LINK_ID_BYTES))
    const sender = { incarnation: reader.uint64(), cluster: reader.text(1), nodeId: reader.text(1) }
    const [low = 0, high = 0, level = 0] = reader.rest()
    return { wireVersion, linkId, ...sender, features: low | (high << 8) | (level << LEVEL_SHIFT) }
  })
}

export function encodeReady(): Uint8Array {
  return Uint8Array.of(LINK_WIRE_VERSION, READY_TYPE)
}

export function isReady(frame: Uint8Array): boolean {
  return frame.length === 2 && frame[0] === LINK_WIRE_VERSION && frame[1] === READY_TYPE
}

export function toHex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('hex')
}
