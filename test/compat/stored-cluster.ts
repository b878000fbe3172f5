/**
 * A fixture of an etcd cluster: node `a` with two workers and node `b` with one, which host each other's replicas. It holds
 * offline sessions, the queues of `storedQueues` and the data that the other `stored-*.ts` files add, and nothing in it expires. The nodes
 * are killed rather than stopped, so that the replicas remain eligible for failover. A backup file of both lies beside their data
 * directories. Node `c` is a former member.
 */
import assert from 'node:assert/strict'
import { glob, mkdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { QueuesView } from '../../src/schemas/admin/queues.ts'
import { dataDirId } from '../../src/node/data-dir.ts'
import { spawnCli } from '../cli/run-cli.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { RawClient } from '../support/raw-client.ts'
import { dumpEtcd, loadEtcd, type EtcdDump } from './etcd-dump.ts'
import { storedConnectors, writeConnectors } from './stored-connectors.ts'
import { resume } from './expected-data.ts'
import { removeLogs } from './stored-mesh.ts'
import { eventually } from '../support/polling.ts'
import { BrokerProcess } from '../support/broker-process.ts'
import { processTree, untilGone } from '../support/process-tree.ts'
import { DELAY_CONNECTOR, writeDeliveries } from './stored-deliveries.ts'
import { writeDevice } from './stored-device.ts'
import { MEMBER_HORIZON_MS, writeFormerMember } from './stored-former-member.ts'
import { writeSharedProperties } from './stored-properties.ts'
import { RESIZED_QUEUE, writeResizedQueue } from './stored-resize.ts'
import { adminFetch } from '../support/admin-fetch.ts'

const WORKERS = { a: 2, b: 1, c: 1 }
type NodeName = keyof typeof WORKERS
const ETCD_FILE = 'etcd.json'

export const backupFile = (fixture: string, name: NodeName): string => join(fixture, `${name}.backup`)

const numbered = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, index) => `${prefix}-${index}`)

/** Offline sessions, enough for every worker to own some. Each is subscribed to `to/<client id>` and `to/all`. */
export const storedSessions = { a: numbered('a', 8), b: numbered('b', 2) }
export const storedMessages = (clientId: string): string[] => [`for ${clientId}`, 'for all']

/** The options of each queue, and the payloads it holds in the order of publication. */
export const storedQueues = {
  dead: { options: {}, payloads: ['poison'] },
  jobs: { options: { filters: ['jobs/#'], deadLetters: 'dead' }, payloads: numbered('job', 5) },
  'orders@billing': { options: { filters: ['orders/#'] }, payloads: numbered('order', 3) },
  'orders@stats': { options: { filters: ['orders/#'], ackTopics: true }, payloads: numbered('order', 3) },
  readings: {
    options: { filters: ['readings/#'], partitions: 3, ordered: true },
    payloads: numbered('reading', 12),
  },
}

export class StoredCluster {
  readonly #directory: string
  readonly #etcd: PrivateEtcd
  readonly #nodes: BrokerProcess[] = []

  private constructor(directory: string, etcd: PrivateEtcd) {
    this.#directory = directory
    this.#etcd = etcd
  }

  static async create(directory: string): Promise<StoredCluster> {
    await mkdir(directory, { recursive: true })
    return new StoredCluster(directory, await startPrivateEtcd())
  }

