/**
 * The cluster token holds everything that `join` needs, including the only copies of the CA keys. Its text is one line,
 * `grapevine-token.VERSION.CONTENT.CHECKSUM`: the content is JSON in base64url, and the checksum is the content's SHA-256 in hex.
 */
import { hash, randomBytes, X509Certificate } from 'node:crypto'
import { decodeText } from '../../core/decode-text.ts'
import { GrapevineError, systemErrorCode } from '../../core/errors.ts'
import { setupFailed } from '../errors.ts'
import { readBounded } from '../../src/config/read-bounded.ts'
import {
  createAuthority,
  ETCD_CA_NAME,
  TLS_CA_NAME,
  type Credentials,
} from '../../src/managed-etcd/certificate-authority.ts'
import { io } from '../io.ts'

export interface ClusterToken {
  readonly cluster: string
  /** The voters at the time of `init`. */
  readonly voters: readonly string[]
  /** The admin token at the time of `init`. */
  readonly adminToken: string
  /** Additional names for every node's TLS certificate. Absent from the tokens of release 0.4.0. */
  readonly tlsNames?: readonly string[]
  /** `tls` signs the certificates for MQTT and the admin API, which must give no access to etcd. */
  readonly authorities: { readonly etcd: Credentials; readonly tls: Credentials }
}

const PREFIX = 'grapevine-token'
const VERSION = '1'
const FILE_BYTES_MAX = 65_536

export function createToken(cluster: string, voters: readonly string[], nowMs: number): ClusterToken {
  return {
    cluster,
    voters,
    adminToken: randomBytes(24).toString('hex'),
    authorities: {
      etcd: createAuthority(ETCD_CA_NAME, nowMs),
      tls: createAuthority(TLS_CA_NAME, nowMs),
    },
  }
}

export function encodeToken(token: ClusterToken): string {
  const content = Buffer.from(JSON.stringify(token)).toString('base64url')
  return `${PREFIX}.${VERSION}.${content}.${hash('sha256', content)}\n`
}

/** Reads a file or pipe, ignoring white space. Throws CLUSTER_TOKEN_INVALID, whose message never quotes the token. */
export async function readToken(file: string): Promise<ClusterToken> {
  if (file.includes(`${PREFIX}.${VERSION}.ey`))
    throw invalid('--token-file takes the name of a file, not the token itself')
  // Under `sudo -u`, the pipe belongs to another user and cannot be opened again by name.
  const source = file === '/dev/stdin' ? io().stdin : file
  const bytes = await readBounded(source, FILE_BYTES_MAX).catch((error: unknown) => {
    throw invalid(`${file} cannot be read (${String(systemErrorCode(error))}); check its path and owner`)
  })
  const [prefix, version = '', content = '', ...checksum] = textOf(bytes).replace(/\s/g, '').split('.')
  if (prefix !== PREFIX)
    throw invalid(`${file} is not a cluster token; use the file that "grapevine init" wrote`)
  if (/^\d+$/.test(version) && version !== VERSION)
    throw invalid(`${file} was written by a newer Grapevine; upgrade this machine`)
  if (version !== VERSION || checksum.join() !== hash('sha256', content))
    throw invalid(`${file} is truncated or damaged; copy it again`)
  return JSON.parse(Buffer.from(content, 'base64url').toString()) as ClusterToken
}

/** Throws SETUP_FAILED if the clock is so far behind that new certificates would expire early, or at once. */
export function checkClock({ authorities }: ClusterToken, nowMs: number): void {
  if (nowMs < new X509Certificate(authorities.etcd.cert).validFromDate.getTime())
    throw setupFailed(
      `the time here, ${new Date(nowMs).toISOString()}, is over a day before the token was created; set the clock`,
    )
}

/** Empty for an oversized or binary file. */
function textOf(bytes: Uint8Array = new Uint8Array()): string {
  try {
    return decodeText(bytes)
  } catch {
    return ''
  }
}

function invalid(message: string): GrapevineError {
  return new GrapevineError('CLUSTER_TOKEN_INVALID', message)
}
