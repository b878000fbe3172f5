/** Creates the CA and the certificates for mTLS between the nodes and a managed etcd. */
import { createPrivateKey, generateKeyPairSync, X509Certificate, type KeyObject } from 'node:crypto'
import { existsSync } from 'node:fs'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { isIP } from 'node:net'
import { join } from 'node:path'
import { errorMessage, GrapevineError } from '../../core/errors.ts'
import type { Voter } from '../config/etcd-voters.ts'
import { BIT_STRING, der, objectId, SEQUENCE, signCertificate } from '../mesh/sign-certificate.ts'

const CA_NAME = 'Grapevine etcd CA'
const DAY_MS = 86_400_000
const CA_DAYS = 30 * 365
const NODE_DAYS = 10 * 365

const OCTET_STRING = 0x04
const DNS_NAME = 0x82
const IP_ADDRESS = 0x87
const TRUE = der(0x01, Buffer.of(0xff))
const SUBJECT_ALT_NAME = objectId('551d11')
const EXTENDED_KEY_USAGE = objectId('551d25')
const SERVER_AUTH = objectId('2b06010505070301')
const CLIENT_AUTH = objectId('2b06010505070302')
/** The critical extensions basicConstraints CA:TRUE and keyUsage keyCertSign. */
const CA_EXTENSIONS = [
  der(SEQUENCE, objectId('551d13'), TRUE, der(OCTET_STRING, der(SEQUENCE, TRUE))),
  der(SEQUENCE, objectId('551d0f'), TRUE, der(OCTET_STRING, der(BIT_STRING, Buffer.of(2, 0x04)))),
]

/**
 * Creates whatever `dir` lacks: the CA, `voters/NODE` for each voter, and `client` for all other nodes. Overwrites nothing. Returns the
 * folders that it has created. Throws ETCD_FILES_UNUSABLE.
 */
export async function createCertificates(
  dir: string,
  voters: readonly Pick<Voter, 'nodeId' | 'host'>[],
  nowMs: number,
): Promise<string[]> {
  const wanted = [
    ...voters.map(({ nodeId, host }) => ({
      folder: join(dir, 'voters', nodeId),
      subject: nodeId,
      extensions: [
        extension(EXTENDED_KEY_USAGE, SERVER_AUTH, CLIENT_AUTH),
        extension(SUBJECT_ALT_NAME, alternativeName(host)),
      ],
    })),
    {
      folder: join(dir, 'client'),
      subject: 'client',
      extensions: [extension(EXTENDED_KEY_USAGE, CLIENT_AUTH)],
    },
  ]
  const missing = wanted.filter(({ folder }) => !existsSync(join(folder, 'node.pem')))
  try {
    if (missing.length === wanted.length && !existsSync(join(dir, 'ca.pem')))
      await issue(dir, 'ca', { subject: CA_NAME, extensions: CA_EXTENSIONS, nowMs })
    const ca = new X509Certificate(await readFile(join(dir, 'ca.pem')))
    const caKey = createPrivateKey(await readFile(join(dir, 'ca.key')))
    if (ca.subject !== `CN=${CA_NAME}` || !ca.checkPrivateKey(caKey))
      throw new Error('ca.pem and ca.key are not a CA that this command created')
    for (const { folder, ...content } of missing) {
      await issue(folder, 'node', { ...content, nowMs }, caKey)
      await writeFile(join(folder, 'ca.pem'), ca.toString())
    }
  } catch (error) {
    throw new GrapevineError(
      'ETCD_FILES_UNUSABLE',
      `cannot create certificates in ${dir} (${errorMessage(error)}); use a new directory, or the one with the cluster's ca.pem and ca.key`,
    )
  }
  return missing.map(({ folder }) => folder)
}

/** Writes `NAME.key` and `NAME.pem`. Without `caKey`, the certificate is the self-signed CA. */
async function issue(
  folder: string,
  name: string,
  { nowMs, ...content }: { subject: string; extensions: readonly Buffer[]; nowMs: number },
  caKey?: KeyObject,
): Promise<void> {
  const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  const days = caKey === undefined ? CA_DAYS : NODE_DAYS
  // Backdated, because the clock of another machine may be behind.
  const validity = [new Date(nowMs - DAY_MS), new Date(nowMs + days * DAY_MS)] as const
  const pem = signCertificate({ ...content, issuer: CA_NAME, publicKey, validity }, caKey ?? privateKey)
  const key = privateKey.export({ type: 'pkcs8', format: 'pem' })
  await mkdir(folder, { recursive: true })
  await writeFile(join(folder, `${name}.key`), key, { flag: 'wx', mode: 0o600 })
  await writeFile(join(folder, `${name}.pem`), pem, { flag: 'wx' })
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
