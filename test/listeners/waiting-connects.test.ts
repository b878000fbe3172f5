import assert from 'node:assert/strict'
import { once } from 'node:events'
import { generate } from 'mqtt-packet'
import { WebSocket } from 'ws'
import { listen } from '../../src/listeners/listen.ts'
import type { Listener } from '../../src/listeners/listener.ts'
import { AdmissionControl } from '../../src/node/admission/admission-control.ts'
import { MqttHarness } from '../mqtt/support/mqtt-harness.ts'
import { until } from '../support/polling.ts'
import { tcpClient, tlsClient } from './native/echo-listener.ts'
import { Certificates } from './support/certificates.ts'
import { testComponents } from './support/components.ts'

const PUBLISH = generate({ cmd: 'publish', topic: 't', payload: 'x', qos: 0, dup: false, retain: false })
const LISTENERS = [
  ['mqtt', 'node'],
  ['mqtts', 'node'],
  ['mqtts', 'auto'],
  ['ws', 'node'],
  ['wss', 'node'],
  ['wss', 'auto'],
] as const

interface Client {
  send(bytes: Buffer): void
  close(): void
}

async function open({ url }: Listener): Promise<Client> {
  if (url.startsWith('ws')) {
    const webSocket = new WebSocket(url, 'mqtt', { rejectUnauthorized: false })
    await once(webSocket, 'open')
    return webSocket
  }
  const port = Number(new URL(url).port)
  const socket = (url.startsWith('mqtts') ? tlsClient({ port }) : tcpClient(port)).resume()
  return { send: bytes => void socket.write(bytes), close: () => void socket.end() }
}

/** Never reaches its queued clients. */
class Overloaded extends AdmissionControl {
  hasQueued = false

  override enqueue(): void {
    this.hasQueued = true
  }
}

describe('A CONNECT that waits for admission', () => {
  let certificates: Certificates
  let files: ReturnType<Certificates['make']>

  before(() => {
    certificates = new Certificates()
    files = certificates.make('server')
  })

  after(() => certificates.remove())

  for (const [protocol, engine] of LISTENERS)
    describe(`(${protocol}, ${engine})`, () => {
      let harness: MqttHarness
      let listener: Listener

      beforeEach(async () => {
        harness = new MqttHarness()
        const tls = { ...files, engine }
        const options = { host: '127.0.0.1', port: 0, protocol, path: '/', messageBytesMax: 1024, tls }
        listener = await listen(options, testComponents(), stream => harness.broker.sessions.accept(stream))
      })

      afterEach(() => listener.close())

      async function sendAfterConnectAndClose(packet: Buffer): Promise<void> {
        const admission = new Overloaded({
          ...testComponents(),
          clock: Object.assign(harness.clock, { idleMs: () => 0 }),
        })
        admission.noteStall()
        harness.admission = admission
        const client = await open(listener)
        client.send(generate({ cmd: 'connect', clientId: 'device' }))
        await until(() => admission.hasQueued)
        client.send(packet)
        client.close()
        await until(async () => {
          await harness.settle()
          return harness.broker.stats.connectionsClosed === 1
        })
        await harness.settle()
      }

      it('starts when a PUBLISH follows in a later write', async () => {
        const backend = await harness.connect('backend')
        await harness.subscribe(backend, 't')
        await sendAfterConnectAndClose(PUBLISH)
        assert.equal(backend.of('publish').length, 1)
      })

      it('is discarded when its client sends DISCONNECT and closes', async () => {
        await sendAfterConnectAndClose(generate({ cmd: 'disconnect' }))
        assert.equal(harness.broker.stats.connectsReceived, 0)
      })
    })
})
