import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { connect } from 'node:net'
import type { ByteStream } from '../../core/ports/byte-stream.ts'
import { listen } from '../../src/listeners/listen.ts'
import type { Listener } from '../../src/listeners/listener.ts'
import { socketInternals } from '../../src/system/socket-internals.ts'
import { until } from '../support/polling.ts'
import { testComponents } from './support/components.ts'

const RESETTING_CLIENT = `
  const [host, port, text] = process.argv.slice(1)
  const socket = require('node:net').connect(Number(port), host, () => {
    console.log(socket.localPort)
    socket.write(text, () => socket.resetAndDestroy())
  })`

describe('A connection that is reset before it is accepted', function () {
  this.timeout(20_000)
  let listener: Listener
  let port: number
  let streams: ByteStream[]

  async function start(host: string, proxies: string[] = []): Promise<void> {
    streams = []
    const options = { protocol: 'mqtt', host, port: 0, proxies } as const
    listener = await listen(options, testComponents(), stream => void streams.push(stream))
    port = Number(new URL(listener.url).port)
  }

  /** Blocks this process, and so the listener, until the client has reset its connection. Returns the client's port. */
  function sendAndReset(host: string, text: string): number {
    return Number(execFileSync(process.execPath, ['-e', RESETTING_CLIENT, host, `${port}`, text]))
  }

  before(function () {
    if (process.platform !== 'linux') this.skip()
  })

  afterEach(async () => {
    socketInternals.areAvailable = true
    for (const stream of streams) stream.destroy()
    await listener.close()
  })

  for (const [bound, host, address] of [
    ['127.0.0.1', '127.0.0.1', '127.0.0.1'],
    ['::ffff:127.0.0.1', '127.0.0.1', '::ffff:127.0.0.1'],
  ] as const)
    it(`has its address ${address}, so that bans and limits apply`, async () => {
      await start(bound)
      const clientPort = sendAndReset(host, 'x')
      await until(() => streams.length > 0)
      assert.equal(streams[0]!.remote, `${address}:${clientPort}`)
    })

  it('is served with the address in its PROXY header', async () => {
    await start('127.0.0.1', ['127.0.0.1'])
    sendAndReset('127.0.0.1', 'PROXY TCP4 10.0.0.7 10.0.0.1 4711 1883\r\nx')
    await until(() => streams.length > 0)
    assert.equal(streams[0]!.remote, '10.0.0.7:4711')
  })

  it('is closed unread if its address cannot be found out', async () => {
    socketInternals.areAvailable = false
    await start('127.0.0.1')
    sendAndReset('127.0.0.1', 'x')
    const next = connect(port, '127.0.0.1')
    await once(next, 'connect')
    const remote = `127.0.0.1:${next.localPort}`
    await until(() => streams.some(stream => stream.remote === remote))
    next.destroy()
    assert.equal(streams.length, 1)
  })
})
