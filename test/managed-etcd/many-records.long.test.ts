import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { connectAsync, type MqttClient } from 'mqtt'
import type { IncarnationRef } from '../../coordination/records/keys.ts'
import { putOwnership } from '../../coordination/records/session-record.ts'
import { resultOf } from '../../coordination/store/store-calls.ts'
import { limits } from '../../core/limits.ts'
import type { CoordinationOperation, CoordinationStore } from '../../core/ports/coordination-store.ts'
import { connectEtcd } from '../../src/node/wiring/open-coordination.ts'
import { SystemRandom } from '../../src/system/system-random.ts'
import { polling } from '../support/polling.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { clock, eachWithCluster, keys, VOTERS, type ManagedCluster } from './managed-cluster.ts'
import type { EtcdMemberStatus } from '../../src/schemas/admin/cluster.ts'

const RECORDS = Number(process.env['RECORDS'] ?? 2_000_000)
const CLIENTS_PER_NODE = 10
const WRITERS = 4
const PUBLISH_INTERVAL_MS = 500
/** Managed etcd does not defragment much smaller files. */
const FRAGMENTED_BYTES_MIN = 110 * 2 ** 20

const { eventually } = polling({ timeoutMs: 600_000, intervalMs: 1000 })

describe(`a managed etcd with ${RECORDS} ownership records @soak`, function () {
  this.timeout(3_600_000)
  let cluster: ManagedCluster
  let store: CoordinationStore
  let closeStore: (() => unknown) | undefined
  let traffic: Traffic
  beforeEach(() => (traffic = new Traffic()))
  afterEach(() => Promise.all([traffic.close(), closeStore?.()]))
  eachWithCluster(created => (cluster = created))

  const healthy = (): Promise<readonly EtcdMemberStatus[]> => eventually(() => cluster.healthy())

  /** A node that loses its lease registers again, at another revision. */
  async function registrations(): Promise<string[]> {
    const { entries } = await eventually(() => store.range(keys.members))
    return entries.map(({ key, createRevision }) => `${key}@${createRevision}`)
  }

  async function write(success: readonly CoordinationOperation[]): Promise<void> {
    await eventually(async () => resultOf(await store.transact({ compare: [], success, failure: [] })))
  }

  async function writeRecords(count: number): Promise<void> {
    const { entries } = await eventually(() => store.range(keys.members))
    const owners = entries.flatMap(({ key }) => keys.parseMember(key) ?? [])
    let next = 0
    const writer = async (): Promise<void> => {
      while (next < count) {
        const length = Math.min(limits.coordinationTransactionOpsMax, count - next)
        await write(Array.from({ length }, () => ownershipOf(next++, owners)))
      }
    }
    await Promise.all(Array.from({ length: WRITERS }, writer))
  }

  /** Large values create history much faster than records do. */
  async function padHistory(sizeBytes: number): Promise<void> {
    const value = Buffer.alloc(60_000)
    while ((await eventually(() => store.status())).sizeInUseBytes < sizeBytes)
      await write(Array.from({ length: 8 }, (_, index) => ({ type: 'put', key: `/padding/${index}`, value })))
  }

  async function restart(role: EtcdMemberStatus['state'], signal: NodeJS.Signals): Promise<void> {
    const { nodeId } = (await healthy()).find(({ state }) => state === role) ?? assert.fail()
    const pid = cluster.etcdPid(nodeId)
    process.kill(pid, signal)
    await eventually(() => assert.notEqual(cluster.etcdPid(nodeId), pid))
  }

  async function printMembers(): Promise<void> {
    for (const { nodeId, version, sizeBytes = 0 } of await healthy()) {
      const status = await readFile(`/proc/${cluster.etcdPid(nodeId)}/status`, 'utf8')
      const memory = [...status.matchAll(/(RssAnon|RssFile|VmHWM):\s+(\d+)/g)].map(
        ([, name, kib]) => `${name} ${Math.round((Number(kib) * 1024) / 1e6)} MB`,
      )
      console.log(
        `        ${nodeId} (${version}): file ${Math.round(sizeBytes / 1e6)} MB, ${memory.join(', ')}`,
      )
    }
  }

  it('is compacted, defragmented and restarted without a failover, a lost lease or a disconnected client', async () => {
    // Restores the defaults, in particular the three-second lease.
    cluster.sections = { routing: {}, sessions: {} }
    await cluster.request('a', 'init')
    await cluster.start(...VOTERS)
    await healthy()
    const ports = { clock, random: new SystemRandom(), logger: silentLogger }
    ;({ coordinationStore: store, close: closeStore } = await connectEtcd(cluster.config('a'), ports))
    await writeRecords(RECORDS)
    await printMembers()
    const { sizeInUseBytes } = await eventually(() => store.status())
    const fragmentedBytes = Math.max(FRAGMENTED_BYTES_MIN, 2.2 * sizeInUseBytes)
    await writeRecords(Math.ceil(RECORDS / 4))
    await padHistory(fragmentedBytes)

    const nodes = await Promise.all(VOTERS.map(id => cluster.ready(id)))
    // Only a node with an in-sync replica can fail over.
    for (const { adminUrl } of nodes)
      await eventually(async () =>
        assert.match(await (await fetch(`${adminUrl}/metrics`)).text(), /^grapevine_replica_in_sync\S* 1$/m),
      )
    const mqttPorts = nodes.map(({ mqttPort }) => mqttPort)
    await traffic.start(mqttPorts)
    const registered = await registrations()
    assert.equal(registered.length, VOTERS.length)

    const survives = async (name: string, disturb: () => Promise<void>): Promise<void> => {
      const startedMs = clock.now()
      await disturb()
      await healthy()
      const delayMs = await traffic.assertDelivered()
      const seconds = Math.round((clock.now() - startedMs) / 1000)
      console.log(`      ${name}: ${seconds} s, slowest PUBACK ${Math.round(delayMs)} ms`)
      await printMembers()
      for (const id of VOTERS) assert(!cluster.log(id).includes('"failover.started"'), `failover on ${id}`)
      assert.deepEqual(await registrations(), registered)
      for (const port of mqttPorts)
        await (await eventually(() => connect(port, `${name}-${port}`))).endAsync()
    }
    await survives('compaction and defragmentation', async () => {
      await eventually(async () => store.compact((await store.get(keys.leader)).revision))
      await eventually(async () => {
        for (const { sizeBytes = Infinity } of await healthy()) assert(sizeBytes < 0.6 * fragmentedBytes)
      })
    })
    await survives('restart of a follower', () => restart('follower', 'SIGTERM'))
    await survives('restart of the leader', () => restart('leader', 'SIGTERM'))
    await survives('crash of the leader', () => restart('leader', 'SIGKILL'))
    for (const index of [0, RECORDS - 1]) assert((await eventually(() => store.get(sessionKey(index)))).entry)
  })
})

