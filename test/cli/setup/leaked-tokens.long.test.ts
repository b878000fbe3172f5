import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { readToken } from '../../../cli/setup/cluster-token.ts'
import { NetworkLab } from '../../support/network-lab.ts'
import { TokenMachines, type Machine } from './token-machines.ts'

const VOTERS = ['a', 'b', 'c'] as const
const MANUAL = readFileSync(join(import.meta.dirname, '../../../docs/secure/ADMIN.md'), 'utf8')

function scriptsOf(heading: string): string[] {
  const section = MANUAL.split('\n## ').find(text => text.startsWith(heading))
  return section?.match(/(?<=```sh\n)[^`]+/g) ?? assert.fail(`the manual has no commands under ${heading}`)
}

describe('the procedures for leaked tokens, as written in the manual', function () {
  this.timeout(300_000)
  const [editToken = '', reload = ''] = scriptsOf('Replace an admin token')
  const [init = '', joinFresh = '', install = ''] = scriptsOf('Replace a cluster token')
  let lab: TokenMachines
  let leaked: string

  const healthy = (id: Machine) => lab.admin(id, 'grapevine status --wait healthy --nodes 3')
  const client = (command: string, ca = 'node/tls/ca.pem') =>
    lab.shell('a', `${command} -h ${lab.host('b')} -p 8883 --cafile ${ca} -V 5 -q 1 -u app -P secret -t t/1`)
  const session = (flags: string) => client(`mosquitto_sub -i app -c -x 3600 -W 60 ${flags}`)
  const distributeAdminToken = () =>
    lab.shell('a', 'openssl rand -hex 24 | tee ../b/new-admin.token ../c/new-admin.token > new-admin.token')

  async function startAll(): Promise<void> {
    await Promise.all(VOTERS.map(id => lab.start(id).untilReady()))
    await healthy('a')
  }

  async function assertRevokedAfterReplacingMachine(): Promise<void> {
    await lab.lose('c')
    await lab.join('c', '--node.id c --settings-from ../a/node/node.yaml')
    await lab.start('c').untilReady()
    assert.doesNotMatch(await healthy('c'), /admin\.token/)
    for (const id of VOTERS)
      await assert.rejects(lab.admin(id, `grapevine users --token ${leaked}`), /valid admin token/)
  }

  before(async function () {
    if ((await NetworkLab.unavailableReason()) !== undefined) this.skip()
    assert.ifError(spawnSync('mosquitto_pub', ['--help']).error)
    assert.ifError(spawnSync('openssl', ['version']).error)
  })
  beforeEach(async () => {
    lab = await TokenMachines.create()
    await lab.init()
    await Promise.all([lab.join('b'), lab.join('c')])
    leaked = (await readToken(join(lab.root, 'cluster.token'))).adminToken
    await startAll()
  })
  afterEach(function () {
    return lab.close(this.currentTest?.state === 'failed')
  })

  it('revoke an admin token without a restart, also on a replacement machine', async () => {
    await distributeAdminToken()
    for (const id of ['b', 'c'] as const) await lab.shell(id, editToken)
    const output = await lab.shell('a', editToken + reload)
    assert.deepEqual(
      output.match(/.*admin\.token.*/g),
      VOTERS.map(id => `${id} applied admin.token`),
    )
    await assertRevokedAfterReplacingMachine()

    await lab.lose('c')
    await lab.join('c')
    await lab.start('c').untilReady()
    await assert.rejects(lab.admin('c', 'grapevine users'), /cluster has replaced this token/)
  })

  it('revoke both CAs and the admin token of a cluster token, and keep users and sessions', async () => {
    const askEtcd = (id: Machine, dir: string) =>
      lab.shell(
        'a',
        `printf 'GET /version HTTP/1.0\\r\\n\\r\\n' | openssl s_client -quiet -connect ${lab.host(id)}:2379 ` +
          `-cert ${dir}/etcd/node.pem -key ${dir}/etcd/node.key`,
      )
    await lab.admin('a', "grapevine roles set app --allow-publish 't/#' --allow-subscribe 't/#'")
    await lab.admin('a', 'echo secret | grapevine users add app --role app')
    await session('-E')
    await client('mosquitto_pub -m queued')
    await lab.shell('a', 'mkdir old; cp -R node/etcd node/tls old/')
    assert.match(await askEtcd('b', 'old'), /etcdserver/)

    await Promise.all(lab.started.map(broker => broker.stop()))
    await lab.shell('a', init.replace(/a=\S+/, lab.voters(...VOTERS)))
    for (const id of ['b', 'c'] as const)
      await lab.shell(id, `cp ../a/new-cluster.token .; ${joinFresh.replace('id b', `id ${id}`)}`)
    await distributeAdminToken()
    for (const id of VOTERS) await lab.shell(id, install + editToken)
    await startAll()

    assert.equal(await session('-C 1'), 'queued\n')
    await assert.rejects(client('mosquitto_pub -m untrusted', 'old/tls/ca.pem'), /TLS error|Protocol error/)
    for (const id of VOTERS) await assert.rejects(askEtcd(id, 'old'), /alert/)
    await assert.rejects(lab.join('d', `--node.id d --host ${lab.host('d')}`), /different cluster/)
    await lab.shell('a', 'mv new-cluster.token ../cluster.token')
    await assertRevokedAfterReplacingMachine()
  })
})
