import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { generateKeyPairSync } from 'node:crypto'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { exportJWK, SignJWT, type JWTPayload } from 'jose'
import mqtt, { type IClientOptions, type MqttClient } from 'mqtt'
import { hashPassword } from '../../src/auth/password-hash.ts'
import { AnsweringServer, json } from '../support/answering-server.ts'
import { Authority, type Issued } from '../support/authority.ts'
import { startBroker, type TestBroker } from '../support/broker.ts'

const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })

function token(payload: JWTPayload): Promise<string> {
  return new SignJWT(payload)
    .setProtectedHeader({ alg: 'ES256', kid: 'k' })
    .setExpirationTime('1h')
    .sign(privateKey)
}

/** Runs `mosquitto_pub`. Returns its error output, or an empty string on success. */
function mosquittoPub(...parameters: string[]): Promise<string> {
  return new Promise(resolve => {
    execFile(
      'mosquitto_pub',
      ['-h', '127.0.0.1', '-m', 'x', '-q', '1', ...parameters],
      (error, _stdout, stderr) => resolve(error === null ? '' : stderr),
    )
  })
}

describe('clients authenticated by token, certificate or external service', () => {
  let directory: string
  let authority: Authority
  let lamp: Issued
  let keys: AnsweringServer
  let service: AnsweringServer
  let broker: TestBroker

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-tokens-'))
    authority = new Authority(directory, 'home')
    lamp = authority.issue('/CN=lamp')
    const { certFile, keyFile } = authority.issue('/CN=broker', { names: 'IP:127.0.0.1' })
    const jwk = { ...(await exportJWK(publicKey)), kid: 'k' }
    keys = await AnsweringServer.start(() => json({ keys: [jwk] }))
    service = await AnsweringServer.start(({ json: body }) => {
      const { username } = body as { username: string }
      return json(username === 'guest' ? { result: 'allow', acl: { pub: ['guests'] } } : { result: 'ignore' })
    })
    broker = await startBroker({
      anonymous: false,
      passwords: [`alice:${await hashPassword('secret', 1)}`],
      acl: ['user lamp', 'topic lamps/#', 'user alice', 'topic #', 'pattern deny +/secret'],
      auth: { jwt: { jwks: keys.url, claims: ['aud=mqtt'] }, http: { url: service.url } },
      mqtt: {
        host: '127.0.0.1',
        port: 0,
        ws: { host: '127.0.0.1', port: 0 },
        wss: { host: '127.0.0.1', port: 0 },
        tls: {
          host: '127.0.0.1',
          port: 0,
          certFile,
          keyFile,
          clientCaFile: authority.caFile,
          clientCrlFile: authority.crlFile,
          clientCertificate: 'optional',
        },
      },
    })
  })
  after(async () => {
    await broker.stop()
    await Promise.all([keys.stop(), service.stop(), rm(directory, { recursive: true })])
  })

  function open(protocol: string, options: IClientOptions): Promise<MqttClient> {
    const own = { ca: authority.caFile, rejectUnauthorized: false, protocolVersion: 5 } as const
    return mqtt.connectAsync(broker.urls[protocol] ?? '', { ...own, ...options }, false)
  }

  async function mayPublish(client: MqttClient, topic: string): Promise<boolean> {
    try {
      await client.publishAsync(topic, 'x', { qos: 1 })
      return true
    } catch (error) {
      assert.equal((error as { readonly code?: number }).code, 0x87)
      return false
    }
  }

  it('are limited by the ACL in their token', async () => {
    const password = await token({
      aud: 'mqtt',
      sub: 'device',
      acl: { pub: ['of/${username}', '${username}/secret'] },
    })
    const client = await open('mqtt', { username: 'any', password })
    assert.equal(await mayPublish(client, 'of/device'), true)
    assert.equal(await mayPublish(client, 'of/any'), false)
    assert.equal(await mayPublish(client, 'device/secret'), false, 'the rules for all deny it')
    await client.endAsync()
    const port = ['-p', String(broker.port), '-u', 'any']
    assert.equal(await mosquittoPub(...port, '-P', password, '-t', 'of/device'), '')
    assert.match(
      await mosquittoPub(...port, '-P', await token({ aud: 'web' }), '-t', 'of/device'),
      /not authori[sz]ed/i,
    )
  })

  it('take their identity from their certificate, over TLS and secure WebSocket', async () => {
    for (const protocol of ['mqtts', 'wss']) {
      const client = await open(protocol, { cert: lamp.cert, key: lamp.key })
      assert.equal(await mayPublish(client, 'lamps/1'), true, protocol)
      assert.equal(await mayPublish(client, 'other'), false, protocol)
      await client.endAsync()
    }
    const port = new URL(broker.urls['mqtts'] ?? '').port
    const shown = ['-p', port, '--cafile', authority.caFile, '--cert', lamp.certFile, '--key', lamp.keyFile]
    assert.equal(await mosquittoPub(...shown, '-t', 'lamps/1'), '')
  })

  it('are refused with an expired certificate, but may use a password if they present no certificate', async () => {
    const old = authority.issue('/CN=lamp', { hasExpired: true })
    const alice = { username: 'alice', password: 'secret' }
    await assert.rejects(open('mqtts', { ...alice, cert: old.cert, key: old.key }), /Not authorized/)
    const client = await open('mqtts', alice)
    assert.equal(await mayPublish(client, 'anything'), true)
    await client.endAsync()
  })

  it('are disconnected when their certificate is revoked, without affecting others', async () => {
    const stolen = authority.issue('/CN=lamp')
    const thief = await open('mqtts', { cert: stolen.cert, key: stolen.key, reconnectPeriod: 0 })
    const owner = await open('wss', { cert: lamp.cert, key: lamp.key })
    const password = await token({ aud: 'mqtt', sub: 'device' })
    const other = await open('mqtts', { username: 'any', password })
    const gone = new Promise(resolve => thief.once('disconnect', resolve))
    authority.revoke(stolen)
    assert.equal(await broker.reload({}), 1)
    assert.equal(((await gone) as { readonly reasonCode: number }).reasonCode, 0x87)
    await assert.rejects(open('mqtts', { cert: stolen.cert, key: stolen.key }), /Not authorized/)
    assert.equal(await mayPublish(owner, 'lamps/1'), true)
    await Promise.all([owner, other, thief].map(client => client.endAsync()))
  })

  it('are checked by the HTTP service only when no other authentication method recognizes them', async () => {
    const client = await open('mqtt', { username: 'guest', password: 'x' })
    assert.equal(await mayPublish(client, 'guests'), true)
    assert.equal(await mayPublish(client, 'lamps/1'), false)
    await client.endAsync()
    await assert.rejects(open('mqtt', { username: 'stranger', password: 'x' }), /Not authorized/)
    const asked = service.requests.map(({ json: body }) => (body as { username: string }).username)
    assert.deepEqual(asked, ['guest', 'stranger'])
  })
})
