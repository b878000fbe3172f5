import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { SignJWT } from 'jose'
import mqtt, { type IClientOptions } from 'mqtt'
import { hashPassword } from '../../src/auth/password-hash.ts'
import { grapevine } from '../cli/run-cli.ts'
import { Authority } from '../support/authority.ts'
import { BrokerProcess } from '../support/broker-process.ts'
import { eventually } from '../support/polling.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { releasedSoftware } from './released-software.ts'

const NODE_IDS = ['a', 'b']
/** `dormant` stays offline throughout the upgrade. */
const USERS = ['active', 'dormant']
const SECRET = 'the secret that signs the tokens of this test'

interface Fleet {
  readonly flags: Readonly<Record<string, string>>
  /** Returns newly issued credentials, where the source has any. */
  credentialsOf(user: string): Promise<IClientOptions>
}

const fleets: Readonly<Record<string, (directory: string) => Promise<Fleet>>> = {
  async passwords(directory) {
    const [file, hash] = [join(directory, 'users'), await hashPassword('password', 1)]
    await writeFile(
      file,
      USERS.map(user => `${user}:${hash}\n`),
    )
    return {
      flags: { 'auth.passwordFile': file },
      credentialsOf: username => Promise.resolve({ username, password: 'password' }),
    }
  },
  async JWTs(directory) {
    const file = join(directory, 'secret')
    await writeFile(file, SECRET)
    let logins = 0
    return {
      flags: { 'auth.jwt.secretFile': file },
      credentialsOf: async sub => ({
        username: `login-${++logins}`,
        password: await new SignJWT({ sub }).setProtectedHeader({ alg: 'HS256' }).sign(Buffer.from(SECRET)),
      }),
    }
  },
  certificates(directory) {
    const authority = new Authority(directory, 'devices')
    const { certFile, keyFile } = authority.issue('/CN=broker')
    const tls = { port: '0', certFile, keyFile, clientCaFile: authority.caFile }
    return Promise.resolve({
      flags: Object.fromEntries(Object.entries(tls).map(([key, value]) => [`mqtt.tls.${key}`, value])),
      credentialsOf(user) {
        const { cert, key } = authority.issue(`/CN=${user}`)
        return Promise.resolve({ cert, key, rejectUnauthorized: false })
      },
    })
  },
}

describe('a rolling upgrade from release 0.7.0 @soak', function () {
  this.timeout(600_000)
  let directory: string
  let etcd: PrivateEtcd
  let fleet: Fleet
  const nodes = new Map<string, BrokerProcess>()

  async function launch(id: string, program: string): Promise<void> {
    const flags = {
      'node.id': id,
      'auth.anonymous': 'false',
      'mesh.host': '127.0.0.1',
      'mesh.port': '0',
      'coordination.store': 'etcd',
      'coordination.etcd.endpoints': etcd.url,
      ...fleet.flags,
    }
    const node = BrokerProcess.withFlags(join(directory, id), flags, { program })
    nodes.set(id, node)
    await node.untilReady()
  }

  /** Connects and disconnects, and retries after a temporary failure. Returns Session Present, or the reason code of a refusal. */
  async function visit(nodeId: string, user: string, clientId = user): Promise<boolean | number> {
    const url = (await nodes.get(nodeId)!.listenerUrls()).at(-1)!
    const options = { clientId, protocolVersion: 5, clean: false, reconnectPeriod: 0 } as const
    const properties = { sessionExpiryInterval: 3600 }
    return eventually(async () => {
      const client = mqtt.connect(url, { ...options, properties, ...(await fleet.credentialsOf(user)) })
      const outcome = await new Promise<boolean | number>((resolve, reject) => {
        client.once('connect', ({ sessionPresent }) => resolve(sessionPresent))
        client.on('error', error =>
          error instanceof mqtt.ErrorWithReasonCode ? resolve(error.code) : reject(error),
        )
        client.once('close', () => reject(new Error('closed without a CONNACK')))
      }).finally(() => client.endAsync())
      assert.notEqual(outcome, 0x88)
      return outcome
    })
  }

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-authenticated-'))
    etcd = await startPrivateEtcd()
  })

  afterEach(async function () {
    if (this.currentTest?.state === 'failed') for (const { output } of nodes.values()) console.error(output)
    await Promise.all([...nodes.values()].map(node => node.stop('SIGKILL')))
    await etcd.close()
    await rm(directory, { recursive: true, force: true })
  })

  for (const [source, prepare] of Object.entries(fleets))
    it(`locks out no device of a fleet with ${source}, and then binds its client ids`, async () => {
      fleet = await prepare(directory)
      const released = join(await releasedSoftware('4df7eacab'), 'bin/grapevine.js')
      await Promise.all(NODE_IDS.map(id => launch(id, released)))
      for (const user of USERS) assert.equal(await visit('a', user), false)
      for (const id of NODE_IDS) {
        await nodes.get(id)!.stop()
        await launch(id, grapevine)
        for (const at of [...NODE_IDS, ...NODE_IDS])
          assert.equal(await visit(at, 'active'), true, `on ${at}, after upgrading ${id}`)
      }
      for (const at of NODE_IDS)
        assert.equal(await visit(at, 'active', 'dormant'), 0x85, 'before its next login')
      assert.equal(await visit('b', 'dormant'), true)
      for (const at of NODE_IDS) {
        assert.equal(await visit(at, 'active', 'dormant'), 0x85)
        assert.equal(await visit(at, 'dormant', 'active'), 0x85)
      }
    })
})
