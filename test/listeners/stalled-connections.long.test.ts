import assert from 'node:assert/strict'
import { connect } from 'node:net'
import { setTimeout } from 'node:timers/promises'
import { limits } from '../../core/limits.ts'
import { listen } from '../../src/listeners/listen.ts'
import type { ListenerOptions } from '../../src/listeners/listener.ts'
import { echoes, pausedHandshake, startEcho } from './native/echo-listener.ts'
import { Certificates } from './support/certificates.ts'
import { testComponents } from './support/components.ts'
import { describeBothEngines } from './support/tls-engines.ts'

/** The start of a 512-byte TLS record that holds a ClientHello. */
const PARTIAL_HELLO = Buffer.from('1603010200010001fc', 'hex')

describe('A connection that stalls before MQTT starts', () => {
  it('is closed with one recorded cause, whether it sends nothing or one byte of a TLS handshake per second', async function () {
    this.timeout(2 * limits.tlsHandshakeTimeoutMs)
    const certificates = new Certificates()
    const tls = certificates.make('server')
    const address = { host: '127.0.0.1', port: 0, path: '/', messageBytesMax: 1024 }
    const secure = [
      { ...address, protocol: 'mqtts', tls },
      { ...address, protocol: 'mqtts', tls: { ...tls, engine: 'node' } },
      { ...address, protocol: 'wss', tls },
    ] as const
    try {
      await Promise.all([
        ...secure.flatMap(options => [stall(options, 'tls'), stall(options, 'tls', PARTIAL_HELLO)]),
        stall({ ...address, protocol: 'ws' }, 'websocket'),
      ])
    } finally {
      certificates.remove()
    }
  })
})

describeBothEngines('A slow device', engine => {
  it('may take longer for its TLS handshake than for CONNECT', async function () {
    this.timeout(limits.tlsHandshakeTimeoutMs)
    const certificates = new Certificates()
    const echo = await startEcho({ ...certificates.make('server'), engine })
    try {
      const device = await pausedHandshake(echo.port)
      await setTimeout(1.5 * limits.connectTimeoutMs) // both engines time handshakes on the real clock
      assert.deepEqual(echo.failures, [])
      assert.ok(await echoes(device.resume()))
    } finally {
      await echo.close()
      certificates.remove()
    }
  })
})

/** Asserts that a new listener closes a stalled connection with `cause`. If `start` is given, sends it, then one byte per second. */
async function stall(options: ListenerOptions, cause: string, start?: Buffer): Promise<void> {
  const causes: string[] = []
  const ended = { note: (noted: string) => void causes.push(noted) }
  const listener = await listen(options, { ...testComponents(), ended }, stream => stream.destroy())
  const socket = connect(Number(new URL(listener.url).port), '127.0.0.1').on('error', () => {})
  if (start) socket.write(start)
  const trickle = start && setInterval(() => socket.write(Buffer.of(0)), 1000)
  await new Promise(resolve => socket.resume().on('close', resolve))
  clearInterval(trickle)
  await listener.close()
  assert.deepEqual(causes, [cause], options.protocol)
}
