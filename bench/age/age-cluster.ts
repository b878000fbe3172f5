/**
 * The three nodes of `bench age`, and the events that recur in each cycle. `steady` runs throughout, so that its leaks add up. `restarted`
 * keeps its id and disk. The third node is replaced under a new id twice per cycle.
 */
import { randomInt } from 'node:crypto'
import { rmSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { FleetNode } from '../fleet/fleet-node.ts'
import { siblingScript } from '../sibling-script.ts'
import type { ShortenedHorizons } from './horizons.ts'
import type { Probe } from './probe-process.ts'

/** Each event with its start, as a share of the cycle. The longest pause follows the drain, after which replicas wait a minute to move. */
export const CYCLE = [
  ['restart', 0.04],
  ['crash', 0.18],
  ['drain', 0.32],
  ['to-etcd', 0.62],
  ['loss', 0.7],
  ['to-gossip', 0.88],
] as const
export type AgeEvent = (typeof CYCLE)[number][0]

const PROBE_TIMEOUT_MS = 15_000

interface AgeClusterOptions {
  readonly directory: string
  readonly etcdPort: number
  readonly shortened: ShortenedHorizons
  readonly signal: AbortSignal
}

export class AgeCluster {
  readonly #options: AgeClusterOptions
  /** `steady`, `restarted`, the replaced node, and during a drain its successor. */
  readonly #nodes: FleetNode[] = []
  /** The nodes that a load balancer would use. */
  readonly #ready = new Set<FleetNode>()
  #replacements = 0

  constructor(options: AgeClusterOptions) {
    this.#options = options
  }

  get ports(): number[] {
    return [...this.#ready].filter(node => node.isRunning).map(node => node.mqttPort)
  }

  /** Omits a successor until its predecessor has gone. */
  get dataDirs(): string[] {
    return this.#nodes.slice(0, 3).map(node => node.dataDir)
  }

  choosePort(): number {
    const { ports } = this
    return ports.length > 0 ? (ports[randomInt(ports.length)] as number) : this.#node(0).mqttPort
  }

  async start(): Promise<void> {
    for (const name of ['steady', 'restarted', 'replaced-0']) await this.#add(name)
    await this.awaitHealthy()
  }

  /** Resolves when no failover is under way and all replicas are in sync, so that the loss of one node must lose nothing. */
  async awaitHealthy(): Promise<void> {
    await this.#node(0).awaitHealthy(3, this.#options.signal)
  }

  async cause(event: AgeEvent): Promise<void> {
    if (event === 'to-etcd' || event === 'to-gossip')
      return this.#node(0).switchMode(event === 'to-etcd' ? 'etcd' : 'gossip', this.#options.signal, () => {})
    await this.awaitHealthy()
    if (event === 'restart' || event === 'crash') {
      await this.#stop(this.#node(1), event === 'restart' ? 'SIGTERM' : 'SIGKILL')
      return this.#start(this.#node(1))
    }
    const successor = `replaced-${++this.#replacements}`
    if (event === 'drain') await this.#add(successor)
    await this.#stop(this.#node(2), event === 'drain' ? 'SIGTERM' : 'SIGKILL')
    this.#remove(this.#node(2))
    if (event === 'loss') await this.#add(successor)
  }

  /** Restarts the nodes that have exited by themselves, and returns their names. Call it between events. */
  async revive(): Promise<string[]> {
    const exited = this.#nodes.filter(node => !node.isRunning)
    for (const node of exited) {
      this.#ready.delete(node)
      await this.#start(node)
    }
    return exited.map(({ name }) => name)
  }

  /** Probes `steady`, `restarted` and the replaced node. The result is undefined for a node that is not ready. */
  async probe(): Promise<(Probe | undefined)[]> {
    const probes = []
    // In turn, because a node's clients and peers wait during its garbage collection.
    for (const node of this.#nodes.slice(0, 3)) {
      const socket = this.#ready.has(node) ? connect(this.#probeSocket(node.name)) : undefined
      socket?.setTimeout(PROBE_TIMEOUT_MS, () => socket.destroy())
      probes.push(socket && ((await json(socket).catch(() => undefined)) as Probe | undefined))
    }
    return probes
  }

  async stop(): Promise<void> {
    await Promise.all(this.#nodes.map(node => this.#stop(node, 'SIGKILL')))
  }

  async #add(name: string): Promise<void> {
    const { directory, etcdPort, shortened } = this.#options
    const node = await FleetNode.create(name, directory, etcdPort, {
      settings: shortened.settings,
      nodeArgs: ['--expose-gc', '--import', siblingScript(import.meta.url, './probe-process')],
      env: {
        AGE_PROBE_SOCKET: this.#probeSocket(name),
        AGE_PROBE_STORE: join(directory, name, 'store'),
        AGE_PROBE_HORIZONS: JSON.stringify(shortened),
      },
    })
    this.#nodes.push(node)
    await this.#start(node)
  }

  async #start(node: FleetNode): Promise<void> {
    // After an abort, `stop` may already have run, so a node started now would be left running.
    this.#options.signal.throwIfAborted()
    await node.start()
    this.#ready.add(node)
  }

  #stop(node: FleetNode, signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    this.#ready.delete(node)
    return node.stop(signal)
  }

  #remove(node: FleetNode): void {
    this.#nodes.splice(this.#nodes.indexOf(node), 1)
    node.deleteData()
    rmSync(this.#probeSocket(node.name), { force: true })
  }

  #node(index: number): FleetNode {
    return this.#nodes[index] as FleetNode
  }

  #probeSocket(name: string): string {
    return join(this.#options.directory, `${name}.sock`)
  }
}
