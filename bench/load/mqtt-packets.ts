/** Encodes the MQTT packets other than PUBLISH that the load generator sends. */

/** 4 is MQTT 3.1.1, 5 is MQTT 5.0. */
export type ProtocolVersion = 4 | 5

/** The variable byte integer that follows a packet's first byte [MQTT5 1.5.5]. */
export function encodeRemainingLength(length: number): Buffer {
  const bytes: number[] = []
  let rest = length
  do {
    const low = rest % 128
    rest = Math.floor(rest / 128)
    bytes.push(rest > 0 ? low | 0x80 : low)
  } while (rest > 0)
  return Buffer.from(bytes)
}

export interface ConnectOptions {
  version: ProtocolVersion
  clientId: string
  /** False requests a persistent session; in MQTT 5, with a session expiry of one hour. */
  cleanSession: boolean
  /** The user name, which is also sent as the password. */
  user?: string | undefined
  will?: { topic: string; payload: string; retain?: boolean } | undefined
  /** Default: 0, so that idle clients need no pings. */
  keepAliveSeconds?: number
}

export function encodeConnect(options: ConnectOptions): Buffer {
  const { version, clientId, cleanSession, user, will, keepAliveSeconds = 0 } = options
  const willFlags = will?.retain === true ? 0x2c : 0x0c
  const flags = (cleanSession ? 0x02 : 0x00) | (user === undefined ? 0x00 : 0xc0) | (will ? willFlags : 0x00)
  const expiry = version === 5 && !cleanSession ? Buffer.from([5, 0x11, 0, 0, 0x0e, 0x10]) : Buffer.from([0])
  return packet(
    0x10,
    string('MQTT'),
    Buffer.from([version, flags, keepAliveSeconds >> 8, keepAliveSeconds & 0xff]),
    version === 5 ? expiry : Buffer.alloc(0),
    string(clientId),
    ...(will ? [Buffer.alloc(version === 5 ? 1 : 0), string(will.topic), string(will.payload)] : []),
    ...(user === undefined ? [] : [string(user), string(user)]),
  )
}

/** Which nodes must know a subscription before SUBACK is sent. These are the `suback-barrier` user property values that the bench uses. */
export type SubackBarrier = 'local' | 'quorum' | 'all'

/** Encodes a SUBSCRIBE with packet identifier 1. `barrier` applies to MQTT 5 only. */
export function encodeSubscribe(
  version: ProtocolVersion,
  filters: string | readonly string[],
  qos: 0 | 1 | 2,
  barrier?: SubackBarrier,
): Buffer {
  const userProperty =
    barrier === undefined
      ? Buffer.alloc(0)
      : Buffer.concat([Buffer.from([0x26]), string('suback-barrier'), string(barrier)])
  const properties =
    version === 5
      ? Buffer.concat([encodeRemainingLength(userProperty.length), userProperty])
      : Buffer.alloc(0)
  const entries = [filters].flat().flatMap(filter => [string(filter), Buffer.from([qos])])
  return packet(0x82, Buffer.from([0, 1]), properties, ...entries)
}

/** A normal DISCONNECT; both versions allow the two-byte form. */
export const disconnectPacket: Buffer = Buffer.from([0xe0, 0])

export const pingreqPacket: Buffer = Buffer.from([0xc0, 0])

/** First bytes of the four-byte acknowledgement packets (PUBREL has its reserved flag set). */
export const acknowledgementHead = { puback: 0x40, pubrec: 0x50, pubrel: 0x62, pubcomp: 0x70 } as const

/** Writes a four-byte PUBACK, PUBREC, PUBREL or PUBCOMP and returns the next offset. */
export function writeAcknowledgement(bytes: Buffer, at: number, head: number, packetId: number): number {
  bytes[at] = head
  bytes[at + 1] = 2
  bytes[at + 2] = packetId >> 8
  bytes[at + 3] = packetId & 0xff
  return at + 4
}

function packet(head: number, ...parts: Buffer[]): Buffer {
  const body = Buffer.concat(parts)
  return Buffer.concat([Buffer.from([head]), encodeRemainingLength(body.length), body])
}

function string(text: string): Buffer {
  const bytes = Buffer.from(text)
  const length = Buffer.alloc(2)
  length.writeUInt16BE(bytes.length)
  return Buffer.concat([length, bytes])
}
