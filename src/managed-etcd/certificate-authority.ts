/** Creates CAs and issues the certificates of nodes, in memory. Keys and certificates are PEM text. */
import {
  createHash,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  X509Certificate,
} from 'node:crypto'
import { isIP } from 'node:net'
import { BIT_STRING, der, objectId, SEQUENCE, signCertificate } from '../mesh/sign-certificate.ts'

export interface Credentials {
  readonly cert: string
  readonly key: string
}

export interface CertificateRequest {
  readonly subject: string
  /** The names and addresses for which it is a server certificate, if any. */
  readonly hosts: readonly string[]
  readonly isClient: boolean
  /** The lifetime; by default ten years. */
  readonly days?: number
  /** By default a new key. */
  readonly key?: string
}

export const ETCD_CA_NAME = 'Grapevine etcd CA'
export const TLS_CA_NAME = 'Grapevine TLS CA'

const DAY_MS = 86_400_000
const CA_DAYS = 30 * 365
const NODE_DAYS = 10 * 365

const OCTET_STRING = 0x04
const KEY_ID = 0x80
const DNS_NAME = 0x82
const IP_ADDRESS = 0x87
const TRUE = der(0x01, Buffer.of(0xff))
const SUBJECT_KEY_ID = objectId('551d0e')
const AUTHORITY_KEY_ID = objectId('551d23')
const SUBJECT_ALT_NAME = objectId('551d11')
const EXTENDED_KEY_USAGE = objectId('551d25')
const SERVER_AUTH = objectId('2b06010505070301')
const CLIENT_AUTH = objectId('2b06010505070302')
/** The critical extensions basicConstraints CA:TRUE and keyUsage keyCertSign. */
const CA_EXTENSIONS = [
  der(SEQUENCE, objectId('551d13'), TRUE, der(OCTET_STRING, der(SEQUENCE, TRUE))),
  der(SEQUENCE, objectId('551d0f'), TRUE, der(OCTET_STRING, der(BIT_STRING, Buffer.of(2, 0x04)))),
]

export function createAuthority(name: string, nowMs: number): Credentials {
  const key = createKey()
  const content = {
    subject: name,
    issuer: name,
    publicKey: createPublicKey(key),
    validity: validity(nowMs, CA_DAYS),
    extensions: [
      ...CA_EXTENSIONS,
      der(SEQUENCE, SUBJECT_KEY_ID, der(OCTET_STRING, der(OCTET_STRING, keyId(key)))),
    ],
  }
  return { key, cert: signCertificate(content, createPrivateKey(key)) }
}

/** `authority` must come from `createAuthority`. */
export function issueCertificate(
  authority: Credentials,
  { subject, hosts, isClient, days = NODE_DAYS, key = createKey() }: CertificateRequest,
  nowMs: number,
): Credentials {
  const isServer = hosts.length > 0
  const content = {
    subject,
    issuer: new X509Certificate(authority.cert).subject.replace('CN=', ''),
    publicKey: createPublicKey(key),
    validity: validity(nowMs, days),
    extensions: [
      extension(AUTHORITY_KEY_ID, der(KEY_ID, keyId(authority.key))),
      extension(EXTENDED_KEY_USAGE, ...(isServer ? [SERVER_AUTH] : []), ...(isClient ? [CLIENT_AUTH] : [])),
      ...(isServer ? [extension(SUBJECT_ALT_NAME, ...Array.from(new Set(hosts), alternativeName))] : []),
    ],
  }
  return { key, cert: signCertificate(content, createPrivateKey(authority.key)) }
}

/** etcd checks a peer's certificate against its source address, which is 127.0.0.1 for every IPv4 loopback connection. */
export function voterRequest(nodeId: string, host: string): CertificateRequest {
  return { subject: nodeId, hosts: host.startsWith('127.') ? [host, '127.0.0.1'] : [host], isClient: true }
}

function createKey(): string {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  return privateKey.export({ type: 'pkcs8', format: 'pem' })
}

/** Clients that verify strictly reject a chain without key identifiers. */
function keyId(key: string): Buffer {
  const publicKey = createPublicKey(key).export({ type: 'spki', format: 'der' })
  return createHash('sha256').update(publicKey).digest().subarray(0, 20)
}

/** Backdated, because the clock of another machine may be behind. */
function validity(nowMs: number, days: number): [Date, Date] {
  return [new Date(nowMs - DAY_MS), new Date(nowMs + days * DAY_MS)]
}

function extension(id: Buffer, ...items: readonly Buffer[]): Buffer {
  return der(SEQUENCE, id, der(OCTET_STRING, der(SEQUENCE, ...items)))
}

function alternativeName(host: string): Buffer {
  if (isIP(host) === 0) return der(DNS_NAME, Buffer.from(host))
  if (isIP(host) === 4) return der(IP_ADDRESS, Buffer.from(host.split('.').map(Number)))
  const [head = '', tail = ''] = host
    .split('::')
    .map(half => half.replace(/(\w+):?/g, (_, group: string) => group.padStart(4, '0')))
  return der(IP_ADDRESS, Buffer.from(head.padEnd(32 - tail.length, '0') + tail, 'hex'))
}
