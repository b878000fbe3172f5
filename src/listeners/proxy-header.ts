/**
 * Parser for the PROXY protocol, versions 1 and 2: a header with the client's address that a load balancer sends at the
 * start of a connection (https://www.haproxy.org/download/3.0/doc/proxy-protocol.txt).
 */
import { isIP } from 'node:net'
import { canonicalAddress } from './trusted-proxies.ts'

const START_1 = Buffer.from('PROXY ')
const START_2 = Buffer.from('\r\n\r\n\0\r\nQUIT\n')
/** Maximum length of a version 1 header, including CRLF. */
const BYTES_MAX_1 = 107
const MALFORMED = 'the PROXY header is malformed'

export const UNEXPECTED_PROXY_HEADER =
  'a PROXY protocol header from an address not listed in mqtt.proxyProtocol: add it there if it is a load balancer'

export interface ProxyHeader {
  readonly byteCount: number
  /** `address:port`. Undefined for the proxy's own connections (health checks), and for an unknown or non-TCP client. */
  readonly client: string | undefined
}

export function startsWithProxyHeader(bytes: Buffer): boolean {
  return [START_1, START_2].some(start => start.equals(bytes.subarray(0, start.length)))
}

/** Returns the header, an error message, or undefined if more bytes are needed. */
export function parseProxyHeader(bytes: Buffer): ProxyHeader | string | undefined {
  const start = bytes[0] === START_2[0] ? START_2 : START_1
  const length = Math.min(start.length, bytes.length)
  if (!bytes.subarray(0, length).equals(start.subarray(0, length))) return 'the PROXY header is missing'
  if (length < start.length) return undefined
  return start === START_2 ? parseBinary(bytes) : parseText(bytes)
}

/** Parses a version 1 header: `PROXY TCP4 <source> <destination> <source port> <destination port>`. */
function parseText(bytes: Buffer): ProxyHeader | string | undefined {
  const end = bytes.subarray(0, BYTES_MAX_1).indexOf('\r\n')
  if (end === -1) return bytes.length < BYTES_MAX_1 ? undefined : MALFORMED
  const [, family = '', address = '', , port = ''] = bytes.toString('latin1', 0, end).split(' ')
  const byteCount = end + 2
  if (family === 'UNKNOWN') return { byteCount, client: undefined }
  const source = family === `TCP${isIP(address)}` ? canonicalAddress(address) : undefined
  if (source === undefined || !/^\d{1,5}$/.test(port) || Number(port) > 0xffff) return MALFORMED
  return { byteCount, client: `${source}:${Number(port)}` }
}

/** Parses a version 2 header: signature, version and command, family, length, addresses, ports, TLVs (ignored). */
function parseBinary(bytes: Buffer): ProxyHeader | string | undefined {
  if (bytes.length < 16) return undefined
  const [command, family] = [bytes.readUInt8(12), bytes.readUInt8(13)]
  const byteCount = 16 + bytes.readUInt16BE(14)
  if (command !== 0x20 && command !== 0x21) return MALFORMED
  if (bytes.length < byteCount) return undefined
  const isLocal = command === 0x20
  if (isLocal || (family !== 0x11 && family !== 0x21)) return { byteCount, client: undefined }
  const addressBytes = family === 0x11 ? 4 : 16
  const portAt = 16 + 2 * addressBytes
  if (byteCount < portAt + 4) return MALFORMED
  return {
    byteCount,
    client: `${addressOf(bytes.subarray(16, 16 + addressBytes))}:${bytes.readUInt16BE(portAt)}`,
  }
}

function addressOf(bytes: Buffer): string {
  if (bytes.length === 4) return bytes.join('.')
  // An IPv4-mapped address, from a proxy that listens on IPv6.
  if (bytes.toString('hex', 0, 12) === '00000000000000000000ffff') return bytes.subarray(12).join('.')
  const groups = Array.from({ length: 8 }, (_, index) => bytes.readUInt16BE(2 * index).toString(16))
  return new URL(`http://[${groups.join(':')}]`).hostname.slice(1, -1) // URL compresses the address
}
