import { execFile, spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { cp, mkdir, mkdtemp, open, rm, statfs, writeFile } from 'node:fs/promises'
import { request } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { stringify } from 'yaml'
import { NetworkLab } from '../support/network-lab.ts'

const run = promisify(execFile)
const here = fileURLToPath(new URL('../..', import.meta.url))
const proxyScript = fileURLToPath(new URL('../support/lab-proxy.ts', import.meta.url))
/** The ports that every node uses, by configuration section. */
export const labPorts = { mqtt: 11_883, admin: 18_080, mesh: 17_883 }
const ETCD_PORT = 12_379

/** One broker of the lab: a process on its own host, with data on disk. */
export interface LabNode {
  readonly nodeId: string
  /** Path of the Unix socket for MQTT clients. */
  readonly mqtt: string
  /** Path of the Unix socket for the admin API. */
  readonly admin: string
}

interface Running extends LabNode {
  child: ChildProcess | undefined
  readonly output: string[]
  software: string
}

export interface LabOptions {
  /** Number of etcd members, on hosts `etcd`, `etcd1` and so on. Default: 1. With 0, the nodes are the voters of a managed etcd. */
  readonly etcdMembers?: number
  /** `node.workers` of every node. */
  readonly workers?: number
  /** Disk size in bytes for selected nodes, by node id. */
  readonly smallDisks?: Readonly<Record<string, number>>
  /** Path of the checkout that each node runs until `upgrade` is called for it. Default: this repository. */
  readonly software?: string
  /** Nodes that start one at a time after the others, so that their replica hosts do not depend on which node was first. */
  readonly lateNodes?: readonly string[]
  /** Returns a command prefix for the node's process, such as `MemoryCgroup.wrapper`. */
  readonly wrapperOf?: (nodeId: string) => readonly string[]
  /** Aborts the start and every `until`. */
  readonly signal?: AbortSignal
}

interface EtcdMember {
  readonly host: string
  /** Path of a Unix socket that forwards to the member's client port. */
  readonly proxy: string
  child: ChildProcess | undefined
}

/**
 * A cluster of real broker processes and a real etcd on separate `NetworkLab` hosts, with methods that inject faults
 * from docs/operate/RUNBOOK.md.
 */
export class ClusterLab {
  readonly network: NetworkLab
  readonly #directory: string
  readonly #nodes = new Map<string, Running>()
  readonly #proxies: ChildProcess[] = []
  readonly #extra: Readonly<Record<string, object>>
  readonly #options: LabOptions
  readonly #etcd: EtcdMember[]
  /** Mount points to unmount on close. */
  readonly #smallDisks: string[] = []

  private constructor(
    network: NetworkLab,
    directory: string,
    etcdHosts: readonly string[],
    extra: Readonly<Record<string, object>>,
    options: LabOptions,
  ) {
    this.network = network
    this.#directory = directory
    this.#extra = extra
    this.#options = options
    this.#etcd = etcdHosts.map(host => ({ host, proxy: join(directory, `${host}.proxy`), child: undefined }))
  }

  /**
   * Starts nodes `n0`, `n1` and so on, and waits until all are ready. Each configuration section in `extra` replaces the lab's section
   * of that name, except `coordination`, which is merged into it.
   */
  static async start(
    nodeCount: number,
    extra: Readonly<Record<string, object>> = {},
    options: LabOptions = {},
  ): Promise<ClusterLab> {
    const { etcdMembers = 1, smallDisks = {}, software = here, workers, lateNodes = [] } = options
    const nodeIds = Array.from({ length: nodeCount }, (_, index) => `n${index}`)
    const etcdHosts = Array.from({ length: etcdMembers }, (_, index) =>
      index === 0 ? 'etcd' : `etcd${index}`,
    )
    const network = await NetworkLab.create([...etcdHosts, ...nodeIds])
    const directory = await mkdtemp(join(tmpdir(), 'grapevine-lab-'))
    const lab = new ClusterLab(network, directory, etcdHosts, extra, options)
    try {
      for (const [nodeId, bytes] of Object.entries(smallDisks)) await lab.#mountDisk(nodeId, bytes)
      for (const { host, proxy } of lab.#etcd) await lab.#openProxy(host, [proxy, String(ETCD_PORT)])
      await lab.startEtcd()
      for (const nodeId of nodeIds) await lab.#prepare(nodeId, software, nodeIds, workers)
      if (etcdMembers === 0) await lab.#initManagedEtcd()
      await Promise.all(nodeIds.filter(id => !lateNodes.includes(id)).map(nodeId => lab.startNode(nodeId)))
      for (const nodeId of lateNodes) await lab.startNode(nodeId)
      return lab
    } catch (error) {
      await lab.close()
      throw error
    }
  }

  node(nodeId: string): LabNode {
    return this.#running(nodeId)
  }

  /** The most recent output of every node, for diagnosing a failed test. */
  get output(): string {
    return [...this.#nodes.values()]
      .map(({ nodeId, output }) => `--- ${nodeId}\n${output.join('\n')}`)
      .join('\n')
  }

  /** Starts the node on its existing data and resolves once it is ready. */
  async startNode(nodeId: string): Promise<void> {
    this.launch(nodeId)
    await this.ready(nodeId)
  }

  /** Makes the node run that checkout, by default this repository, from its next start. */
  upgrade(nodeId: string, software = here): void {
    this.#running(nodeId).software = software
  }

  launch(nodeId: string): void {
    const node = this.#running(nodeId)
    const command = [process.execPath, join(node.software, 'bin/grapevine.js'), 'start']
    const child = this.#spawn(
      nodeId,
      [...command, '--config', this.#configFile(nodeId)],
      this.#options.wrapperOf?.(nodeId),
    )
    this.#listen(nodeId, child)
    node.child = child
  }

  async ready(nodeId: string, withinMs?: number): Promise<void> {
    await this.until(
      `${nodeId} is ready`,
      async () => (await this.get(nodeId, '/ready')).status === 200,
      withinMs,
    )
  }

  /** Runs a `grapevine` command against the node, using the node's version and host. Resolves with the exit code. */
  grapevine(nodeId: string, ...args: readonly string[]): Promise<number | null> {
    const script = join(this.#running(nodeId).software, 'bin/grapevine.js')
    const admin = ['--admin', `http://127.0.0.1:${labPorts.admin}`]
    return this.run(nodeId, [process.execPath, script, ...args, ...admin])
  }

  /** Runs `grapevine backup` for the node. Resolves with the exit code. */
  backUp(nodeId: string): Promise<number | null> {
    return this.grapevine(nodeId, 'backup', join(this.#directory, `${nodeId}.backup`))
  }

  /** Replaces the data of a stopped node with its backup. Resolves with the exit code. */
  async restore(nodeId: string): Promise<number | null> {
    await this.destroyDisk(nodeId)
    const script = join(this.#running(nodeId).software, 'bin/grapevine.js')
    const args = [join(this.#directory, `${nodeId}.backup`), '--config', this.#configFile(nodeId)]
    return this.run(nodeId, [process.execPath, script, 'restore', ...args], this.#options.wrapperOf?.(nodeId))
  }

  /** Runs a command on the node's host; resolves with its exit code. */
  async run(nodeId: string, command: readonly string[], wrapper?: readonly string[]): Promise<number | null> {
    const child = this.#spawn(nodeId, command, wrapper)
    this.#listen(nodeId, child)
    await once(child, 'exit')
    return child.exitCode
  }

  /** Kills the node with SIGKILL. */
  async kill(nodeId: string): Promise<void> {
    await this.#end(nodeId, 'SIGKILL')
  }

  /** Deletes the node's data, so that it next starts with an empty disk. */
  async destroyDisk(nodeId: string): Promise<void> {
    await rm(join(this.#directory, nodeId), { recursive: true, force: true })
  }

  /** Stops the node with SIGTERM and resolves with its exit code. */
  async stop(nodeId: string): Promise<number | null> {
    return this.#end(nodeId, 'SIGTERM')
  }

  /** Resolves with the exit code and recent output once the node has exited by itself. */
  async ended(nodeId: string): Promise<{ code: number | null; output: string }> {
    const { child, output } = this.#running(nodeId)
    if (child === undefined) throw new Error(`${nodeId} does not run`)
    if (child.exitCode === null && child.signalCode === null) await once(child, 'exit')
    return { code: child.exitCode, output: output.join('\n') }
  }

  isRunning(nodeId: string): boolean {
    const { child } = this.#running(nodeId)
    return child?.exitCode === null && child.signalCode === null
  }

  pause(nodeId: string): void {
    this.#running(nodeId).child?.kill('SIGSTOP')
  }

  resume(nodeId: string): void {
    this.#running(nodeId).child?.kill('SIGCONT')
  }

  /** Starts every etcd member that is not running. */
  async startEtcd(): Promise<void> {
    for (const member of this.#etcd) member.child ??= this.#launchEtcd(member.host)
    await Promise.resolve()
  }

  async killEtcd(): Promise<void> {
    await Promise.all(this.#etcd.map(member => this.#killEtcdMember(member)))
  }

  /** Kills a single-member etcd and deletes its data. */
  async emptyEtcd(): Promise<void> {
    await this.killEtcd()
    await rm(this.#etcdData('etcd'), { recursive: true, force: true })
  }

  /** Backs up a single-member etcd by killing it, copying its data directory and restarting it. */
  async backUpEtcd(): Promise<void> {
    await this.killEtcd()
    await cp(this.#etcdData('etcd'), join(this.#directory, 'backup'), { recursive: true })
    await this.startEtcd()
  }

  /** Kills etcd and replaces its data with the backup. */
  async restoreEtcd(): Promise<void> {
    await this.emptyEtcd()
    await cp(join(this.#directory, 'backup'), this.#etcdData('etcd'), { recursive: true })
  }

  /** Kills the etcd leader with SIGKILL and returns its host. */
  async killEtcdLeader(): Promise<string> {
    let leader: EtcdMember | undefined
    await this.until('etcd has a leader', async () => {
      for (const member of this.#etcd) {
        const { body } = await getOver(member.proxy, '/metrics')
        if (body.includes('\netcd_server_is_leader 1')) leader = member
      }
      return leader !== undefined
    })
    if (leader === undefined) throw new Error('no leader')
    await this.#killEtcdMember(leader)
    return leader.host
  }

  /** Fills the disk of a node listed in `smallDisks`, except for `leftBytes`. Returns a function that frees all filled space. */
  async fillDisk(nodeId: string, leftBytes = 0): Promise<() => Promise<void>> {
    const file = join(this.#directory, nodeId, 'filler')
    const handle = await open(file, 'a')
    const block = Buffer.alloc(64 * 1024)
    const { bavail, bsize } = await statfs(file)
    try {
      if (leftBytes > 0) await handle.write(Buffer.alloc(bavail * bsize - leftBytes))
      else for (;;) await handle.write(block)
    } catch {
      // The disk is full.
    }
    await handle.close()
    return () => rm(file)
  }

  /** Sends a GET request to the node's admin API. The status is 0 if the node does not respond. */
  get(nodeId: string, path: string): Promise<{ status: number; body: string }> {
    return getOver(this.#running(nodeId).admin, path)
  }

  /** Returns one value from the node's `/metrics`, or undefined if it is absent. */
  async metric(nodeId: string, name: string): Promise<number | undefined> {
    const { body } = await this.get(nodeId, '/metrics')
    const line = body.split('\n').find(candidate => candidate.startsWith(`${name} `))
    return line === undefined ? undefined : Number(line.slice(name.length + 1))
  }

  /** Returns the value of each series of a metric, such as one per worker. */
  async series(nodeId: string, name: string): Promise<number[]> {
    const { body } = await this.get(nodeId, '/metrics')
    return body
      .split('\n')
      .filter(line => line.startsWith(`${name} `) || line.startsWith(`${name}{`))
      .map(line => Number(line.slice(line.lastIndexOf(' '))))
  }

  async until(what: string, condition: () => Promise<boolean> | boolean, withinMs = 60_000): Promise<void> {
    const endMs = performance.now() + withinMs
    while (!(await condition())) {
      this.#options.signal?.throwIfAborted()
      if (performance.now() >= endMs) throw new Error(`not within ${withinMs} ms: ${what}\n${this.output}`)
      await new Promise(resolve => setTimeout(resolve, 50))
    }
  }

  async close(): Promise<void> {
    for (const { child } of this.#nodes.values()) child?.kill('SIGCONT')
    await Promise.all([...this.#nodes.keys()].map(nodeId => this.#end(nodeId, 'SIGKILL')))
    await this.killEtcd()
    await Promise.all(this.#proxies.map(child => endChild(child, 'SIGKILL')))
    await this.network.close()
    for (const disk of this.#smallDisks) await run('umount', [disk])
    await rm(this.#directory, { recursive: true, force: true })
  }

  /** Records the most recent output of one of the node's processes. */
  #listen(nodeId: string, child: ChildProcess): void {
    const { output } = this.#running(nodeId)
    for (const stream of [child.stdout, child.stderr]) {
      if (stream === null) continue
      createInterface({ input: stream }).on('line', line => {
        output.push(line)
        if (output.length > 300) output.shift()
      })
    }
  }

  async #prepare(
    nodeId: string,
    software: string,
    nodeIds: readonly string[],
    workers?: number,
  ): Promise<void> {
    const mqtt = join(this.#directory, `${nodeId}.mqtt`)
    const admin = join(this.#directory, `${nodeId}.admin`)
    this.#nodes.set(nodeId, { nodeId, mqtt, admin, child: undefined, output: [], software })
    const { coordination, ...extra } = this.#extra
    const address = this.network.address(nodeId)
    const config = {
      node: { id: nodeId, cluster: 'lab', dataDir: join(this.#directory, nodeId), workers },
      mqtt: { host: '127.0.0.1', port: labPorts.mqtt },
      mesh: { host: address, port: labPorts.mesh },
      coordination: {
        store: 'etcd',
        etcd: this.#etcdSettings(nodeId, nodeIds),
        ...coordination,
      },
      admin: { host: '127.0.0.1', port: labPorts.admin },
      auth: { anonymous: true },
      log: { level: 'info', format: 'json' },
      ...extra,
      // By default, allow the node to use all of a small disk.
      ...(this.#smallDisks.includes(join(this.#directory, nodeId)) && {
        storage: { freeBytesMin: 0, ...extra['storage'] },
      }),
    }
    await writeFile(this.#configFile(nodeId), stringify(config))
    await this.#openProxy(nodeId, [mqtt, String(labPorts.mqtt), admin, String(labPorts.admin)])
  }

  #etcdSettings(nodeId: string, nodeIds: readonly string[]): object {
    if (this.#etcd.length > 0) return { endpoints: this.#etcd.map(({ host }) => this.#etcdUrl(host)) }
    const certs = join(this.#directory, 'certs/voters', nodeId)
    return {
      managed: { voters: nodeIds.map(id => `${id}=${this.network.address(id)}`) },
      caFile: join(certs, 'ca.pem'),
      certFile: join(certs, 'node.pem'),
      keyFile: join(certs, 'node.key'),
    }
  }

  async #initManagedEtcd(): Promise<void> {
    const etcd = [process.execPath, join(here, 'bin/grapevine.js'), 'etcd']
    for (const args of [['certs', join(this.#directory, 'certs')], ['init']]) {
      const code = await this.run('n0', [...etcd, ...args, '--config', this.#configFile('n0')])
      if (code !== 0) throw new Error(this.output)
    }
  }

  /** `pairs` alternates a local Unix socket path with the loopback port on `host` that it forwards to. */
  async #openProxy(host: string, pairs: readonly string[]): Promise<void> {
    const proxy = this.#spawn(host, [process.execPath, proxyScript, ...pairs])
    this.#proxies.push(proxy)
    if (proxy.stdout !== null) await once(proxy.stdout, 'data', { signal: this.#options.signal })
  }

  async #mountDisk(nodeId: string, bytes: number): Promise<void> {
    const disk = join(this.#directory, nodeId)
    await mkdir(disk)
    await run('mount', ['-t', 'tmpfs', '-o', `size=${bytes}`, 'none', disk])
    this.#smallDisks.push(disk)
  }

  #etcdUrl(host: string, port = ETCD_PORT): string {
    return `http://${this.network.address(host)}:${port}`
  }

  #etcdData(host: string): string {
    return join(this.#directory, `${host}.data`)
  }

  #launchEtcd(host: string): ChildProcess {
    const peerUrl = this.#etcdUrl(host, ETCD_PORT + 1)
    const members = this.#etcd.map(member => `${member.host}=${this.#etcdUrl(member.host, ETCD_PORT + 1)}`)
    return this.#spawn(host, [
      'etcd',
      '--name',
      host,
      '--data-dir',
      this.#etcdData(host),
      '--log-level',
      'error',
      '--listen-client-urls',
      `${this.#etcdUrl(host)},http://127.0.0.1:${ETCD_PORT}`,
      '--advertise-client-urls',
      this.#etcdUrl(host),
      '--listen-peer-urls',
      peerUrl,
      '--initial-advertise-peer-urls',
      peerUrl,
      '--initial-cluster',
      members.join(','),
    ])
  }

  async #killEtcdMember(member: EtcdMember): Promise<void> {
    await endChild(member.child, 'SIGKILL')
    member.child = undefined
  }

  #spawn(host: string, command: readonly string[], wrapper?: readonly string[]): ChildProcess {
    const prefix =
      wrapper === undefined
        ? this.network.enter(host)
        : [...wrapper, ...this.network.enterKeepingMounts(host)]
    const [program = '', ...args] = [...prefix, ...command]
    const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'pipe'] })
    // A test run that ends early must leave no process behind.
    const killAtExit = (): void => void child.kill('SIGKILL')
    process.once('exit', killAtExit)
    child.once('exit', () => process.off('exit', killAtExit))
    return child
  }

  async #end(nodeId: string, signal: NodeJS.Signals): Promise<number | null> {
    const node = this.#running(nodeId)
    const { child } = node
    node.child = undefined
    return endChild(child, signal)
  }

  #configFile(nodeId: string): string {
    return join(this.#directory, `${nodeId}.yaml`)
  }

  #running(nodeId: string): Running {
    const node = this.#nodes.get(nodeId)
    if (node === undefined) throw new Error(`the lab has no node ${nodeId}`)
    return node
  }
}

function getOver(socketPath: string, path: string): Promise<{ status: number; body: string }> {
  return new Promise(resolve => {
    const asked = request({ socketPath, path, timeout: 2000 }, response => {
      let body = ''
      response.setEncoding('utf8')
      response.on('data', chunk => (body += String(chunk)))
      response.on('end', () => resolve({ status: response.statusCode ?? 0, body }))
      response.on('error', () => resolve({ status: 0, body }))
    })
    asked.on('timeout', () => asked.destroy())
    asked.on('error', () => resolve({ status: 0, body: '' }))
    asked.end()
  })
}

async function endChild(child: ChildProcess | undefined, signal: NodeJS.Signals): Promise<number | null> {
  if (child === undefined) return null
  if (child.exitCode === null && child.signalCode === null) {
    const ended = once(child, 'exit')
    child.kill(signal)
    await ended
  }
  return child.exitCode
}
