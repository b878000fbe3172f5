import assert from 'node:assert/strict'
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { fileURLToPath } from 'node:url'
import type { ByteStream } from '../../core/ports/byte-stream.ts'
import { listen } from '../../src/listeners/listen.ts'
import type { Listener } from '../../src/listeners/listener.ts'
import { Certificates } from './support/certificates.ts'
import { testComponents } from './support/components.ts'

const WEB_SOCKET = { path: '/mqtt', messageBytesMax: 1024 }

describe('listen', () => {
  let certificates: Certificates
  let listeners: Listener[]
  let smallProcess: ChildProcess | undefined
  before(() => (certificates = new Certificates()))
  after(() => certificates.remove())
  beforeEach(() => (listeners = []))
  afterEach(async () => {
    for (const listener of listeners) await listener.close()
    smallProcess?.kill()
  })

  async function listenTcp(
    port = 0,
    onConnection = (stream: ByteStream): void => stream.destroy(),
  ): Promise<Listener> {
    const options = { protocol: 'mqtt', host: '127.0.0.1', port } as const
    const listener = await listen(options, testComponents(), onConnection)
    listeners.push(listener)
    return listener
  }

  it('reports the bound address, and names the configuration key of a port in use', async () => {
    const tls = certificates.make('server')
    const taken = await listenTcp()
    const host = '127.0.0.1'
    const port = Number(new URL(taken.url).port)
    assert.equal(taken.url, `mqtt://127.0.0.1:${port}`)
    const cases = [
      [{ protocol: 'mqtt', host, port }, '--mqtt.port', /^mqtt:\/\/127\.0\.0\.1:\d+$/],
      [{ protocol: 'mqtt', name: 'inside', host, port }, '--mqtt.listeners for inside', /^mqtt:/],
      [{ protocol: 'mqtts', host, port, tls }, '--mqtt.tls.port', /^mqtts:\/\/127\.0\.0\.1:\d+$/],
      [{ protocol: 'ws', host, port, ...WEB_SOCKET }, '--mqtt.ws.port', /^ws:\/\/127\.0\.0\.1:\d+\/mqtt$/],
      [
        { protocol: 'wss', host, port, ...WEB_SOCKET, tls },
        '--mqtt.wss.port',
        /^wss:\/\/127\.0\.0\.1:\d+\/mqtt$/,
      ],
    ] as const
    for (const [options, flag, url] of cases) {
      await assert.rejects(
        listen(options, testComponents(), () => {}),
        {
          code: 'PORT_IN_USE',
          message: `127.0.0.1:${port} is in use by another process; stop it, or choose another port with ${flag}`,
        },
      )
      const listener = await listen({ ...options, port: 0 }, testComponents(), () => {})
      listeners.push(listener)
      assert.match(listener.url, url)
      assert.ok(listener.url.includes(listener.address))
    }
  })

  it('closes connections beyond connectionsMax, and accepts new ones once others have closed', async () => {
    const components = testComponents()
    const streams: ByteStream[] = []
    const options = { protocol: 'mqtt', host: '127.0.0.1', port: 0, connectionsMax: 1 } as const
    const listener = await listen(options, components, stream => streams.push(stream))
    listeners.push(listener)
    const port = Number(new URL(listener.url).port)
    const first = connect(port, '127.0.0.1')
    await once(first, 'connect')
    const second = connect(port, '127.0.0.1').on('error', () => undefined)
    await once(second.resume(), 'close')
    assert.equal(streams.length, 1)
    assert.match(components.logger.lines[0]?.message ?? '', /connectionsMax limit is reached/)
    streams[0]?.destroy()
    await once(first.resume(), 'close')
    const third = connect(port, '127.0.0.1')
    await once(third, 'connect')
    while (streams.length < 2) await new Promise(setImmediate)
    third.destroy()
  })

  it('rejects an address that does not belong to this machine', async () => {
    const options = { protocol: 'mqtt', host: '192.0.2.1', port: 0 } as const
    await assert.rejects(
      listen(options, testComponents(), () => {}),
      { code: 'ADDRESS_UNAVAILABLE' },
    )
  })

  it('frees its port immediately on close and keeps established connections open', async () => {
    const listener = await listenTcp(0, stream => {
      stream.listen({ onData: chunk => stream.write(chunk), onDrain: () => {}, onClose: () => {} })
    })
    const port = Number(new URL(listener.url).port)
    const client = connect(port, '127.0.0.1')
    client.write('a')
    await once(client, 'data')
    await listener.close()
    await listenTcp(port)
    client.write('b')
    assert.equal(String((await once(client, 'data'))[0]), 'b')
    client.destroy()
  })

  it('does not write to the connection that reuses the descriptor of a destroyed one', async () => {
    const streams: ByteStream[] = []
    const listener = await listenTcp(0, stream => {
      streams.push(stream)
      stream.listen({ onData: chunk => stream.write(chunk), onDrain: () => {}, onClose: () => {} })
    })
    const open = (): Socket => connect(Number(new URL(listener.url).port), '127.0.0.1')
    const echo = async (client: Socket): Promise<string> => {
      client.write('echo')
      return String(await once(client, 'data'))
    }
    const first = open()
    await echo(first)
    streams[0]?.destroy()
    await once(first, 'close')
    const second = open()
    await echo(second)

    streams[0]?.write(Buffer.from('stale'))
    assert.equal(await echo(second), 'echo')
    second.destroy()
  })

  it('does not read from a connection that was paused as it was accepted', async () => {
    const received: string[] = []
    const streams: ByteStream[] = []
    const listener = await listenTcp(0, stream => {
      const onData = (chunk: Uint8Array): void => {
        received.push(String(chunk))
        stream.end()
      }
      stream.listen({ onData, onDrain: () => {}, onClose: () => {} })
      if (streams.push(stream) === 1) stream.pause()
    })
    const send = async (text: string): Promise<{ closed: Promise<unknown> }> => {
      const client = connect(Number(new URL(listener.url).port), '127.0.0.1').resume()
      await new Promise(resolve => client.write(text, resolve))
      return { closed: once(client, 'close') }
    }
    const paused = await send('paused')
    const other = await send('other')
    await other.closed
    assert.deepEqual(received, ['other'])

    streams[0]?.resume()
    await paused.closed
    assert.deepEqual(received, ['other', 'paused'])
  })

  it('keeps accepting after clients reset connections that the server is closing', async () => {
    const listener = await listenTcp(0, stream => {
      stream.write(Buffer.from('x'))
      stream.end()
    })
    const port = Number(new URL(listener.url).port)
    for (let i = 0; i < 50; i++) {
      const client = connect(port, '127.0.0.1')
      await once(client, 'connect')
      client.resetAndDestroy()
    }
    const client = connect(port, '127.0.0.1')
    assert.equal(String((await once(client, 'data'))[0]), 'x')
    client.destroy()
  })

  it('keeps accepting after clients have used up the file descriptors available to them', async () => {
    const program = fileURLToPath(new URL('support/small-process.ts', import.meta.url))
    const child = spawn('sh', ['-c', 'ulimit -n 60; exec "$0" "$1"', process.execPath, program], {
      stdio: ['pipe', 'pipe', 'inherit'],
    })
    smallProcess = child
    const [url] = (await once(child.stdout, 'data')) as [Buffer]
    const port = Number(new URL(url.toString().trim()).port)
    const clients = Array.from({ length: 100 }, () =>
      connect(port, '127.0.0.1')
        .on('error', () => {})
        .resume(),
    )
    await Promise.race(clients.map(closed)) // the listener closed a connection for lack of file descriptors
    for (const client of clients) if (!client.closed) await closed(client.destroy())
    let answer = ''
    while (answer !== 'hello') answer = await echo(port)
    child.stdin.end()
    assert.deepEqual(await once(child, 'exit'), [0, null])
  })
})

/** Waits for the socket to close. `events.once` would reject on a reset, which a listener that is out of descriptors may cause. */
async function closed(socket: Socket): Promise<void> {
  await new Promise<void>(resolve => socket.once('close', () => resolve()))
}

/** Sends `hello` to an echoing listener and returns the response, or an empty string if the connection closes. */
async function echo(port: number): Promise<string> {
  const client = connect(port, '127.0.0.1')
  client.on('error', () => {}).write('hello')
  const data = new Promise<string>(resolve => client.once('data', bytes => resolve(String(bytes))))
  const answer = await Promise.race([data, closed(client).then(() => '')])
  client.destroy()
  return answer
}
