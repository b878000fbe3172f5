import { once } from 'node:events'
import { connect as connectTcp, type Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { connect as connectTls, type ConnectionOptions, type TLSSocket } from 'node:tls'
import type { ByteStream } from '../../../core/ports/byte-stream.ts'
import { listen } from '../../../src/listeners/listen.ts'
import type {
  ListenAddress,
  Listener,
  ListenerComponents,
  TlsOptions,
} from '../../../src/listeners/listener.ts'
import { testComponents } from '../support/components.ts'

export const VERSIONS = ['TLSv1.2', 'TLSv1.3'] as const
/** A client that only Node's TLS can serve. */
export const CBC_ONLY = { maxVersion: 'TLSv1.2', ciphers: 'ECDHE-ECDSA-AES128-SHA' } as const

interface Served {
  readonly stream: ByteStream
  readonly closed: Promise<{ readonly received: string; readonly error: string | undefined }>
}

export interface EchoListener {
  readonly listener: Listener
  readonly port: number
  readonly served: readonly Served[]
  /** `cause: detail` of each connection that ended before it was served. */
  readonly failures: readonly string[]
  close(): Promise<void>
}

/** Starts a TLS listener that echoes its input, and stops reading while its output is backed up. */
export async function startEcho(
  tls: TlsOptions,
  more: Partial<ListenAddress> = {},
  components: Partial<ListenerComponents> = {},
): Promise<EchoListener> {
  const served: Served[] = []
  const failures: string[] = []
  const listener = await listen(
    { protocol: 'mqtts', host: '127.0.0.1', port: 0, tls, ...more },
    {
      ...testComponents(),
      ...components,
      ended: { note: (cause, { detail }) => void failures.push(`${cause}: ${detail ?? ''}`) },
    },
    stream => {
      const { promise, resolve } = Promise.withResolvers<Awaited<Served['closed']>>()
      let received = ''
      served.push({ stream, closed: promise })
      stream.listen({
        onData: chunk => {
          received += Buffer.from(chunk).toString('latin1')
          if (!stream.write(chunk) && stream.pendingBytes > 0) stream.pause()
        },
        onDrain: () => stream.resume(),
        onClose: error => resolve({ received, error }),
      })
    },
  )
  const close = (): Promise<void> => {
    for (const { stream } of served) stream.destroy()
    return listener.close()
  }
  return { listener, port: Number(new URL(listener.url).port), served, failures, close }
}

export function tcpClient(port: number): Socket {
  return connectTcp({ port, host: '127.0.0.1', noDelay: true }).on('error', () => {})
}

export function tlsClient(options: ConnectionOptions): TLSSocket {
  return connectTls({ host: '127.0.0.1', rejectUnauthorized: false, ...options }).on('error', () => {})
}

/** Returns a TLS client that reads from `raw`, and passes its encrypted output to `send`. */
export function interceptedClient(
  raw: Socket,
  send: (bytes: Buffer) => unknown,
  options: ConnectionOptions = {},
): TLSSocket {
  const socket = new Duplex({
    read: () => {},
    write: (bytes: Buffer, _encoding, done) => void Promise.resolve(send(bytes)).then(() => done()),
  })
  raw.on('data', bytes => socket.push(bytes)).on('close', () => socket.destroy())
  return tlsClient({ socket, ...options })
}

/** Begins a handshake, and holds back the client's second flight until `resume` is called. */
export async function pausedHandshake(port: number): Promise<{ raw: Socket; resume: () => TLSSocket }> {
  const raw = tcpClient(port)
  const resumed = Promise.withResolvers<void>()
  const client = interceptedClient(raw, async bytes => {
    if (raw.bytesRead > 0) await resumed.promise
    raw.write(bytes)
  })
  await once(raw, 'data')
  const resume = (): TLSSocket => {
    resumed.resolve()
    return client
  }
  return { raw, resume }
}

export async function clientHello(options: ConnectionOptions = {}): Promise<Buffer> {
  const socket: Duplex = new Duplex({ read: () => {}, write: bytes => void socket.emit('hello', bytes) })
  const written = once(socket, 'hello')
  const client = tlsClient({ socket, ...options })
  const [hello] = (await written) as [Buffer]
  client.destroy()
  return hello
}

/** Returns false if the connection closes instead. */
export function echoes(client: TLSSocket): Promise<boolean> {
  return new Promise(resolve => {
    const onClose = (): void => resolve(false)
    client.once('close', onClose).once('data', bytes => {
      client.off('close', onClose)
      resolve(String(bytes) === 'hello')
    })
    client.write('hello')
  })
}

/** Unlike `events.once`, this tolerates a reset. */
export async function closed(socket: Socket): Promise<void> {
  if (!socket.closed) await new Promise(resolve => socket.resume().once('close', resolve))
}

/** Connects once and returns the session that the server issued. */
export async function newSession(options: ConnectionOptions): Promise<Buffer> {
  const client = tlsClient(options)
  const issued = once(client, 'session')
  await echoes(client)
  await closed(client.end())
  const [session] = (await issued) as [Buffer]
  return session
}
