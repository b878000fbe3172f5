import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { readToken } from '../../../cli/setup/cluster-token.ts'
import { NetworkLab } from '../../support/network-lab.ts'
import { eventually } from '../../support/polling.ts'
import { TokenMachines, type Machine } from './token-machines.ts'

const PROBE = join(import.meta.dirname, 'plain-text-probe.ts')
const VOTERS = ['a', 'b', 'c'] as const
const USER = '-u app -P secret'

describe('a cluster from one token, in network namespaces', function () {
  this.timeout(400_000)
  let lab: TokenMachines

  before(async function () {
    if ((await NetworkLab.unavailableReason()) !== undefined) this.skip()
    assert.ifError(spawnSync('mosquitto_pub', ['--help']).error)
    assert.ifError(spawnSync('openssl', ['version']).error)
  })
  beforeEach(async () => (lab = await TokenMachines.create()))
  afterEach(function () {
    return lab.close(this.currentTest?.state === 'failed')
  })

  const healthy = (id: Machine, nodes = 3) =>
    lab.admin(id, `grapevine status --wait healthy --nodes ${nodes}`)
  const client = (id: Machine, command: string) =>
    lab.shell(
      'c',
      `${command} -h ${lab.host(id).replace(/[[\]]/g, '')} -p 8883 --cafile node/tls/ca.pem -V 5 -q 1`,
    )
  const session = (id: Machine, flags: string) =>
    client(id, `mosquitto_sub ${USER} -i app -c -x 3600 -t t/1 -W 60 ${flags}`)

  async function setUp(): Promise<void> {
    await lab.init()
    await lab.join('b')
    await lab.join('c')
  }

  async function startWithUser(): Promise<void> {
    await Promise.all(VOTERS.map(id => lab.start(id).untilReady()))
    await healthy('a')
    await lab.admin('a', "grapevine roles set app --allow-publish 't/#' --allow-subscribe 't/#'")
    await lab.admin('a', 'echo secret | grapevine users add app --role app')
  }

  /** Leaves a message in a persistent session on the machine. */
  async function enqueue(id: Machine, text: string): Promise<void> {
    await session(id, '-E')
    await healthy(id)
    await client('c', `mosquitto_pub ${USER} -t t/1 -m ${text}`)
  }

  /** The client may exit before it has acknowledged a message, so an earlier one can arrive again. */
  function receive(id: Machine, text: string): Promise<void> {
    return eventually(async () => assert.equal(await session(id, '-C 1'), `${text}\n`))
  }

  /** Returns each port that listens beyond loopback, with the unencrypted protocols that it accepts from another machine. */
  async function openPorts(id: Machine): Promise<Record<string, string>> {
    const sockets = (await lab.shell(id, 'ss -Hlntu'))
      .trim()
      .split('\n')
      .map(line => line.split(/\s+/)[4] ?? '')
    const ports = sockets
      .filter(address => !/^(127\.|\[::1\])/.test(address))
      .map(address => address.replace(/.*:/, ''))
    const probes = ports.map(
      async port =>
        [port, await lab.shell('d', `${process.execPath} ${PROBE} ${lab.host(id)} ${port}`)] as const,
    )
    return Object.fromEntries(await Promise.all(probes))
  }

  async function assertTokenNotStored(): Promise<void> {
    const file = join(lab.root, 'cluster.token')
    const { authorities, adminToken } = await readToken(file)
    const keys = Object.values(authorities).map(({ key }) => key.split('\n')[1] ?? '')
    const secrets = [(await readFile(file, 'utf8')).slice(200, 260), ...keys]
    for (const secret of secrets)
      assert.equal(spawnSync('grep', ['-rF', '-e', secret, ...VOTERS, 'd'], { cwd: lab.root }).status, 1)
    for (const { stdout, stderr } of lab.started)
      for (const secret of [...secrets, adminToken]) assert(!(stdout + stderr).includes(secret))
  }

  it('serves only authenticated TLS clients, and survives the replacement of its first machine', async () => {
    await setUp()
    await startWithUser()
    for (const id of VOTERS)
      assert.deepEqual(await openPorts(id), { 2379: '', 2380: '', 7883: '', 8080: '', 8883: '' })
    await assert.rejects(client('a', 'mosquitto_pub -t t/1 -m anonymous'), /Not authorized/)
    assert.match(await client('a', `2>&1 mosquitto_pub ${USER} -t other -m denied`), /Not authorized/)
    await assert.rejects(lab.admin('a', 'unset GRAPEVINE_ADMIN__TOKEN; grapevine users'), /token/)
    for (const port of [2379, 2380]) {
      const askEtcd = (folder?: string) =>
        lab.shell(
          'b',
          `printf 'GET /version HTTP/1.0\\r\\n\\r\\n' | openssl s_client -quiet -connect ${lab.host('a')}:${port} ` +
            (folder === undefined ? '' : `-cert node/${folder}/node.pem -key node/${folder}/node.key`),
        )
      assert.match(await askEtcd('etcd'), /etcdserver/)
      for (const folder of [undefined, 'tls']) await assert.rejects(askEtcd(folder), /alert/)
    }

    await enqueue('a', 'first')
    await lab.lose('a')
    await assert.rejects(lab.init(), /CLUSTER_CONFLICT/)
    await lab.shell('a', `printf '#!/bin/sh\\necho etcd Version: 3.99.0' > later-etcd && chmod +x later-etcd`)
    await assert.rejects(
      lab.join('a', '--node.id a --coordination.etcd.managed.program ./later-etcd'),
      /etcd 3\.99\.0 cannot run in this cluster/,
    )
    await lab.join('a')
    await lab.start('a').untilReady()
    await healthy('a')
    await receive('a', 'first')

    await enqueue('a', 'second')
    await lab.lose('a')
    await lab.admin('b', 'grapevine status --wait failover')
    await lab.shell('b', 'grapevine etcd remove a --config node/node.yaml')
    const voters = lab.voters('d', 'b', 'c')
    await lab.join('d', `--node.id d --voters ${voters}`)
    await lab.start('d').untilReady()
    for (const id of ['b', 'c'] as const) {
      await eventually(() => lab.shell('d', 'grapevine etcd status --config node/node.yaml'))
      await lab.edit(id, 'coordination.etcd.managed.voters', voters.split(','))
      await lab.restart(id)
    }
    await healthy('b')
    await receive('d', 'second')
    await assert.rejects(lab.join('a'), /the list of voters lacks d/)
    await assertTokenNotStored()
  })

  it('is not disturbed by a duplicate name or a foreign token, and waits if two machines are replaced', async () => {
    await lab.shell(
      'a',
      `grapevine init other --node.id a --voters ${lab.voters(...VOTERS)} --token-file ../other.token`,
    )
    await setUp()
    const duplicate = `--node.id b --voters ${lab.voters('a', 'c')},b=${lab.host('d')}`
    await lab.join('d', duplicate)
    await startWithUser()
    const members = async () =>
      (await lab.shell('c', 'grapevine etcd status --json --config node/node.yaml')).match(/"memberId.*/g)
    const before = await members()
    const second = lab.start('d')
    assert.equal(await second.exited, 1)
    assert.match(second.stderr, /NODE_ID_TAKEN/)
    await lab.lose('d')
    await assert.rejects(lab.join('d', duplicate), /NODE_ID_TAKEN/)
    await assert.rejects(lab.join('d', '--node.id b'), /the host of b, is not this machine/)
    await assert.rejects(
      lab.join('d', `--node.id d --host ${lab.host('d')} --token-file ../other.token`),
      /belongs to a different cluster/,
    )
    assert.deepEqual(await members(), before)

    await Promise.all([lab.lose('a'), lab.lose('b')])
    await Promise.all([lab.join('a'), lab.join('b')])
    const replacements = [lab.start('a'), lab.start('b')]
    for (const broker of replacements) {
      await broker.until(() => broker.stderr.includes('etcd has no quorum'))
      assert.doesNotMatch(broker.stderr, /started the etcd member/)
    }
    await lab.shell('c', 'grapevine etcd init --force --config node/node.yaml')
    for (const broker of replacements) await broker.untilReady()
    await eventually(() => client('a', `mosquitto_pub ${USER} -t t/1 -m recovered`))
  })

  it('works with IPv6, host names, workers, a fourth node and renewed certificates', async () => {
    lab.setHost('a', '[fd77::a]')
    lab.setHost('b', 'b.v6.test')
    lab.setHost('c', '[fd77::c]')
    lab.setHost('d', 'd.v4.test')
    await setUp()
    await lab.edit('b', 'node.workers', 2)
    await startWithUser()
    await lab.shell(
      'd',
      `cat ../cluster.token | grapevine join node --node.id d --host ${lab.host('d')} --token-file /dev/stdin`,
    )
    // A plain port shows that the probe detects one.
    await lab.edit('d', 'mqtt.enabled', true)
    await lab.start('d').untilReady()
    await healthy('d', 4)
    assert.deepEqual(await openPorts('d'), { 1883: 'MQTT\n', 7883: '', 8080: '', 8883: '' })
    await assert.rejects(lab.shell('d', 'grapevine users --admin-ca node/tls/ca.pem'), /token/)

    await lab.join('b', '--renew')
    await lab.admin('b', 'grapevine reload')
    for (const [port, folder] of [
      [8883, 'tls'],
      [8080, 'tls'],
      [2379, 'etcd'],
    ] as const) {
      const served = await lab.shell(
        'a',
        `openssl s_client -connect ${lab.host('b')}:${port} </dev/null | openssl x509`,
      )
      assert.equal(served, await lab.shell('b', `cat node/${folder}/node.pem`))
    }
    await enqueue('b', 'hello')
    await receive('d', 'hello')
    await lab.admin('a', 'grapevine backup backup --all')
    await assertTokenNotStored()
  })
})
