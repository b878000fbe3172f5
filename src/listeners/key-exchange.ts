import { Duplex } from 'node:stream'
import { connect } from 'node:tls'
import { nodeTlsSetting } from './tls-policy.ts'

const SESSION_ID_OFFSET = 43
const SUPPORTED_GROUPS = 10

/** OpenSSL's group names by TLS code, in order of preference: post-quantum groups, then the cheapest. */
const GROUPS = new Map([
  [0x11ec, 'X25519MLKEM768'],
  [0x11eb, 'SecP256r1MLKEM768'],
  [0x11ed, 'SecP384r1MLKEM1024'],
  [0x001d, 'X25519'],
  [0x0017, 'P-256'],
  [0x0018, 'P-384'],
  [0x001e, 'X448'],
  [0x0019, 'P-521'],
  [0x0100, 'ffdhe2048'],
  [0x0101, 'ffdhe3072'],
  [0x0102, 'ffdhe4096'],
  [0x0103, 'ffdhe6144'],
  [0x0104, 'ffdhe8192'],
])

/**
 * Returns the `ecdhCurve` for Node's TLS, or undefined to keep the default. OpenSSL 3.5 ranks its groups in tiers, and demands a second
 * ClientHello unless the key share is from the best tier that the client supports. This list has the same groups in a single tier.
 */
export async function keyExchangeGroups(): Promise<string | undefined> {
  if (nodeTlsSetting() !== undefined) return undefined
  const enabled = await defaultClientHello().then(supportedGroups, (): number[] => [])
  if (enabled.length === 0 || !enabled.every(code => GROUPS.has(code))) return undefined
  return [...GROUPS].flatMap(([code, name]) => (enabled.includes(code) ? name : [])).join(':')
}

/** Node has no API for the groups that OpenSSL's configuration enables, but a ClientHello lists them. */
function defaultClientHello(): Promise<Buffer> {
  const { promise, resolve, reject } = Promise.withResolvers<Buffer>()
  const socket = new Duplex({ read: () => undefined, write: resolve })
  const client = connect({ socket, ca: [] }).on('error', reject)
  return promise.finally(() => client.destroy())
}

function supportedGroups(hello: Buffer): number[] {
  let at = SESSION_ID_OFFSET
  at += 1 + hello.readUInt8(at)
  at += 2 + hello.readUInt16BE(at) // cipher suites
  at += 1 + hello.readUInt8(at) // compression methods
  for (at += 2; at < hello.length; at += 4 + hello.readUInt16BE(at + 2)) {
    if (hello.readUInt16BE(at) !== SUPPORTED_GROUPS) continue
    const list = hello.subarray(at + 6)
    return Array.from({ length: hello.readUInt16BE(at + 4) / 2 }, (_, index) => list.readUInt16BE(2 * index))
  }
  return []
}
