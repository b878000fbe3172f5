import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import mqtt, { type IConnackPacket, type MqttClient } from 'mqtt'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { BrokerProcess } from '../support/broker-process.ts'

interface Boot {
  readonly zone?: string
  readonly replicationFactor?: number
  readonly inSyncReplicasMin?: number
  readonly failoverAfterMs?: number
  readonly onStop?: 'drain' | 'keep'
  readonly autoSubscribe?: readonly { readonly filter: string }[]
  readonly heapMib?: number
  readonly workers?: number
  readonly leaseTtlMs?: number
  readonly env?: NodeJS.ProcessEnv
  readonly auth?: object
  readonly storage?: object
  readonly mesh?: { readonly host: string; readonly port: number; readonly announce: readonly string[] }
}

/** Call inside `describe`. Provides a fresh etcd for each test, and broker processes that join it. */
export function nodeLossCluster() {
  let etcd: PrivateEtcd
  let directory: string
  const brokers = new Map<string, BrokerProcess>()
  const clients: MqttClient[] = []

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-node-loss-'))
    etcd = await startPrivateEtcd()
  })

  afterEach(async () => {
    for (const client of clients.splice(0)) client.end(true)
    await Promise.all(Array.from(brokers.values(), broker => broker.kill()))
    await etcd.close()
    await rm(directory, { recursive: true, force: true })
  })

  async function boot(
    id: string,
    { zone, heapMib, workers, leaseTtlMs = 3000, mesh, auth, storage, env, ...sessions }: Boot = {},
  ): Promise<void> {
    const home = join(directory, id)
    await mkdir(home, { recursive: true })
    const coordination = {
      store: 'etcd',
      etcd: { endpoints: [etcd.url] },
      leaseTtlMs,
      renewIntervalMs: 500,
      leaseMarginMs: 500,
    }
    const node = { id, zone, workers, cluster: 'node-loss', dataDir: dataDir(id) }
    const heap = heapMib === undefined ? [] : [`--max-old-space-size=${heapMib}`]
    brokers.set(
      id,
      await BrokerProcess.start(
        home,
        {
          node,
          coordination,
          sessions,
          ...(mesh && { mesh }),
          ...(auth && { auth }),
          ...(storage && { storage }),
        },
        heap,
        env,
      ),
    )
  }

  function connect(id: string, options: { clientId: string; clean: boolean }): MqttClient {
    const port = brokers.get(id)?.mqttPort ?? 0
    const client = mqtt.connect(`mqtt://127.0.0.1:${port}`, {
      ...options,
      protocolVersion: 5,
      reconnectPeriod: 200,
      reconnectOnConnackError: true,
      properties: { sessionExpiryInterval: 3600 },
    })
    client.on('error', () => undefined)
    clients.push(client)
    return client
  }

  async function loseNode(id: string): Promise<void> {
    await brokers.get(id)?.kill()
    await rm(join(directory, id), { recursive: true, force: true })
  }

  const dataDir = (id: string): string => join(directory, id, 'data')

  return { brokers, boot, loseNode, connect, dataDir }
}

export function connected(client: MqttClient): Promise<IConnackPacket> {
  return new Promise(resolve => client.once('connect', resolve))
}
