import assert from 'node:assert/strict'
import { execFile, spawnSync } from 'node:child_process'
import { copyFile, mkdir, mkdtemp, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { parseDocument } from 'yaml'
import { BrokerProcess } from '../../support/broker-process.ts'
import { NetworkLab } from '../../support/network-lab.ts'
import { cleanEnvironment, grapevine } from '../run-cli.ts'

const MACHINES = ['a', 'b', 'c', 'd'] as const
export type Machine = (typeof MACHINES)[number]

/**
 * Machines that an operator sets up with `init` and `join`. Each has a network namespace and a home directory, in which `node` is the
 * node's directory. Machine `a` is also reachable as `fd77::a`, and by the names `a.v4.test` and `a.v6.test`.
 */
export class TokenMachines {
  readonly network: NetworkLab
  /** Holds the home directories and the operator's copy of the token. */
  readonly root: string
  readonly started: BrokerProcess[] = []
  readonly #running = new Map<Machine, BrokerProcess>()
  readonly #hosts = new Map<Machine, string>()

  private constructor(network: NetworkLab, root: string) {
    this.network = network
    this.root = root
  }

  static async create(): Promise<TokenMachines> {
    assert.ifError(spawnSync('etcd', ['--version']).error)
    const network = await NetworkLab.create(MACHINES)
    const lab = new TokenMachines(network, await mkdtemp(join(tmpdir(), 'grapevine-token-')))
    const names = MACHINES.map(id => `${network.address(id)} ${id}.v4.test\nfd77::${id} ${id}.v6.test\n`)
    await writeFile(join(lab.root, 'hosts'), ['127.0.0.1 localhost\n', ...names])
    for (const id of MACHINES) {
      await mkdir(join(lab.root, id))
      await lab.shell(id, `ip addr add fd77::${id}/64 dev eth0 nodad`)
    }
    return lab
  }

  host(id: Machine): string {
    return this.#hosts.get(id) ?? this.network.address(id)
  }

  setHost(id: Machine, host: string): void {
    this.#hosts.set(id, host)
  }

  voters(...ids: Machine[]): string {
    return ids.map(id => `${id}=${this.host(id)}`).join()
  }

  /** Runs a script in the machine's home directory, and returns its stdout. Rejects with its stderr if it fails. */
  async shell(id: Machine, script: string): Promise<string> {
    const [command = '', ...args] = this.#enter(id)
    const prelude = `grapevine() { '${process.execPath}' '${grapevine}' "$@"; }`
    const options = { cwd: join(this.root, id), env: cleanEnvironment() }
    return (await promisify(execFile)(command, [...args, 'sh', '-efc', `${prelude}; ${script}`], options))
      .stdout
  }

  admin(id: Machine, script: string): Promise<string> {
    return this.shell(id, `. node/admin.env; ${script}`)
  }

  /** Sets up `a`, and moves the token off it. */
  async init(flags = ''): Promise<void> {
    await this.shell('a', `grapevine init node --node.id a --voters ${this.voters('a', 'b', 'c')} ${flags}`)
    await rename(join(this.root, 'a/cluster.token'), join(this.root, 'cluster.token'))
  }

  /** Copies the token to the machine for the duration of the command. */
  async join(id: Machine, flags = `--node.id ${id}`): Promise<void> {
    const copy = join(this.root, id, 'cluster.token')
    await copyFile(join(this.root, 'cluster.token'), copy)
    await this.shell(id, `grapevine join node --token-file cluster.token ${flags}`).finally(() => rm(copy))
  }

  async edit(id: Machine, key: string, value: unknown): Promise<void> {
    const file = join(this.root, id, 'node/node.yaml')
    const document = parseDocument(await readFile(file, 'utf8'))
    document.setIn(key.split('.'), value)
    await writeFile(file, String(document))
  }

  /** Starts the node, in another working directory than that of its setup. */
  start(id: Machine): BrokerProcess {
    const broker = BrokerProcess.withConfig(join(this.root, id, 'node/node.yaml'), {
      wrapper: this.#enter(id),
    })
    this.started.push(broker)
    this.#running.set(id, broker)
    return broker
  }

  async restart(id: Machine): Promise<void> {
    await this.#running.get(id)?.stop()
    await this.start(id).untilReady()
  }

  /** Kills the node, and deletes all its files. */
  async lose(id: Machine): Promise<void> {
    await this.#running.get(id)?.stop('SIGKILL')
    await rm(join(this.root, id, 'node'), { recursive: true, maxRetries: 5 })
  }

  async close(isFailed: boolean): Promise<void> {
    await Promise.all(this.started.map(broker => broker.stop('SIGKILL')))
    if (isFailed) for (const { output } of this.started) console.error(`${output.slice(-4000)}\n`)
    await this.network.close()
    await rm(this.root, { recursive: true, maxRetries: 5 })
  }

  /** `ip netns exec` gives each command its own mount namespace. */
  #enter(id: Machine): string[] {
    return [
      ...this.network.enter(id),
      'sh',
      '-c',
      'mount --bind "$0" /etc/hosts && exec "$@"',
      join(this.root, 'hosts'),
    ]
  }
}
