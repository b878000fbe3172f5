import assert from 'node:assert/strict'
import type { MqttOptions } from '../../src/mqtt/mqtt-options.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

/** A way to end a connection, and the expected log entry: level, reason, client id, user and detail text. */
type Case = readonly [
  what: string,
  level: 'warn' | 'info',
  reason: string,
  who: readonly [clientId?: string, user?: string],
  detail: RegExp,
  act: (harness: MqttHarness) => Promise<unknown>,
  options?: Partial<MqttOptions>,
]

const ann = { username: 'ann', password: Buffer.from('secret') }

async function sendFirst(harness: MqttHarness, bytes: string): Promise<void> {
  harness.open(4).sendBytes(Buffer.from(bytes, 'latin1'))
  await harness.settle()
}

const cases: readonly Case[] = [
  [
    'a CONNECT when no authentication source is configured and anonymous clients are off',
    ...([
      'warn',
      'not-authorized',
      ['pump', 'ann'],
      /anonymous clients are off: set auth\.anonymous/,
    ] as const),
    harness => harness.connect('pump', ann, 4),
    { anonymous: false },
  ],
  [
    'an unknown protocol level',
    ...(['warn', 'bad-packet', [], /not MQTT 3\.1, 3\.1\.1 or 5\.0/] as const),
    harness => sendFirst(harness, '\x10\x0d\0\x04MQTT\x09\x02\0\0\0\x01a'),
  ],
  [
    'a malformed packet',
    ...(['warn', 'bad-packet', ['pump', 'ann'], /reserved flags/] as const),
    async harness => (await harness.connect('pump', ann)).sendBytes(Buffer.from([0xc1, 0])),
  ],
  [
    'a packet that is too large',
    ...([
      'warn',
      'too-large',
      ['pump'],
      /packet of 2097155 bytes .* 1000 \(mqtt\.packetBytesMax\)$/,
    ] as const),
    async harness => (await harness.connect('pump')).sendBytes(Buffer.from([0x30, 0xff, 0xff, 0x7f])),
    { packetBytesMax: 1000 },
  ],
  [
    'an HTTP request',
    ...(['warn', 'not-mqtt', [], /HTTP request.*mqtt\.ws\.port/] as const),
    harness => sendFirst(harness, 'GET / HTTP/1.1\r\n\r\n'),
  ],
  [
    'a TLS handshake',
    ...(['warn', 'not-mqtt', [], /TLS handshake.*mqtt\.tls\.port/] as const),
    harness => sendFirst(harness, '\x16\x03\x01\x02\0\x01'),
  ],
  [
    'an unexpected PROXY protocol header',
    ...(['warn', 'not-mqtt', [], /PROXY protocol/] as const),
    harness => sendFirst(harness, 'PROXY TCP4 10.0.0.1 10.0.0.2 5000 1883\r\n'),
  ],
  [
    'a connection that sends nothing',
    ...(['info', 'silent', [], /no CONNECT in time/] as const),
    harness => {
      harness.open()
      return harness.clock.advance(12_000)
    },
  ],
  [
    'half a CONNECT',
    ...(['warn', 'bad-packet', [], /no complete CONNECT in time/] as const),
    async harness => {
      await sendFirst(harness, '\x10\x20')
      await harness.clock.advance(12_000)
    },
  ],
  [
    'silence for longer than the keep alive',
    ...(['info', 'keep-alive', ['pump', 'ann'], /keep alive/] as const),
    async harness => {
      await harness.connect('pump', { ...ann, keepalive: 10 })
      await harness.clock.advance(20_000)
    },
  ],
  [
    'a later CONNECT with the same client id',
    ...(['info', 'taken-over', ['pump', 'ann'], /same client id/] as const),
    async harness => {
      await harness.connect('pump', ann)
      await harness.connect('pump')
    },
  ],
  [
    'a lost connection',
    ...(['info', 'lost', ['pump'], /ECONNRESET/] as const),
    async harness => (await harness.connect('pump')).vanish(),
  ],
  [
    'more connections than allowed',
    ...(['warn', 'connections-max', [], /1 connections are open/] as const),
    async harness => {
      await harness.connect('pump')
      harness.open()
    },
    { connectionsMax: 1 },
  ],
  [
    'a CONNECT whose session cannot be claimed',
    ...(['warn', 'unavailable', ['pump', 'ann'], /coordination store/] as const),
    harness => {
      harness.ownership.answer = () => ({ status: 'refused', reason: 'unavailable' })
      return harness.connect('pump', ann)
    },
  ],
  [
    'node shutdown',
    ...(['info', 'leaving', ['pump'], /stopping/] as const),
    async harness => {
      await harness.connect('pump')
      harness.broker.stop()
    },
  ],
]

describe('the log of involuntary disconnections', () => {
  for (const [what, level, reason, [clientId, user], detail, act, options] of cases) {
    it(`has one line for ${what}`, async () => {
      const harness = new MqttHarness(options)
      await act(harness)
      const lines = [...harness.warnings, ...harness.infos]
      assert.equal(lines.length, 1, JSON.stringify(lines))
      assert.equal((level === 'warn' ? harness.warnings : harness.infos).length, 1)
      const fields = lines[0]?.fields ?? {}
      assert.deepEqual(
        [fields['reason'], fields['clientId'], fields['user'], fields['remote']],
        [reason, clientId, user, 'memory:0'],
      )
      assert.match(String(fields['detail']), detail)
      assert.doesNotMatch(JSON.stringify(lines), /secret/)
    })
  }

  it('has no line for a client that sends DISCONNECT', async () => {
    const harness = new MqttHarness()
    for (const version of [3, 4, 5] as const) {
      const client = await harness.connect(`v${version}`, { keepalive: 60 }, version)
      client.send({ cmd: 'disconnect' })
      client.vanish()
    }
    await harness.settle()
    assert.deepEqual([...harness.warnings, ...harness.infos], [])
  })
})
