/** Runs the commands and the configuration of compose.managed.yaml in network, mount and UTS namespaces. */
import assert from 'node:assert/strict'
import { execFile, type PromiseWithChild } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { cleanEnvironment, grapevine } from '../cli/run-cli.ts'
import { NetworkLab } from '../support/network-lab.ts'
import { eventually } from './managed-cluster.ts'

const NODES = ['node-0', 'node-1', 'node-2']
const CONFIG = ['--config', join(import.meta.dirname, '../../deploy/container/node.managed.yaml')]
const TOKEN = '0123456789abcdef0123456789abcdef'
const ENTER =
  'hostname "$0" && mount --bind ../hosts /etc/hosts && mount --bind ../resolv.conf /etc/resolv.conf && exec "$@"'

type Run = PromiseWithChild<{ stdout: string; stderr: string }>

describe('voters that are listed by host name', function () {
  this.timeout(600_000)
  let network: NetworkLab
  let directory: string
  /** The lab host of each started node. As in Docker, the names of the others do not resolve. */
  const hosts = new Map<string, string>()
  const brokers = new Map<string, Run>()

  before(async function () {
    if ((await NetworkLab.unavailableReason()) !== undefined) this.skip()
    network = await NetworkLab.create([...NODES, 'spare'])
    directory = await mkdtemp(join(tmpdir(), 'grapevine-containers-'))
    await writeFile(join(directory, 'resolv.conf'), 'nameserver 127.0.0.1\n')
    await writeHosts()
  })

  afterEach(async function () {
    const logs = await Promise.all(NODES.map(kill))
    if (this.currentTest?.state === 'failed') console.error(logs.join('\n---\n'))
    await network.close()
    await rm(directory, { recursive: true, force: true, maxRetries: 5 })
  })

  function writeHosts(): Promise<void> {
    const lines = Array.from(hosts, ([node, host]) => `${network.address(host)} ${node}\n`)
    return writeFile(join(directory, 'hosts'), ['127.0.0.1 localhost\n', ...lines].join(''))
  }

  function run(node: string, ...command: string[]): Run {
    const cwd = join(directory, node)
    mkdirSync(cwd, { recursive: true })
    const certs = join(directory, 'certs/voters', node)
    const env = {
      ...cleanEnvironment(),
      GRAPEVINE_ADMIN__TOKEN: TOKEN,
      GRAPEVINE_COORDINATION__ETCD__CA_FILE: join(certs, 'ca.pem'),
      GRAPEVINE_COORDINATION__ETCD__CERT_FILE: join(certs, 'node.pem'),
      GRAPEVINE_COORDINATION__ETCD__KEY_FILE: join(certs, 'node.key'),
    }
    const enter = ['--mount', '--uts', ...network.enter(hosts.get(node) ?? node), 'sh', '-c', ENTER, node]
    return promisify(execFile)('unshare', [...enter, ...command], { cwd, env, maxBuffer: 2 ** 26 })
  }

  const cli = (node: string, ...args: string[]): Run => run(node, process.execPath, grapevine, ...args)

  async function start(node: string, host = node): Promise<void> {
    hosts.set(node, host)
    await writeHosts()
    brokers.set(node, cli(node, 'start', ...CONFIG))
  }

  /** Returns the end of the node's log. */
  async function kill(node: string): Promise<string> {
    brokers.get(node)?.child.kill('SIGKILL')
    const output = await brokers.get(node)?.catch((error: unknown) => error as Awaited<Run>)
    return output?.stderr.slice(-6000) ?? ''
  }

  /** Asks the running broker, whose connections to the other machines outlive a change of their addresses. */
  async function healthy(): Promise<void> {
    await eventually(async () => {
      const { stdout } = await cli('node-0', 'status', '--token', TOKEN)
      assert.equal(stdout.match(/^node-\d +(leader|follower) .*https/gm)?.length, 3, stdout)
      assert.equal(stdout.match(/^node-\d.* ready .* node-\d/gm)?.length, 3, stdout)
      assert.doesNotMatch(stdout, /lagging/)
    })
  }

  it('form a cluster, replace a machine at a new address, and are backed up with one command', async () => {
    await cli('node-0', 'etcd', 'certs', '../certs', ...CONFIG)
    await cli('node-0', 'etcd', 'init', ...CONFIG)
    await start('node-0')
    await eventually(() =>
      assert.rejects(cli('node-0', 'etcd', 'status', ...CONFIG), { stdout: /not used until/ }),
    )
    for (const node of ['node-1', 'node-2']) await start(node)
    await healthy()
    const subscribe = ['mosquitto_sub', '-c', '-i', 'device', '-q', '1', '-t', 'news']
    await eventually(() => run('node-1', ...subscribe, '-E'))
    await run('node-1', 'mosquitto_pub', '-q', '1', '-t', 'news', '-m', 'kept')
    await healthy()

    await kill('node-1')
    await rm(join(directory, 'node-1'), { recursive: true, maxRetries: 5 })
    await start('node-1', 'spare')
    await healthy()
    assert.equal(
      (await eventually(() => run('node-1', ...subscribe, '-C', '1', '-W', '30'))).stdout,
      'kept\n',
    )
    const { stdout } = await eventually(() => cli('node-2', 'backup', 'saved', '--all', '--token', TOKEN))
    assert.deepEqual(stdout.match(/node-[\d.]+/g), NODES)
  })
})
