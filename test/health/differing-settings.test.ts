import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Member } from '../../core/ports/membership.ts'
import { loadConfig } from '../../src/config/load-config.ts'
import { configSchema, type NodeConfigInput } from '../../src/config/schema.ts'
import { comparedKeys, fingerprintOf } from '../../src/config/setting-fingerprints.ts'
import type { GrapevineNode } from '../../src/node/grapevine-node.ts'
import { settingDifferences } from '../../src/node/operator/setting-differences.ts'
import { createNode } from '../../src/node/wiring/create-node.ts'
import type { HealthView } from '../../src/schemas/admin/health.ts'
import { eventually } from '../support/polling.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { silentLogger } from '../support/silent-logger.ts'

const [TOKEN, OLD_TOKEN, VIEWER] = [
  'the-current-admin-token',
  'the-former-admin-token',
  'the-token-of-a-viewer',
]

describe('Settings that should agree', function () {
  this.timeout(120_000)
  let directory: string

  before(async () => (directory = await mkdtemp(join(tmpdir(), 'grapevine-settings-'))))
  after(() => rm(directory, { recursive: true }))

  async function file(name: string, text: string): Promise<string> {
    await writeFile(join(directory, name), text)
    return join(directory, name)
  }

  async function member(nodeId: string, input: NodeConfigInput): Promise<Member> {
    const config = configSchema.parse(input)
    const settings: Record<string, string> = {}
    for (const key of comparedKeys()) {
      const fingerprint = await fingerprintOf(config, key)
      if (fingerprint !== undefined) settings[key.path] = fingerprint
    }
    return { nodeId, settings } as Partial<Member> as Member
  }

  async function differingKeys(a: NodeConfigInput, b: NodeConfigInput): Promise<string[]> {
    return settingDifferences([await member('a', a), await member('b', b)]).map(({ key }) => key)
  }

  it('treat sessions.inflightMax: 32 as unset, as version 0.6.0 does', async () => {
    assert.deepEqual(await differingKeys({ sessions: { inflightMax: 32 } }, {}), [])
  })

  it('treat auth.refuseUnreadable: false as unset, as version 0.7.0 does', async () => {
    assert.deepEqual(await differingKeys({ auth: { refuseUnreadable: false } }, {}), [])
  })

  it("include the format of the ACL file, but not the comments of EMQX's format", async () => {
    const auth = { aclFormat: 'emqx', aclFile: await file('plain', '{deny, all}.') } as const
    const commented = { ...auth, aclFile: await file('commented', '%% rules\n{deny, all}.') }
    assert.deepEqual(await differingKeys({ auth }, { auth: commented }), [])
    assert.deepEqual(await differingKeys({ auth }, { auth: { aclFile: auth.aclFile } }), ['auth.aclFormat'])
  })

  it('ignore paths, comments, addresses, capacities, the order of lists and explicit defaults', async () => {
    const listener = async (id: string) => ({
      name: id,
      host: id,
      port: 8884,
      tls: { certFile: id, keyFile: id, clientCaFile: await file(`${id}.pem`, 'the CA') },
    })
    const a = {
      auth: { directory: true, bindClientIds: true, aclFile: await file('a', '# a\r\ntopic x\r\n') },
      mqtt: { proxyProtocol: ['10.0.0.1', '10.0.0.2'], connectionsMax: 5, listeners: [await listener('a')] },
      admin: { token: TOKEN },
    }
    const b = {
      auth: { directory: true, aclFile: await file('b', 'topic x') },
      mqtt: {
        proxyProtocol: ['10.0.0.2', '10.0.0.1'],
        listeners: [{ name: 'local', port: 1884 }, await listener('b')],
      },
      admin: { enabled: false },
    }
    assert.deepEqual(await differingKeys(a, b), [])
  })

  it('include the contents of secrets, the order of sources, listeners and replication', async () => {
    assert.deepEqual(
      await differingKeys(
        { auth: { order: ['jwt', 'http'], jwt: { secretFile: await file('a', '#one') } } },
        {
          auth: { order: ['http', 'jwt'], jwt: { secretFile: await file('b', '#two') } },
          mqtt: { listeners: [{ name: 'open', port: 1884, auth: { anonymous: true } }] },
          sessions: { replicationFactor: 1 },
        },
      ),
      ['auth.jwt.secretFile', 'auth.order', 'mqtt.listeners', 'sessions.replicationFactor'],
    )
  })

  it('list the majority first, and omit members without fingerprints, such as those of 0.4.0', async () => {
    const edited = { admin: { token: TOKEN } }
    const members = await Promise.all([member('c', edited), member('a', {}), member('b', edited)])
    assert.deepEqual(settingDifferences([...members, { nodeId: 'old' } as Member]), [
      { key: 'admin.token', groups: [['b', 'c'], ['a']] },
    ])
  })

  describe('in a cluster', () => {
    let etcd: PrivateEtcd
    const nodes: GrapevineNode[] = []

    before(async () => (etcd = await startPrivateEtcd()))
    after(async () => {
      await Promise.all(nodes.map(node => node.stop()))
      await etcd.close()
    })

    async function configure(id: string, isEdited: boolean): Promise<string> {
      const address = { host: '127.0.0.1', port: 0 }
      const config: NodeConfigInput = {
        node: { id, dataDir: join(directory, `${id}-data`) },
        coordination: { store: 'etcd', etcd: { endpoints: [etcd.url] } },
        mesh: address,
        mqtt: { ...address, proxyProtocol: isEdited ? ['127.0.0.9'] : [] },
        admin: { ...address, token: isEdited ? TOKEN : OLD_TOKEN, viewers: [`viewer=${VIEWER}`] },
        auth: { anonymous: true, aclFile: await file(`${id}.acl`, isEdited ? 'topic x' : 'topic #') },
        limits: isEdited ? { publishesPerSecond: 10 } : {},
      }
      return file(`${id}.yaml`, JSON.stringify(config))
    }

    async function start(id: string, isEdited: boolean): Promise<GrapevineNode> {
      const sources = { file: await configure(id, isEdited), env: {}, flags: {} }
      const { config } = await loadConfig(sources)
      const node = await createNode(config, { logger: silentLogger, configOrigin: { sources, config } })
      nodes.push(node)
      await node.whenReady()
      return node
    }

    async function view(path: string): Promise<string> {
      const response = await fetch(nodes[0]!.adminUrl + path, {
        headers: { authorization: `Bearer ${VIEWER}` },
      })
      assert.equal(response.status, 200, path)
      return response.text()
    }

    function untilWarned(...keys: string[]): Promise<void> {
      return eventually(async () => {
        const { warnings } = JSON.parse(await view('/api/v1/health')) as HealthView
        assert.deepEqual(
          warnings
            .filter(({ kind }) => kind === 'settings-differ')
            .map(({ message }) => message.split(';')[0]),
          keys.length === 0 ? [] : [`settings differ between nodes (a) and (b): ${keys.join(', ')}`],
        )
      })
    }

    it('are named, without their fingerprints, until the values in effect are equal', async () => {
      await start('a', true)
      const b = await start('b', false)
      await untilWarned('admin.token', 'auth.aclFile', 'limits.publishesPerSecond', 'mqtt.proxyProtocol')
      assert.match(await view('/metrics'), /^grapevine_health_warnings\{.*settings-differ.* 1$/m)
      const { settings } = await member('a', { admin: { token: TOKEN } })
      for (const route of ['health', 'health/here', 'status'])
        for (const secret of [TOKEN, settings!['admin.token']!])
          assert.ok(!(await view(`/api/v1/${route}`)).includes(secret), route)

      await configure('b', true)
      await b.reload()
      await untilWarned('mqtt.proxyProtocol')
      await nodes.pop()!.stop()
      await start('b', true)
      await untilWarned()
    })
  })
})