function sessionKey(index: number): string {
  return keys.session(`device-${String(index).padStart(13, '0')}`)
}

function ownershipOf(index: number, owners: readonly IncarnationRef[]): CoordinationOperation {
  const { nodeId, incarnation } = owners[index % owners.length] ?? assert.fail()
  const owner = { node: nodeId, incarnation, epoch: 1, tokenRevision: 0 }
  const claim = { nonce: randomBytes(8).toString('base64url'), expiry: 86_400, sinceMs: Date.now() }
  return putOwnership(sessionKey(index), { ...owner, ...claim, how: 'new' }, false)
}

function connect(port: number, clientId: string): Promise<MqttClient> {
  return connectAsync(`mqtt://127.0.0.1:${port}`, { clientId, clean: false, reconnectPeriod: 0 }, false)
}

/** Persistent clients, each of which keeps publishing at QoS 1 to a client on the next node. */
class Traffic {
  readonly #clients: MqttClient[] = []
  readonly #undelivered = new Set<number>()
  readonly #faults: string[] = []
  #published = 0
  #slowestMs = 0

  async start(ports: readonly number[]): Promise<void> {
    const count = CLIENTS_PER_NODE * ports.length
    for (let index = 0; index < count; index++) {
      const client = await eventually(() => connect(ports[index % ports.length] as number, `client-${index}`))
      this.#clients.push(client)
      client.on('close', () => this.#faults.push(`client-${index} was disconnected`))
      client.on('message', (_, payload) => this.#undelivered.delete(Number(payload.toString())))
      await client.subscribeAsync(`to/${index}`, { qos: 1 })
    }
    for (const [index, client] of this.#clients.entries())
      this.#publish(client, `to/${(index + 1) % count}`).catch((error: unknown) =>
        this.#faults.push(String(error)),
      )
  }

  /** Waits for all messages up to the next round. Returns the longest wait for a PUBACK since the last call, in ms. */
  async assertDelivered(): Promise<number> {
    const last = this.#published + this.#clients.length
    const isDelivered = (): boolean => this.#published >= last && Math.min(...this.#undelivered) > last
    await eventually(() => assert(this.#faults.length > 0 || isDelivered(), 'messages are missing'))
    assert.deepEqual(this.#faults, [])
    const slowestMs = this.#slowestMs
    this.#slowestMs = 0
    return slowestMs
  }

  async close(): Promise<void> {
    await Promise.all(this.#clients.map(client => client.endAsync(true)))
  }

  async #publish(client: MqttClient, topic: string): Promise<void> {
    while (client.connected) {
      await delay(PUBLISH_INTERVAL_MS)
      const sentMs = clock.now()
      this.#undelivered.add(++this.#published)
      await client.publishAsync(topic, String(this.#published), { qos: 1 })
      this.#slowestMs = Math.max(this.#slowestMs, clock.now() - sentMs)
    }
  }
}
