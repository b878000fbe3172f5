import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { Socket } from 'node:net'
import { listen } from '../../src/listeners/listen.ts'
import type { Listener } from '../../src/listeners/listener.ts'
import { AdmissionControl } from '../../src/node/admission/admission-control.ts'
import { clientHello, closed, tcpClient, tlsClient } from './native/echo-listener.ts'
import { Certificates } from './support/certificates.ts'
import { testComponents } from './support/components.ts'

const UPGRADE =
  'GET / HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n' +
  'Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Protocol: mqtt\r\n\r\n'
const PROXY_HEADER = 'PROXY TCP4 127.0.0.9 127.0.0.1 9 1\r\n'
const LISTENERS = [
  ['mqtts', 'node'],
  ['mqtts', 'auto'],
  ['wss', 'node'],
  ['wss', 'auto'],
  ['ws', 'node'],
] as const

class Congested extends AdmissionControl {
  override admitsHandshake(): boolean {
    return false
  }
}

describe('Handshakes that wait for admission', () => {
  let certificates: Certificates
  let files: ReturnType<Certificates['make']>
  let listener: Listener
  const sockets: Socket[] = []

  before(() => {
    certificates = new Certificates()
    files = certificates.make('server')
  })

  afterEach(() => {
    for (const socket of sockets.splice(0)) socket.destroy()
    return listener.close()
  })

  after(() => certificates.remove())

  async function connect(): Promise<Socket> {
    const socket = tcpClient(Number(new URL(listener.url).port))
    sockets.push(socket)
    await once(socket, 'connect')
    return socket
  }

  for (const [protocol, engine] of LISTENERS)
    for (const header of ['', PROXY_HEADER])
      it(`complete, unless the client has left (${protocol}, ${engine}${header && ', PROXY'})`, async () => {
        const components = testComponents()
        const address = { host: '127.0.0.1', port: 0, proxies: header === '' ? [] : ['127.0.0.1'] }
        const options = { ...address, protocol, path: '/', messageBytesMax: 1024, tls: { ...files, engine } }
        const accepted = Promise.withResolvers<string>()
        listener = await listen(options, { ...components, admission: new Congested(components) }, stream => {
          accepted.resolve(stream.remote)
          stream.destroy()
        })
        const request = protocol === 'ws' ? Buffer.from(UPGRADE) : await clientHello()
        const [silent, impatient, patient] = [await connect(), await connect(), await connect()]
        silent.write(header)
        await closed(impatient.end(Buffer.concat([Buffer.from(header), request])))
        assert.equal(impatient.bytesRead, 0)

        const remote = header === '' ? `127.0.0.1:${patient.localPort}` : '127.0.0.9:9'
        await new Promise(resolve => patient.write(header, resolve))
        const client = protocol === 'ws' ? patient : tlsClient({ socket: patient })
        client.write(UPGRADE)
        assert.equal(await accepted.promise, remote)
      })
})
