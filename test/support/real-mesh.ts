import type { Logger } from '../../core/ports/logger.ts'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import mqtt, { type IClientOptions, type MqttClient } from 'mqtt'
import { configSchema } from '../../src/config/schema.ts'
import { createNode } from '../../src/node/wiring/create-node.ts'
import type { GrapevineNode } from '../../src/node/grapevine-node.ts'
import { openSharedCoordination, type SharedCoordination } from '../../src/node/wiring/shared-coordination.ts'
import { startPrivateEtcd, type PrivateEtcd } from './private-etcd.ts'
import { silentLogger } from './silent-logger.ts'

export interface RealMeshOptions {
  readonly nodeIds?: readonly string[]
  /** The coordination store: a private etcd by default, or with `shared` one embedded store for all nodes. */
  readonly store?: 'etcd' | 'shared'
  readonly etcdFlags?: readonly string[]
  /** MQTT ports of the nodes. Default: free ports, which change when a node restarts. */
  readonly mqttPorts?: readonly number[]
  /** Ids of the nodes that link to each other over Unix sockets, as the workers of one machine do. */
  readonly siblings?: readonly string[]
  /** Makes the logger of each node. By default nothing is logged. */
  readonly logger?: () => Logger
  /** Additional configuration sections. */
  readonly config?: Readonly<Record<string, object>>
}

/** For tests that publish on one node right after a SUBACK from another. By default, SUBACK waits at most 200 ms for other nodes. */
export const strictBarrier = { routing: { subackBarrier: 'all', barrierTimeoutMs: 30_000 } } as const

/** In-process nodes with a real coordination store, libp2p over TCP and LevelDB on disk, and MQTT.js clients. */
export class RealMesh {
  readonly nodes: GrapevineNode[] = []
  readonly #options: RealMeshOptions
  readonly #directory: string
  readonly #store: PrivateEtcd | SharedCoordination
  readonly #clients: MqttClient[] = []

  private constructor(options: RealMeshOptions, directory: string, store: PrivateEtcd | SharedCoordination) {
    this.#options = options
    this.#directory = directory
    this.#store = store
  }

  /** Resolves when all nodes are ready. */
  static async start(options: RealMeshOptions = {}): Promise<RealMesh> {
    const directory = await mkdtemp(join(tmpdir(), 'grapevine-mesh-'))
    const store =
      options.store === 'shared'
        ? await openSharedCoordination(join(directory, 'coordination'))
        : await startPrivateEtcd({ flags: options.etcdFlags ?? [] })
    const mesh = new RealMesh(options, directory, store)
    mesh.nodes.push(...(await Promise.all(mesh.#nodeIds.map(nodeId => mesh.#boot(nodeId)))))
    await Promise.all(mesh.nodes.map(node => node.whenReady()))
    return mesh
  }

  get etcdUrl(): string {
    if (!('url' in this.#store)) throw new Error('this mesh has no etcd')
    return this.#store.url
  }

  node(index: number): GrapevineNode {
    const node = this.nodes[index]
    if (node === undefined) throw new Error(`there is no node ${index}`)
    return node
  }

  /** Restarts a stopped node on its existing data, at the same index. Resolves when it is ready. */
  async startAgain(index: number): Promise<void> {
    const node = await this.#boot(this.#nodeIds[index] ?? '')
    this.nodes[index] = node
    await node.whenReady()
  }

  /** Returns a client that is still connecting, so that a test can add listeners before any packet arrives. Reconnects default to off. */
  dial(index: number, clientId: string, options: IClientOptions = {}): MqttClient {
    const url = `mqtt://${this.node(index).mqttAddress}`
    const client = mqtt.connect(url, { protocolVersion: 5, clientId, reconnectPeriod: 0, ...options })
    this.#clients.push(client)
    return client
  }

  /** Returns a connected client that never reconnects. */
  async connect(index: number, clientId: string, options: IClientOptions = {}): Promise<MqttClient> {
    const url = `mqtt://${this.node(index).mqttAddress}`
    const client = await mqtt.connectAsync(
      url,
      { protocolVersion: 5, clientId, reconnectPeriod: 0, ...options },
      false,
    )
    this.#clients.push(client)
    return client
  }

  async endClients(): Promise<void> {
    await Promise.all(this.#clients.splice(0).map(client => client.endAsync(true)))
  }

  async close(): Promise<void> {
    await this.endClients()
    await Promise.all(this.nodes.map(node => node.stop()))
    await this.#store.close()
    await rm(this.#directory, { recursive: true, force: true })
  }

  get #nodeIds(): readonly string[] {
    return this.#options.nodeIds ?? ['node-0', 'node-1', 'node-2']
  }

  #boot(nodeId: string): Promise<GrapevineNode> {
    const store = this.#store
    const { node, ...config } = this.#options.config ?? {}
    return createNode(
      configSchema.parse({
        node: { id: nodeId, dataDir: join(this.#directory, nodeId), ...node },
        mqtt: { host: '127.0.0.1', port: this.#options.mqttPorts?.[this.#nodeIds.indexOf(nodeId)] ?? 0 },
        mesh: { host: '127.0.0.1', port: 0 },
        admin: { port: 0 },
        ...('url' in store && { coordination: { store: 'etcd', etcd: { endpoints: [store.url] } } }),
        auth: { anonymous: true },
        ...config,
      }),
      {
        logger: this.#options.logger?.() ?? silentLogger,
        ...('coordinationStore' in store && { coordinationStore: store.coordinationStore }),
        ...(this.#options.siblings?.includes(nodeId) === true && {
          siblings: {
            directory: join(this.#directory, 'siblings'),
            secret: 'known to the siblings of one test',
          },
        }),
      },
    )
  }
}
