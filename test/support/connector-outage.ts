/** The failure scenario that every connector type must pass, on three broker processes and a real etcd. */
import assert from 'node:assert/strict'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { deliveryViolations } from '../durability/delivery-checker.ts'
import { LoadPublisher } from '../durability/load-publisher.ts'
import { startPrivateEtcd } from './private-etcd.ts'
import { polling } from './polling.ts'
import { BrokerProcess } from './broker-process.ts'

const OUTAGE_MS = 60_000
const WAIT_MS = 180_000
/** Each of the three publishers sends up to 10 messages at this interval. */
const TICK_MS = 100
const NAME = 'outage'
const nodeIds = ['a', 'b', 'c'] as const

export interface OutageDestination {
  /** The connector's configuration without `name`. It must send the topics `load/#` to the destination. */
  readonly connector: object
  /** Contents of the secret files, by name. */
  readonly secrets?: Readonly<Record<string, string>>
  stop(): Promise<void>
  /** Starts the destination again, with everything that it had acknowledged. */
  start(): Promise<void>
  /** The payloads that the destination has, in the order of arrival within each topic. Each is `CLIENTID-NUMBER`. */
  payloads(): Promise<readonly string[]>
}

/**
 * Under QoS 1 load, the destination is down for a minute, during which the connector's owner is killed and its disk deleted. The next owner
 * is lost in the same way while it is sending. Asserts that every acknowledged message arrives, with first deliveries in order per topic.
 *
 * Returns the payloads that a publisher sent twice. Only those may reach the destination under two different message ids.
 */
export async function survivesOutage(destination: OutageDestination): Promise<ReadonlySet<string>> {
  const directory = await mkdtemp(join(tmpdir(), 'grapevine-outage-'))
  for (const [file, text] of Object.entries(destination.secrets ?? {}))
    await writeFile(join(directory, file), text)
  const etcd = await startPrivateEtcd()
  const brokers = new Map<string, BrokerProcess>()
  const resent = new Set<string>()
  const clients = nodeIds.map((nodeId: string) => {
    const name = `p${nodeId}`
    const publisher = new LoadPublisher({
      name,
      topic: `load/${name}`,
      qos: 1,
      version: 5,
      mayBeRefused: true,
    })
    publisher.allow(0)
    return { publisher, nodeId }
  })
  const histories = () => clients.map(({ publisher }) => publisher.history)
  const load = setInterval(() => clients.forEach(({ publisher }) => publisher.allow(10)), TICK_MS)

  async function boot(id: string): Promise<void> {
    const home = join(directory, id)
    await mkdir(home)
    const configuration = {
      node: { id, cluster: 'source', dataDir: join(home, 'data'), secretsDir: directory },
      coordination: { store: 'etcd', etcd: { endpoints: [etcd.url] }, leaseTtlMs: 10_000 },
      connectors: [{ name: NAME, ...destination.connector }],
    }
    brokers.set(id, await BrokerProcess.start(home, configuration))
  }

  async function connect(client: (typeof clients)[number], nodeId: string): Promise<void> {
    client.nodeId = nodeId
    await until(`${nodeId} accepts a publisher`, async () => {
      for (const payload of client.publisher.unacknowledged) resent.add(payload)
      return (await client.publisher.connect(brokers.get(nodeId)?.mqttPort ?? 0)) === 0
    })
  }

  async function findOwner(): Promise<string> {
    let owner: string | undefined
    await until('a node owns the connector', async () => {
      const response = await fetch(`${[...brokers.values()][0]?.adminUrl}/api/v1/queues`)
      const { queues = [] } = (await response.json()) as {
        queues?: { name: string; status: { nodeId: string } | null }[]
      }
      owner = queues.find(({ name }) => name === NAME)?.status?.nodeId
      return owner !== undefined && brokers.has(owner)
    })
    return owner as string
  }

  async function replicasInSync(): Promise<void> {
    await until('every node has an in-sync replica', async () => {
      const read = (name: string) => Promise.all([...brokers.values()].map(broker => broker.metric(name)))
      const [inSync, promoted] = [
        await read('grapevine_replica_in_sync'),
        await read('grapevine_promoted_replicas'),
      ]
      return inSync.every(value => value === 1) && promoted.every(value => value === 0)
    })
  }

  /** Kills the node that owns the connector, deletes its disk, moves its publishers to another node, and starts an empty node. */
  async function loseOwner(replacement: string): Promise<void> {
    await replicasInSync()
    const owner = await findOwner()
    await brokers.get(owner)?.kill()
    brokers.delete(owner)
    await rm(join(directory, owner), { recursive: true })
    const [other = ''] = brokers.keys()
    for (const client of clients) if (client.nodeId === owner) await connect(client, other)
    await findOwner()
    await boot(replacement)
  }

  async function progress(): Promise<void> {
    const before = (await destination.payloads()).length
    await until('more messages arrive', async () => (await destination.payloads()).length > before + 300)
  }

  try {
    for (const id of nodeIds) await boot(id)
    await replicasInSync()
    await findOwner()
    for (const client of clients) await connect(client, client.nodeId)
    await progress()

    await destination.stop()
    const outage = pause(OUTAGE_MS)
    await pause(OUTAGE_MS / 4)
    await loseOwner('d')
    await outage
    await destination.start()
    await progress()
    await loseOwner('e')
    await progress()

    await Promise.all(clients.map(({ publisher }) => publisher.finish()))
    const violations = async () => deliveryViolations(histories(), await destination.payloads())
    // A timeout is ignored, because the assertion below lists the lost messages.
    await until('all messages arrive', async () =>
      (await violations()).every(line => !line.startsWith('lost')),
    ).catch(() => undefined)
    assert.deepEqual((await violations()).slice(0, 20), [])
    assert.deepEqual(clients.flatMap(({ publisher }) => publisher.violations), []) // prettier-ignore
    console.log(
      `      ${histories().reduce((sum, { acknowledged }) => sum + acknowledged.size, 0)} messages arrived`,
    )
    return resent
  } catch (error) {
    for (const [id, broker] of brokers) console.error(`--- ${id}\n${broker.output}`)
    throw error
  } finally {
    clearInterval(load)
    for (const { publisher } of clients) publisher.drop()
    await Promise.all([...brokers.values()].map(broker => broker.kill()))
    await etcd.close()
    await rm(directory, { recursive: true, force: true })
  }
}

export function until(what: string, isTrue: () => boolean | Promise<boolean>): Promise<void> {
  return polling({ timeoutMs: WAIT_MS, intervalMs: 250 }).until(isTrue, what)
}
