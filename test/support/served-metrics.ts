import { once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { configSchema } from '../../src/config/schema.ts'
import { createNode } from '../../src/node/wiring/create-node.ts'
import { openSharedCoordination } from '../../src/node/wiring/shared-coordination.ts'
import { until } from './polling.ts'
import { silentLogger } from './silent-logger.ts'

/** Returns `/metrics` of a node with a webhook, a connector and replication enabled. */
export async function servedMetrics(): Promise<string> {
  const [metrics = ''] = await served('/metrics')
  return metrics
}

/** Runs a temporary node with a webhook, a connector and replication enabled, and returns its response bodies for these admin paths. */
export async function served(...paths: readonly string[]): Promise<string[]> {
  const directory = await mkdtemp(join(tmpdir(), 'grapevine-metrics-'))
  const { coordinationStore, close } = await openSharedCoordination(join(directory, 'coordination'))
  const receiver = createServer((_request, response) => response.end()).listen(0, '127.0.0.1')
  await once(receiver.unref(), 'listening')
  const url = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}`
  const node = await createNode(
    configSchema.parse({
      node: { id: 'node-0', dataDir: join(directory, 'node-0') },
      mqtt: { host: '127.0.0.1', port: 0 },
      mesh: { host: '127.0.0.1', port: 0 },
      admin: { port: 0 },
      // Replication requires etcd in the configuration; the test injects a different store.
      coordination: { store: 'etcd' },
      sessions: { drainTimeoutMs: 0 },
      auth: { anonymous: true },
      queues: { declared: [{ name: 'orders', filters: ['unused'] }] },
      rules: [{ name: 'noise', filters: ['unused'], drop: true }],
      connectors: [
        { name: 'lake', type: 'http', url, filters: ['unused'] },
        { name: 'later', type: 'delay' },
      ],
      // No event in this test triggers the webhook.
      webhooks: [
        {
          name: 'crm',
          url,
          secret: 'never used for anything',
          events: ['client.refused'],
        },
      ],
    }),
    {
      logger: silentLogger,
      hooks: { publishFilters: ['unused'], onPublish: () => undefined },
      coordinationStore,
    },
  )
  try {
    // Connectors and queues report metrics only once their partitions are open.
    for (const label of ['connector=', 'queue='])
      await until(async () => (await (await fetch(`${node.adminUrl}/metrics`)).text()).includes(label))
    return await Promise.all(paths.map(async path => (await fetch(node.adminUrl + path)).text()))
  } finally {
    await node.stop()
    receiver.close()
    await close()
    await rm(directory, { recursive: true, force: true })
  }
}
