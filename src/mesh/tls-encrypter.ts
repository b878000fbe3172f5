/**
 * Encrypts connections between nodes with Node's TLS 1.3 and multiplexes them with `LeanMuxer` (WIRE.md).
 *
 * Certificates are not verified. After the TLS handshake, each end proves its peer id by signing the session's channel
 * binding (RFC 9266) with its host key.
 */
import { generateKeyPairSync } from 'node:crypto'
import { createSecureContext, connect, TLSSocket, type SecureContext } from 'node:tls'
import { Socket } from 'node:net'
import { once } from 'node:events'
import { Duplex } from 'node:stream'
import { publicKeyFromRaw } from '@libp2p/crypto/keys'
import type {
  ConnectionEncrypter,
  MessageStream,
  PeerId,
  PrivateKey,
  SecureConnectionOptions,
} from '@libp2p/interface'
import { peerIdFromPublicKey } from '@libp2p/peer-id'
import { LeanMuxer, MUXER_PROTOCOL } from './lean-muxer.ts'
import { signCertificate } from './sign-certificate.ts'

const PROTOCOL = '/grapevine/tls/1'
const LABEL = 'EXPORTER-Channel-Binding'
const BINDING_BYTES = 32
const KEY_BYTES = 32
const SIGNATURE_BYTES = 64
const CONFIRMATION_BYTE = Uint8Array.of(1)
const FOREVER = [new Date('2000-01-01T00:00:00Z'), new Date('9999-12-31T23:59:59Z')] as const

type End = 'caller' | 'called'

interface Identity {
  readonly privateKey: PrivateKey
  readonly refuses: (caller: PeerId) => boolean
}

/** `refuses` returns true for peers whose inbound connections must be rejected. */
export function tlsEncrypter(
  refuses: Identity['refuses'],
): (components: Pick<Identity, 'privateKey'>) => ConnectionEncrypter {
  return ({ privateKey }) => {
    let context: SecureContext | undefined
    const secure = async (connection: MessageStream, end: End, options?: SecureConnectionOptions) => {
      // Without maxVersion, Node's --tls-max-v1.2 would leave no usable version.
      context ??= createSecureContext({
        ...throwawayCertificate(),
        minVersion: 'TLSv1.3',
        maxVersion: 'TLSv1.3',
      })
      const socket = takeSocket(connection)
      const tls =
        end === 'caller'
          ? connect({ socket, secureContext: context, rejectUnauthorized: false })
          : new TLSSocket(socket, { isServer: true, secureContext: context })
      // libp2p watches only the underlying socket, so it notices a close by itself but must be told of a TLS error.
      tls.on('error', (error: Error) => connection.abort(error))
      await once(tls, end === 'caller' ? 'secureConnect' : 'secure', options)
      const remotePeer = await identify(tls, end, { privateKey, refuses }, options)
      return {
        connection,
        remotePeer,
        streamMuxer: {
          protocol: MUXER_PROTOCOL,
          createStreamMuxer: (maConn: MessageStream) => new LeanMuxer(maConn, tls, end === 'caller'),
        },
      }
    }
    return {
      protocol: PROTOCOL,
      secureOutbound: (connection, options) => secure(connection, 'caller', options),
      secureInbound: (connection, options) => secure(connection, 'called', options),
    }
  }
}

/** Generates a PEM key and a self-signed certificate. TLS requires one, but peers do not verify it. */
function throwawayCertificate(): { readonly key: string; readonly cert: string } {
  const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  return {
    key: privateKey.export({ type: 'pkcs8', format: 'pem' }),
    cert: signCertificate(
      { subject: 'grapevine', issuer: 'grapevine', publicKey, validity: FOREVER },
      privateKey,
    ),
  }
}

/**
 * Each end sends its public key and its signature of the session: first the caller, then the callee if it accepts. The
 * caller confirms with one byte, so that the callee does not register a connection whose handshake the caller abandoned:
 * when a registered connection closes, `MeshHost` closes all connections to that peer.
 */
async function identify(
  tls: TLSSocket,
  end: End,
  { privateKey, refuses }: Identity,
  options: SecureConnectionOptions = {},
): Promise<PeerId> {
  const binding = tls.exportKeyingMaterial(BINDING_BYTES, LABEL, Buffer.alloc(0))
  const signed = (by: End): Uint8Array => Buffer.concat([Buffer.from(`grapevine ${by} `), binding])
  const prove = async (): Promise<void> => {
    tls.write(Buffer.concat([privateKey.publicKey.raw, await privateKey.sign(signed(end))]))
  }
  if (end === 'caller') await prove()
  const proof = await read(tls, KEY_BYTES + SIGNATURE_BYTES, options)
  const key = publicKeyFromRaw(proof.subarray(0, KEY_BYTES))
  const isProven = await key.verify(signed(end === 'caller' ? 'called' : 'caller'), proof.subarray(KEY_BYTES))
  if (!isProven) throw new Error('the peer’s signature does not match its public key')
  const peerId = peerIdFromPublicKey(key)
  if (options.remotePeer?.equals(peerId) === false) throw new Error(`unexpected peer id ${peerId.toString()}`)
  if (end === 'called') {
    if (refuses(peerId)) throw new Error('the peer is not a cluster member')
    await prove()
    await read(tls, CONFIRMATION_BYTE.length, options)
  } else {
    tls.write(CONFIRMATION_BYTE)
  }
  return peerId
}

/** Reads exactly `bytes` bytes, leaving any multiplexed data that follows unread. */
function read(tls: TLSSocket, bytes: number, { signal }: SecureConnectionOptions): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    const settle = (): void => {
      const chunk: unknown = signal?.aborted === true || tls.destroyed ? undefined : tls.read(bytes)
      if (chunk === null) return // not enough bytes yet
      for (const event of ['readable', 'close']) tls.off(event, settle)
      signal?.removeEventListener('abort', settle)
      if (chunk instanceof Uint8Array && chunk.length === bytes) resolve(chunk)
      else reject(new Error('the peer closed the connection before authenticating'))
    }
    for (const event of ['readable', 'close']) tls.on(event, settle)
    signal?.addEventListener('abort', settle)
  })
}

/**
 * Detaches and returns the connection's underlying socket, on which TLS is fastest. A connection that is not one of
 * libp2p's TCP connections is wrapped in a duplex stream instead.
 */
function takeSocket(connection: MessageStream): Duplex {
  if ('socket' in connection && connection.socket instanceof Socket) {
    const { socket } = connection
    socket.removeAllListeners('data')
    socket.setTimeout(0) // disables libp2p's inactivity timeout; links have their own heartbeat
    return socket
  }
  const duplex = new Duplex({
    read: () => undefined,
    write: (bytes: Uint8Array, _encoding, done) => {
      if (connection.send(bytes)) done()
      else connection.addEventListener('drain', () => done(), { once: true })
    },
  })
  connection.addEventListener('message', ({ data }) => duplex.push(data.subarray()))
  connection.addEventListener('close', () => duplex.destroy())
  return duplex
}
