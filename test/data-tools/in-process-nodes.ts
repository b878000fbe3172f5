import { randomUUID } from 'node:crypto'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { configSchema, type NodeConfig, type NodeConfigInput } from '../../src/config/schema.ts'
import type { GrapevineNode } from '../../src/node/grapevine-node.ts'
import { createNode } from '../../src/node/wiring/create-node.ts'
import { silentLogger } from '../support/silent-logger.ts'
import type { NodeAddress } from './sample-data.ts'
import { adminFetch } from '../support/admin-fetch.ts'

export interface StartedNode extends NodeAddress {
  stop(): Promise<void>
}

export const quiet = { logger: silentLogger, progress: (): void => undefined }

/** Call inside `describe`. Gives each test its own directory and cluster name, and stops its nodes afterwards. */
export function inProcessNodes() {
  let directory: string
  let cluster: string
  const nodes: GrapevineNode[] = []

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-data-'))
    cluster = randomUUID().slice(0, 8)
  })

  afterEach(async () => {
    await Promise.all(nodes.splice(0).map(node => node.stop()))
    await rm(directory, { recursive: true, force: true })
  })

  const path = (name: string): string => join(directory, name)

  /** Returns a node configuration. Without `etcd`, it uses the embedded store. `dir` defaults to `id`. */
  function configOf(
    id: string,
    { etcd, dir = id, ...sections }: { etcd?: string; dir?: string } & NodeConfigInput = {},
  ): NodeConfig {
    return configSchema.parse({
      node: { id, cluster, dataDir: path(dir) },
      mqtt: { host: '127.0.0.1', port: 0 },
      mesh: { host: '127.0.0.1', port: 0 },
      admin: { port: 0 },
      auth: { anonymous: true },
      routing: { subackBarrier: 'all', barrierTimeoutMs: 30_000 },
      // Long enough that a busy machine causes no failover.
      sessions: { failoverAfterMs: 600_000 },
      ...(etcd !== undefined && { coordination: { store: 'etcd', etcd: { endpoints: [etcd] } } }),
      ...sections,
    })
  }

  async function start(config: NodeConfig, logger = silentLogger): Promise<StartedNode> {
    const node = await createNode(config, { logger })
    nodes.push(node)
    await node.whenReady()
    return {
      mqttPort: Number(node.mqttAddress.split(':').at(-1)),
      adminUrl: node.adminUrl,
      stop: () => node.stop(),
    }
  }

  /** Downloads a backup, and returns the path of the file. */
  async function backUp({ adminUrl }: NodeAddress): Promise<string> {
    const response = await adminFetch(`${adminUrl}/api/v1/backup`, { method: 'POST' })
    if (!response.ok) throw new Error(await response.text())
    const file = path(`${randomUUID()}.backup`)
    await writeFile(file, await response.bytes())
    return file
  }

  return { path, configOf, start, backUp }
}
