import assert from 'node:assert/strict'
import { spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { readToken } from '../../../cli/setup/cluster-token.ts'
import { NetworkLab } from '../../support/network-lab.ts'
import { eventually } from '../../support/polling.ts'
import { TokenMachines } from './token-machines.ts'

const SHIPPED = join(import.meta.dirname, '../../../deploy/balancers/haproxy-secured.cfg')
const NODES = ['a', 'b', 'c'] as const
/** The name of machine `d`, which runs HAProxy. */
const NAME = 'd.v4.test'
const NEW_TOKEN = 'the-replaced-admin-token'

describe('a cluster from init behind the shipped HAProxy configuration', function () {
  this.timeout(280_000)
  let lab: TokenMachines
  let haproxy: ChildProcess | undefined

  before(async function () {
    if ((await NetworkLab.unavailableReason()) !== undefined) this.skip()
    assert.ifError(spawnSync('mosquitto_pub', ['--help']).error)
    assert.ifError(spawnSync('haproxy', ['-v']).error)
    assert.ifError(spawnSync('openssl', ['version']).error)
  })
  beforeEach(async () => (lab = await TokenMachines.create()))
  afterEach(async function () {
    if (haproxy?.kill() === true) await once(haproxy, 'exit')
    await lab.close(this.currentTest?.state === 'failed')
  })

  async function startHaproxy(): Promise<void> {
    let text = await readFile(SHIPPED, 'utf8')
    text = text.replaceAll('/etc/haproxy/grapevine-ca.pem', join(lab.root, 'a/node/tls/ca.pem'))
    for (const [index, id] of NODES.entries()) text = text.replace(`10.0.0.${index + 1}:`, `${lab.host(id)}:`)
    const file = join(lab.root, 'haproxy.cfg')
    await writeFile(file, text)
    const [command = '', ...args] = lab.network.enter('d')
    haproxy = spawn(command, [...args, 'haproxy', '-db', '-n', '256', '-f', file], { stdio: 'ignore' })
  }

  const publish = () =>
    eventually(() =>
      lab.shell(
        'a',
        `mosquitto_pub -h ${NAME} -p 8883 --cafile node/tls/ca.pem -u app -P secret -q 1 -t t -m x`,
      ),
    )

  it('keeps its name and settings through a new admin token, a renewal and a replacement', async () => {
    await lab.init(`--tls-san ${NAME}`)
    await lab.join('b')
    await lab.join('c')
    for (const id of NODES) await lab.edit(id, 'mqtt.proxyProtocol', [lab.host('d')])
    await lab.edit('b', 'node.workers', 2)
    await Promise.all(NODES.map(id => lab.start(id).untilReady()))
    await startHaproxy()
    await lab.admin(
      'a',
      'grapevine roles set app --allow-publish t; echo secret | grapevine users add app --role app',
    )
    await publish()

    for (const id of NODES) {
      await lab.edit(id, 'admin.token', NEW_TOKEN)
      await lab.join(id, '--renew')
    }
    await lab.admin('a', 'grapevine status --wait healthy --nodes 3; grapevine reload --all')
    await publish()

    await lab.lose('c')
    await lab.join('c', '--node.id c --settings-from ../a/node/node.yaml')
    await lab.start('c').untilReady()
    await lab.admin('c', 'grapevine status --wait healthy --nodes 3')
    await eventually(async () =>
      assert.match(await lab.admin('c', 'grapevine status --json'), /"warnings": ?\[\]/),
    )
    const { adminToken } = await readToken(join(lab.root, 'cluster.token'))
    for (const id of NODES) {
      await assert.rejects(lab.admin(id, `grapevine users --token ${adminToken}`), /token/)
      await lab.shell(
        'a',
        `openssl s_client -connect ${lab.host(id)}:8883 -CAfile node/tls/ca.pem -verify_hostname ${NAME} -verify_return_error </dev/null`,
      )
    }
    // The health checks now leave only the replacement.
    await lab.admin('c', 'grapevine drain a; grapevine drain b')
    await publish()
  })
})