  /** Starts etcd with the keys of the fixture in `directory`. The nodes will modify that directory. */
  static async open(directory: string): Promise<StoredCluster> {
    const dump = JSON.parse(await readFile(join(directory, ETCD_FILE), 'utf8')) as EtcdDump
    const cluster = await StoredCluster.create(directory)
    await loadEtcd(cluster.#etcd.url, await relocated(dump, directory))
    return cluster
  }

  get etcdUrl(): string {
    return this.#etcd.url
  }

  start(name: NodeName, flags: Readonly<Record<string, string>> = {}): Promise<BrokerProcess> {
    const node = BrokerProcess.withFlags(join(this.#directory, name), { ...this.#flagsOf(name), ...flags })
    this.#nodes.push(node)
    return node.untilReady()
  }

  /** Restores a node's backup from the fixture in `fixture` into this cluster. */
  async restore(name: NodeName, fixture: string): Promise<void> {
    const flags = { ...this.#flagsOf(name), 'node.dataDir': join(this.#directory, name) }
    const args = Object.entries(flags).map(([key, value]) => `--${key}=${value}`)
    const { code, stderr } = await spawnCli(['restore', backupFile(fixture, name), ...args])
    assert.equal(code, 0, stderr)
  }

  #flagsOf(name: NodeName): Record<string, string> {
    return {
      'node.id': name,
      'node.workers': String(WORKERS[name]),
      'mesh.host': '127.0.0.1',
      'mesh.port': '0',
      'coordination.store': 'etcd',
      'coordination.etcd.endpoints': this.#etcd.url,
      'sessions.expiryIntervalMax': String(0xffff_ffff),
      'routing.subackBarrier': 'all',
      // The fixture is opened after a reboot or on another machine, where a replica is trusted only if it was written in this mode.
      'storage.sync': 'always',
      'auth.anonymous': 'true',
    }
  }

  /** Starts `a` and `b` with failover delayed, so that neither replaces the other during a slow start. */
  startBoth(flags: Readonly<Record<string, string>> = {}): Promise<[BrokerProcess, BrokerProcess]> {
    const all = { 'sessions.failoverAfterMs': '600000', ...flags }
    return Promise.all([this.start('a', all), this.start('b', all)])
  }

  async save(): Promise<void> {
    await this.#killNodes()
    const dump = await dumpEtcd(this.#etcd.url)
    await writeFile(join(this.#directory, ETCD_FILE), `${JSON.stringify(dump, null, 2)}\n`)
    await removeLogs(this.#directory)
  }

  async close(): Promise<void> {
    await this.#killNodes()
    await this.#etcd.close()
  }

  async #killNodes(): Promise<void> {
    const pids = this.#nodes.splice(0).flatMap(({ pid }) => processTree(pid))
    for (const pid of pids) {
      try {
        process.kill(pid, 'SIGKILL')
      } catch {
        // The process has already exited.
      }
    }
    await untilGone(pids)
  }
}

/**
 * Makes the dump say that the nodes last ran in `directory`, as in an upgrade in place. A data directory's id depends on its path, its
 * marker file's inode and the host name. A node that finds a different id in etcd cannot prove that its previous incarnation has stopped.
 */
async function relocated(dump: EtcdDump, directory: string): Promise<EtcdDump> {
  let { keys } = dump
  for await (const marker of glob(`${directory}/**/grapevine.json`)) {
    const id = await dataDirId(dirname(marker))
    const oldId = new RegExp(`${id.split('.')[0]}\\.[0-9a-f]{16}`)
    keys = keys.map(entry => ({ ...entry, value: btoa(atob(entry.value).replace(oldId, id)) }))
  }
  return { ...dump, keys }
}

/** Returns the number of messages in the reachable partitions of each queue; undefined if none is reachable. */
export async function queueDepths(node: BrokerProcess): Promise<Record<string, number | undefined>> {
  const { queues } = await node.ask<QueuesView>('/api/v1/queues')
  const own = queues.filter(
    ({ name }) => ![...storedConnectors, DELAY_CONNECTOR, RESIZED_QUEUE].includes(name),
  )
  return Object.fromEntries(own.map(({ name, status }) => [name, status?.messages]))
}

export function untilQueuesAreWhole(node: BrokerProcess): Promise<void> {
  const expected = Object.entries(storedQueues).map(([name, { payloads }]) => [name, payloads.length])
  return eventually(async () => assert.deepEqual(await queueDepths(node), Object.fromEntries(expected)))
}

/** Writes the fixture with the software of this tree. */
export async function writeStoredCluster(directory: string): Promise<void> {
  const cluster = await StoredCluster.create(directory)
  try {
    // With `sessions.inSyncReplicasMin` 2, every acknowledged write is on a replica.
    const flags = {
      'sessions.inSyncReplicasMin': '2',
      'coordination.memberHorizonMs': String(MEMBER_HORIZON_MS),
    }
    const [a, b] = await cluster.startBoth(flags)
    await writeFormerMember(await cluster.start('c', flags), cluster.etcdUrl)
    await writeSessions(a, storedSessions.a)
    await writeSessions(b, storedSessions.b)
    for (const [name, { options }] of Object.entries(storedQueues)) {
      const response = await adminFetch(`${a.adminUrl}/api/v1/queues/${name}`, {
        method: 'PUT',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify(options),
      })
      assert.equal(response.status, 201, await response.text())
    }
    const publisher = await RawClient.open(a.mqttPort, 5)
    await publisher.connect({ clientId: 'publisher' })
    const publish = (topic: string, payload: string): Promise<void> =>
      publisher.publishThrough(topic, payload, { qos: 1, properties: { userProperties: { note: payload } } })

    await publish('jobs/poison', 'poison')
    await rejectOne(b, 'jobs')
    for (const payload of storedQueues.jobs.payloads) await publish('jobs/new', payload)
    for (const payload of storedQueues['orders@billing'].payloads) await publish('orders/new', payload)
    for (const payload of storedQueues.readings.payloads) await publish(`readings/${payload}`, payload)
    await untilQueuesAreWhole(a)
    await writeConnectors(a)
    await writeDevice(a, cluster.etcdUrl)
    await writeSharedProperties(a)
    await writeResizedQueue(a)
    await writeDeliveries(a)
    // Publish these last. Every worker stores some of them and replicates in order, so their PUBACKs confirm that
    // all earlier writes are replicated too, unless a worker lags and its messages go through an outbox.
    for (const clientId of Object.values(storedSessions).flat())
      await publish(`to/${clientId}`, `for ${clientId}`)
    await publish('to/all', 'for all')
    for (const [name, { adminUrl }] of [
      ['a', a],
      ['b', b],
    ] as const) {
      const { code, stderr } = await spawnCli(['backup', backupFile(directory, name), '--admin', adminUrl])
      assert.equal(code, 0, stderr)
    }
    await cluster.save()
  } finally {
    await cluster.close()
  }
}

async function writeSessions({ mqttPort }: BrokerProcess, clientIds: readonly string[]): Promise<void> {
  for (const clientId of clientIds) {
    const { client } = await resume(mqttPort, clientId)
    await client.subscribe(['to/all', `to/${clientId}`].map(topic => ({ topic, qos: 1 })))
    await client.disconnect()
  }
}

/** Turns the first message of a queue into a dead letter. */
async function rejectOne({ mqttPort }: BrokerProcess, queue: string): Promise<void> {
  const consumer = await RawClient.open(mqttPort, 5)
  await consumer.connect({ clientId: 'consumer' })
  await consumer.subscribe(`$queue/${queue}`, { qos: 1 })
  const { messageId = 0 } = await consumer.take('publish')
  consumer.send({ cmd: 'puback', messageId, reasonCode: 0x99 })
  await consumer.settle()
  await consumer.disconnect()
}
