import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { mock } from 'node:test'
import { connect as connectTls } from 'node:tls'
import { listen } from '../../src/listeners/listen.ts'
import type { Listener } from '../../src/listeners/listener.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { until } from '../support/polling.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { Certificates } from './support/certificates.ts'
import { describeNative, type TlsEngine } from './support/tls-engines.ts'

const HEADERS = [
  Buffer.from('PROXY TCP4 203.0.113.7 10.0.0.1 4711 8883\r\n'),
  Buffer.from('0d0a0d0a000d0a515549540a2111000ccb0071070a0000011267075b', 'hex'),
]

for (const protocol of ['mqtts', 'ws', 'wss'] as const)
  describe(`An unexpected PROXY header (${protocol})`, () => headerTests(protocol, 'node'))
for (const protocol of ['mqtts', 'wss'] as const)
  describeNative(`An unexpected PROXY header (${protocol}, native TLS)`, () =>
    headerTests(protocol, 'native'),
  )

function headerTests(protocol: 'mqtts' | 'ws' | 'wss', engine: TlsEngine): void {
  let certificates: Certificates
  let listener: Listener
  const logged: string[] = []

  before(async () => {
    certificates = new Certificates()
    const tls = { ...certificates.make('server'), engine }
    const options = { protocol, host: '127.0.0.1', port: 0, tls, path: '/mqtt', messageBytesMax: 1024 }
    listener = await listen(
      options,
      {
        clock: new SystemClock(),
        logger: silentLogger,
        ended: { note: (_, { remote, detail }) => void logged.push(`${remote} ${detail}`) },
      },
      stream => stream.destroy(),
    )
  })
  after(async () => {
    await listener.close()
    certificates.remove()
  })
  // The wait for the first input must not depend on the speed of the machine.
  beforeEach(() => mock.timers.enable({ apis: ['setTimeout'] }))
  afterEach(() => mock.timers.reset())

  const open = (): Socket =>
    connect(Number(listener.address.split(':')[1]), '127.0.0.1').on('error', () => undefined)

  async function logFor(input: Buffer | string): Promise<string> {
    const socket = open().resume()
    socket.write(input)
    await new Promise(resolve => socket.on('close', resolve))
    await until(() => logged.length > 0)
    return logged.splice(0).join('\n')
  }

  it('is logged with its sender and the key to change', async () => {
    for (const header of HEADERS)
      assert.match(
        await logFor(header),
        /^127\.0\.0\.1:\d+ a PROXY protocol header .* mqtt\.proxyProtocol.*$/,
      )
  })

  it('is not suspected in other invalid input', async () => {
    assert.match(await logFor('PROBABLY something else\r\n'), /is not (TLS|HTTP)/)
  })

  if (protocol === 'wss')
    it('is not awaited forever, and a client that was silent can still connect', async () => {
      const socket = open()
      await logFor('a later connection')
      mock.timers.tick(1000)
      await once(connectTls({ socket, rejectUnauthorized: false }), 'secureConnect')
      socket.destroy()
    })
}
