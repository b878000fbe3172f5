import assert from 'node:assert/strict'
import { spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { resultOf } from '../../coordination/store/store-calls.ts'
import type { CoordinationStore } from '../../core/ports/coordination-store.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { parseConfig } from '../../src/config/parse-config.ts'
import type { NodeConfig } from '../../src/config/schema.ts'
import { createCertificates } from '../../src/managed-etcd/create-certificates.ts'
import { EtcdSupervisor } from '../../src/managed-etcd/etcd-supervisor.ts'
import type { MemberRequest } from '../../src/managed-etcd/member-directory.ts'
import { ownVoter, readEtcdStatus, submitRequest } from '../../src/managed-etcd/operator-commands.ts'
import { connectEtcd } from '../../src/node/wiring/open-coordination.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { SystemRandom } from '../../src/system/system-random.ts'
import { cleanEnvironment, grapevine, spawnCli } from '../cli/run-cli.ts'
import type { NodeAddress } from '../data-tools/sample-data.ts'
import { reservePorts, type PortRange } from '../support/free-port-range.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { polling } from '../support/polling.ts'
import type { EtcdMemberStatus, ManagedEtcdStatus } from '../../src/schemas/admin/cluster.ts'

export const VOTERS = ['a', 'b', 'c'] as const
const NODES = [...VOTERS, 'd', 'e']
export const keys = coordinationKeys('grapevine')
export const clock = new SystemClock()

export const { eventually } = polling({ timeoutMs: 120_000, intervalMs: 500 })

/** Call inside `describe`. Gives each test a new cluster, whose nodes are not started yet. */
export function eachWithCluster(use: (cluster: ManagedCluster) => void): void {
  let cluster: ManagedCluster
  before(() => assert.ifError(spawnSync('etcd', ['--version']).error))
  beforeEach(async () => {
    cluster = await ManagedCluster.create()
    use(cluster)
  })
  afterEach(function () {
    return cluster.close(this.currentTest?.state === 'failed')
  })
}

/** Nodes with a managed etcd and mTLS on loopback. A node runs as a `grapevine` process, or as only a supervisor in this process. */
export class ManagedCluster {
  /** These apply from a node's next start. `etcd` overrides keys of `coordination.etcd`. */
  voters: readonly string[] = VOTERS
  etcd: object = {}
  /** The etcd program of those nodes that do not use the one on PATH. */
  etcdPrograms: Record<string, string> = {}
  host = '127.0.0.1'
  workers = 1
  /** The nodes that use their second address. */
  moved: readonly string[] = []
  /** Replaces whole sections of the configuration. */
  sections: object = {}
  program = grapevine
  readonly #directory: string
  readonly #ports: PortRange
  readonly #processes = new Map<string, ChildProcess>()
  readonly #supervisors = new Map<string, EtcdSupervisor>()
  readonly #logs = new Map<string, string>()

  constructor(directory: string, ports: PortRange) {
    this.#directory = directory
    this.#ports = ports
  }

  static async create(): Promise<ManagedCluster> {
    const cluster = new ManagedCluster(
      await mkdtemp(join(tmpdir(), 'grapevine-managed-')),
      await reservePorts(4 * NODES.length),
    )
    const hosts = NODES.map(nodeId => ({ nodeId, host: '127.0.0.1' }))
    await createCertificates(cluster.path('certs'), hosts, Date.now())
    return cluster
  }

  path(...names: string[]): string {
    return join(this.#directory, ...names)
  }

  config(id: string): NodeConfig {
    return parseConfig(this.#settings(id))
  }

  async configFile(id: string, name = `${id}.yaml`): Promise<string> {
    await writeFile(this.path(name), JSON.stringify(this.#settings(id)))
    return this.path(name)
  }

  /** Runs a command with the node's configuration, asserts that it succeeds, and returns its output. */
  async cli(id: string, ...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await spawnCli([
      ...args,
      '--config',
      await this.configFile(id, `${id}.cli.yaml`),
    ])
    assert.equal(code, 0, stdout + stderr)
    return stdout
  }

  request(id: string, request: MemberRequest): Promise<void> {
    return submitRequest(this.config(id), request, clock)
  }

  async supervise(...ids: string[]): Promise<void> {
    for (const id of ids) {
      const log = (message: string, fields?: object): void =>
        this.#append(id, `${JSON.stringify({ message, ...fields })}\n`)
      const logger: Logger = { debug: log, info: log, warn: log, error: log, child: () => logger }
      this.#supervisors.set(id, await EtcdSupervisor.start(this.config(id), logger))
    }
  }

  /** Forms the etcd cluster without brokers. */
  async form(): Promise<readonly EtcdMemberStatus[]> {
    await this.request('a', 'init')
    await this.supervise(...this.voters)
    return this.healthy()
  }

  async launch(id: string, command = ['start']): Promise<void> {
    const args = [this.program, ...command, '--config', await this.configFile(id)]
    const child = spawn(process.execPath, args, { env: cleanEnvironment() })
    this.#append(id, '\nlaunched\n')
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', text => this.#append(id, String(text)))
    this.#processes.set(id, child)
  }

  /** Launches the nodes, and waits until they are ready. */
  async start(...ids: string[]): Promise<void> {
    for (const id of ids) await this.launch(id)
    for (const id of ids) await this.ready(id)
  }

  ready(id: string): Promise<NodeAddress> {
    return eventually(async () => {
      const run = this.log(id).split('\nlaunched\n').at(-1) ?? ''
      const [, port, adminUrl = ''] =
        new RegExp(`^${id} .*?:(\\d+).*(http:\\S+)`, 'm').exec(run) ?? assert.fail(`${id} is not listening`)
      const response = await fetch(`${adminUrl}/ready`)
      assert.equal(response.status, 200, await response.text())
      return { mqttPort: Number(port), adminUrl }
    })
  }

  /** Connects to one voter's member, even before brokers may use it. Retries until `use` succeeds. */
  withStore<T>(id: string, use: (store: CoordinationStore) => Promise<T>): Promise<T> {
    const config = this.config(id)
    const { etcd } = config.coordination
    const direct = {
      ...etcd,
      endpoints: [ownVoter(config).clientUrl],
      managed: { ...etcd.managed, voters: [] },
    }
    const coordination = { ...config.coordination, etcd: direct }
    const ports = { clock, random: new SystemRandom(), logger: silentLogger }
    return eventually(async () => {
      const { coordinationStore, close } = await connectEtcd({ ...config, coordination }, ports)
      return use(coordinationStore).finally(close)
    })
  }

  async put(id: string, values: Record<string, string>): Promise<void> {
    const success = Object.entries(values).map(
      ([key, text]) => ({ type: 'put', key, value: Buffer.from(text) }) as const,
    )
    await this.withStore(id, async store =>
      resultOf(await store.transact({ compare: [], success, failure: [] })),
    )
  }

  /** Returns the brokers' keys with their values. */
  async dump(id: string): Promise<Record<string, string>> {
    const { entries } = await this.withStore(id, store => store.range('/grapevine/'))
    return Object.fromEntries(entries.map(({ key, value }) => [key, Buffer.from(value).toString()]))
  }

  status(): Promise<ManagedEtcdStatus> {
    return readEtcdStatus(this.config('a'), clock)
  }

  /** Waits until all voters have joined and respond. */
  healthy(): Promise<readonly EtcdMemberStatus[]> {
    return eventually(async () => {
      const { members, warnings } = await this.status()
      assert.deepEqual(warnings, [])
      assert.equal(members.filter(({ state }) => state === 'follower').length, this.voters.length - 1)
      return members
    })
  }

  log(id: string): string {
    return this.#logs.get(id) ?? ''
  }

  logged(id: string, pattern: RegExp): Promise<void> {
    return eventually(() => assert(pattern.test(this.log(id)), `${id} did not log ${String(pattern)}`))
  }

  etcdPid(id: string): number {
    return Number(
      [...this.log(id).matchAll(/"etcdPid":(\d+)/g)].at(-1)?.[1] ?? assert.fail(`${id} started no etcd`),
    )
  }

  /** Returns the exit code, if the node ran as a process. */
  async stop(id: string, signal: NodeJS.Signals = 'SIGTERM'): Promise<number | null | undefined> {
    await this.#supervisors.get(id)?.stop(0)
    this.#supervisors.delete(id)
    const child = this.#processes.get(id)
    if (child?.kill(signal) === true) await once(child, 'close')
    return child?.exitCode
  }

  /** Kills the nodes and deletes their disks. */
  async destroy(...ids: string[]): Promise<void> {
    await Promise.all(ids.map(id => this.stop(id, 'SIGKILL')))
    for (const id of ids) await rm(this.path(id), { recursive: true, force: true, maxRetries: 5 })
  }

  async close(isFailed: boolean): Promise<void> {
    if (isFailed)
      for (const [id, log] of this.#logs)
        console.error(`--- ${id}\n${log.replace(/.*"etcd\.output".*\n/g, '').slice(-6000)}`)
    await this.destroy(...NODES)
    this.#ports.release()
    await rm(this.#directory, { recursive: true, force: true, maxRetries: 5 })
  }

  #append(id: string, text: string): void {
    this.#logs.set(id, this.log(id) + text)
  }

  #settings(id: string): object {
    const certs = this.path('certs', this.voters.includes(id) ? `voters/${id}` : 'client')
    const portOf = (name: string): number =>
      this.#ports.first + 4 * NODES.indexOf(name) + (this.moved.includes(name) ? 2 : 0)
    const voters = this.voters.map(name => `${name}=${this.host}:${portOf(name)}`)
    const managed = { voters, program: this.etcdPrograms[id] ?? 'etcd' }
    const files = { caFile: `${certs}/ca.pem`, certFile: `${certs}/node.pem`, keyFile: `${certs}/node.key` }
    return {
      node: { id, dataDir: this.path(id), workers: this.workers },
      coordination: { store: 'etcd', etcd: { ...files, managed, ...this.etcd } },
      mqtt: { host: '127.0.0.1', port: 0 },
      mesh: { host: '127.0.0.1', port: 0 },
      admin: { port: 0 },
      auth: { anonymous: true },
      routing: { subackBarrier: 'all', barrierTimeoutMs: 30_000 },
      // A ten-second lease, so that a busy machine causes no failover.
      sessions: { onStop: 'keep', failoverAfterMs: 10_000 },
      log: { level: 'info', format: 'json' },
      ...this.sections,
    }
  }
}
