/**
 * gRPC calls for code that cannot afford to load the etcd client. The lease thread evaluates the source of `etcdConnect` and `etcdCall`, so
 * they must not refer to anything else in this module.
 */
import type { ClientHttp2Session } from 'node:http2'
import type { EtcdAccess } from './etcd-access.ts'

export interface EtcdTarget {
  readonly url: string
  readonly tls: EtcdAccess['tls']
  readonly token?: string | undefined
}

/** Makes one call on a connection of its own. */
export async function etcdRequest(
  target: EtcdTarget,
  method: string,
  message: Uint8Array,
  timeoutMs: number,
): Promise<Buffer> {
  const session = etcdConnect(target)
  try {
    return await etcdCall(session, target, { method, message, timeoutMs })
  } finally {
    session.destroy()
  }
}

export function etcdConnect({ url, tls }: EtcdTarget): ClientHttp2Session {
  const [ca, cert, key] = [tls?.rootCertificate, tls?.certChain, tls?.privateKey].map(
    pem => pem && Buffer.from(pem),
  )
  const session = process.getBuiltinModule('node:http2').connect(url, { ca, cert, key })
  // The calls on the connection report its errors.
  return session.on('error', () => undefined)
}

/** `method` is for example `KV/Txn`; `message` and the response are protobuf messages. Rejects on any failure. */
export function etcdCall(
  session: ClientHttp2Session,
  { url, token }: EtcdTarget,
  { method, message, timeoutMs }: { method: string; message: Uint8Array; timeoutMs: number },
): Promise<Buffer> {
  const HEADER_BYTES = 5
  return new Promise((resolve, reject) => {
    const timeout = AbortSignal.timeout(Math.ceil(timeoutMs))
    timeout.onabort = () => reject(new Error(`${url} did not respond in time`))
    const stream = session.request({
      ':method': 'POST',
      ':path': `/etcdserverpb.${method}`,
      'content-type': 'application/grpc',
      te: 'trailers',
      hasleader: 'true',
      ...(token !== undefined && { token }),
    })
    let received = Buffer.alloc(0)
    stream.on('data', (chunk: Buffer) => {
      received = Buffer.concat([received, chunk])
      if (received.length >= HEADER_BYTES && received.length >= HEADER_BYTES + received.readUInt32BE(1))
        resolve(received.subarray(HEADER_BYTES))
    })
    stream.on('error', reject)
    stream.on('close', () => reject(new Error(`${url} refused ${method}`)))
    const header = Buffer.alloc(HEADER_BYTES)
    header.writeUInt32BE(message.length, 1)
    stream.end(Buffer.concat([header, message]))
  })
}
