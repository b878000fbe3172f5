import assert from 'node:assert/strict'
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { runCli } from '../cli/run-cli.ts'
import { BrokerProcess } from '../support/broker-process.ts'
import { reservePorts, type PortRange } from '../support/free-port-range.ts'
import { eventually } from '../support/polling.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { processTree, untilGone } from '../support/process-tree.ts'
import { RawClient } from '../support/raw-client.ts'

export const NODES = [0, 1, 2]
/** MQTT, admin, a mesh port for each worker, and TLS. */
const PORTS_PER_NODE = 8
/** MQTT and TLS. */
const BALANCER_PORTS = 2
const HAPROXY_FILE = join(import.meta.dirname, '../../deploy/balancers/haproxy.cfg')

/** etcd, three nodes and an optional HAProxy on loopback. Each keeps its ports across restarts. */
export class ProcessCluster {
  readonly etcd: PrivateEtcd
  readonly #directory: string
  readonly #ports: PortRange
  readonly #flags: Readonly<Record<string, string>>
  readonly #launches: { index: number; broker: BrokerProcess }[] = []
  #balancer: ChildProcess | undefined

  private constructor(etcd: PrivateEtcd, directory: string, ports: PortRange, flags: Record<string, string>) {
    this.etcd = etcd
    this.#directory = directory
    this.#ports = ports
    this.#flags = flags
  }

  /** Starts only etcd. `flags` apply to every node. */
  static async create(flags: Record<string, string> = {}): Promise<ProcessCluster> {
    const directory = await mkdtemp(join(tmpdir(), 'grapevine-status-'))
    const ports = await reservePorts(BALANCER_PORTS + NODES.length * PORTS_PER_NODE)
    return new ProcessCluster(await startPrivateEtcd(), directory, ports, flags)
  }

  get balancerPort(): number {
    return this.#ports.first
  }

  /** Usable if the flags name a certificate. */
  get balancerTlsPort(): number {
    return this.#ports.first + 1
  }

  /** The logs of all nodes, including their earlier processes. */
  get logs(): string {
    return this.#launches.map(({ broker }) => broker.stderr).join('')
  }

  get runningPorts(): number[] {
    return NODES.filter(index => this.node(index).isRunning).map(index => this.#mqttPort(index))
  }

  node(index: number): BrokerProcess {
    return this.#launches.findLast(launch => launch.index === index)?.broker ?? assert.fail('not started')
  }

  /** `software` is the directory of another release. */
  async start(index: number, software?: string, ownFlags: Record<string, string> = {}): Promise<void> {
    const port = this.#mqttPort(index)
    const flags = {
      'node.id': `node-${index}`,
      'mqtt.port': String(port),
      'admin.port': String(port + 1),
      'mesh.host': '127.0.0.1',
      'mesh.port': String(port + 2),
      'coordination.store': 'etcd',
      'coordination.etcd.endpoints': this.etcd.url,
      ...('mqtt.tls.certFile' in this.#flags && { 'mqtt.tls.port': String(this.#tlsPort(index)) }),
      ...this.#flags,
      ...ownFlags,
    }
    const options = software === undefined ? {} : { program: join(software, 'bin/grapevine.js') }
    const broker = BrokerProcess.withFlags(join(this.#directory, `node-${index}`), flags, options)
    this.#launches.push({ index, broker })
    await broker.untilReady()
  }

  async startAll(): Promise<void> {
    await Promise.all(NODES.map(index => this.start(index)))
    await this.untilHealthy()
  }

  /** Signals all processes of the nodes, and returns their ids. */
  signal(indexes: readonly number[], signal: NodeJS.Signals): number[] {
    const running = this.#launches.filter(({ index, broker }) => indexes.includes(index) && broker.isRunning)
    const pids = running.flatMap(({ broker }) => processTree(broker.pid))
    for (const pid of pids) {
      try {
        process.kill(pid, signal)
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error
      }
    }
    return pids
  }

  kill(indexes: readonly number[]): Promise<void> {
    return untilGone(this.signal(indexes, 'SIGKILL'))
  }

  async cli(index: number, ...args: string[]): Promise<void> {
    const { code, stdout, stderr } = await runCli([...args, '--admin', this.node(index).adminUrl])
    assert.equal(code, 0, stdout + stderr)
  }

  untilHealthy(): Promise<void> {
    return eventually(() => this.cli(0, 'status', '--wait', 'healthy', '--nodes', '3', '--timeout', '5m'))
  }

  /** Runs HAProxy with the shipped file, in which only the addresses are replaced. */
  async startBalancer(): Promise<void> {
    const shipped = await readFile(HAPROXY_FILE, 'utf8')
    const text = shipped
      .replace(/^ +bind :8883/m, `  bind 127.0.0.1:${this.balancerTlsPort}`)
      .replace(/node-(\d):8883/g, (_, index: string) => `127.0.0.1:${this.#tlsPort(Number(index))}`)
      .replace('bind :1883', `bind 127.0.0.1:${this.balancerPort}`)
      .replace(/node-(\d):1883/g, (_, index: string) => {
        const port = this.#mqttPort(Number(index))
        return `127.0.0.1:${port} port ${port + 1}`
      })
    const file = join(this.#directory, 'haproxy.cfg')
    await writeFile(file, text)
    this.#balancer = spawn('haproxy', ['-db', '-f', file], { stdio: 'ignore' })
    await eventually(async () => (await RawClient.open(this.balancerPort, 5)).drop())
  }

  async killBalancer(): Promise<void> {
    if (this.#balancer?.kill('SIGKILL') === true) await once(this.#balancer, 'exit')
  }

  async close(keepsLogs: boolean): Promise<void> {
    await Promise.all([this.kill(NODES), this.killBalancer(), this.etcd.close()])
    this.#ports.release()
    if (!keepsLogs) return rm(this.#directory, { recursive: true, force: true })
    for (const { index, broker } of this.#launches)
      await writeFile(join(this.#directory, `node-${index}.log`), broker.stderr, { flag: 'a' })
    console.warn(`      the logs and data of the nodes are in ${this.#directory}`)
  }

  #mqttPort(index: number): number {
    return this.#ports.first + BALANCER_PORTS + index * PORTS_PER_NODE
  }

  #tlsPort(index: number): number {
    return this.#mqttPort(index) + PORTS_PER_NODE - 1
  }
}
