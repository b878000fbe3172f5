import assert from 'node:assert/strict'
import { once } from 'node:events'
import { copyFile, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connect } from 'node:tls'
import mqtt, { type IClientOptions } from 'mqtt'
import { hashPassword } from '../../src/auth/password-hash.ts'
import { Authority, type Issued } from '../support/authority.ts'
import { startBroker, type TestBroker } from '../support/broker.ts'

describe('additional listeners', () => {
  let broker: TestBroker
  let directory: string
  let [lamp, next] = [] as unknown as [Issued, Issued]
  const alice = { username: 'alice', password: 'secret' }

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-listeners-'))
    const [home, devices] = [new Authority(directory, 'home'), new Authority(directory, 'devices')]
    const [main, own] = [home.issue('/CN=main'), home.issue('/CN=own')]
    next = home.issue('/CN=next')
    lamp = devices.issue('/CN=lamp')
    const address = { host: '127.0.0.1', port: 0 }
    broker = await startBroker({
      anonymous: false,
      passwords: [`alice:${await hashPassword('secret', 1)}`],
      acl: ['topic inside', 'pattern readwrite users/%u'],
      mqtt: {
        tls: { ...address, certFile: main.certFile, keyFile: main.keyFile },
        listeners: [
          { name: 'inside', ...address, auth: { anonymous: true, order: [] } },
          { name: 'web', ...address, ws: { path: '/web' } },
          {
            name: 'devices',
            ...address,
            tls: { certFile: own.certFile, keyFile: own.keyFile, clientCaFile: devices.caFile },
            auth: { order: ['certificate'] },
          },
        ],
      },
    })
  })
  after(async () => {
    await broker.stop()
    await rm(directory, { recursive: true })
  })

  /** Connects, subscribes and publishes to `topic`. Returns the payload that the client receives back. */
  async function visit(url = '', topic = '', options: IClientOptions = {}): Promise<string> {
    const terms = { protocolVersion: 5, rejectUnauthorized: false, reconnectPeriod: 0, ...options } as const
    const client = await mqtt.connectAsync(url, terms, false)
    const received = new Promise<string>(resolve => {
      client.once('message', (_topic, payload) => resolve(payload.toString()))
    })
    await client.subscribeAsync(topic)
    await client.publishAsync(topic, 'hello')
    const payload = await received
    await client.endAsync()
    return payload
  }

  it('apply their own authentication settings without affecting other ports', async () => {
    assert.equal(await visit(broker.listeners['inside'], 'inside'), 'hello')
    assert.equal(
      await visit(broker.listeners['inside'], 'inside', { username: 'lamp', password: 'x' }),
      'hello',
    )
    assert.equal(await visit(broker.listeners['web'], 'users/alice', alice), 'hello')
    for (const url of [broker.urls['mqtt'], broker.listeners['web']])
      await assert.rejects(visit(url, 'inside'), /Not authorized/)
  })

  it('have their own certificates and take user names from client certificates', async () => {
    const { cert, key } = lamp
    assert.equal(await visit(broker.listeners['devices'], 'users/lamp', { cert, key }), 'hello')
    await assert.rejects(visit(broker.listeners['devices'], 'users/alice', alice))
    assert.equal(await visit(broker.urls['mqtts'], 'users/alice', alice), 'hello')
    assert.deepEqual(await Promise.all([broker.urls['mqtts'], broker.listeners['devices']].map(nameAt)), [
      'main',
      'own',
    ])
  })

  it('serve a new certificate after a reload', async () => {
    const files = ['certFile', 'keyFile'] as const
    const own = join(directory, 'home')
    for (const file of files)
      await copyFile(next[file], join(own, file === 'certFile' ? '1001.crt' : '1001.key'))
    await broker.reload({})
    assert.deepEqual(await Promise.all([broker.urls['mqtts'], broker.listeners['devices']].map(nameAt)), [
      'main',
      'next',
    ])
  })

  /** Returns the common name (CN) of the certificate served at `url`. */
  async function nameAt(url = ''): Promise<unknown> {
    const { cert, key } = lamp
    const socket = connect({
      port: Number(new URL(url).port),
      host: '127.0.0.1',
      rejectUnauthorized: false,
      cert,
      key,
    })
    await once(socket, 'secureConnect')
    const { CN: name } = socket.getPeerCertificate().subject
    socket.destroy()
    return name
  }
})
