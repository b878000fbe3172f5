import assert from 'node:assert/strict'
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import mqtt, { type IConnackPacket, type MqttClient } from 'mqtt'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { BrokerProcess } from './broker-process.ts'

const nodeIds = ['a', 'b', 'c'] as const
const MESSAGES = 200

interface Boot {
  readonly zone?: string
  readonly copiesMin?: number
  readonly heapMib?: number
}

describe('A broker that dies for ever, with its disk', function () {
  this.timeout(120_000)
  let etcd: PrivateEtcd
  let directory: string
  const brokers = new Map<string, BrokerProcess>()
  const clients: MqttClient[] = []

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-burnt-'))
    etcd = await startPrivateEtcd()
  })

  afterEach(async () => {
    for (const client of clients.splice(0)) client.end(true)
    await Promise.all(Array.from(brokers.values(), broker => broker.kill()))
    await etcd.close()
    await rm(directory, { recursive: true, force: true })
  })

  async function boot(id: string, { zone, copiesMin, heapMib }: Boot = {}): Promise<void> {
    const home = join(directory, id)
    await mkdir(home, { recursive: true })
    const coordination = {
      ...{ store: 'etcd', etcd: { endpoints: [etcd.url] } },
      ...{ leaseTtlMs: 3000, renewIntervalMs: 500, leaseMarginMs: 500 },
    }
    const node = { id, zone, cluster: 'burnt', dataDir: join(home, 'data') }
    const heap = heapMib === undefined ? [] : [`--max-old-space-size=${heapMib}`]
    brokers.set(id, await BrokerProcess.start(home, { node, coordination, sessions: { copiesMin } }, heap))
  }

  function connect(id: string, options: { clientId: string; clean: boolean }): MqttClient {
    const port = brokers.get(id)?.port ?? 0
    const client = mqtt.connect(`mqtt://127.0.0.1:${port}`, {
      ...{ ...options, protocolVersion: 5, reconnectPeriod: 200, reconnectOnConnackError: true },
      properties: { sessionExpiryInterval: 3600 },
    })
    client.on('error', () => undefined)
    clients.push(client)
    return client
  }

  it('has its sessions served elsewhere, with every message that was acknowledged', async () => {
    await Promise.all(nodeIds.map(id => boot(id)))
    const subscriber = connect('a', { clientId: 'keeps', clean: true })
    await connected(subscriber)
    await subscriber.subscribeAsync('t/#', { qos: 1 })
    while ((await brokers.get('a')?.metric('grapevine_store_copy_in_sync')) !== 1) await pause(50)
    await subscriber.endAsync()
    const publisher = connect('b', { clientId: 'sends', clean: true })
    await connected(publisher)
    await Promise.all(
      Array.from({ length: MESSAGES }, (_, i) => publisher.publishAsync('t/x', String(i), { qos: 1 })),
    )
    await brokers.get('a')?.kill()
    await rm(join(directory, 'a'), { recursive: true, force: true })
    const again = connect('c', { clientId: 'keeps', clean: false })
    const got = new Set<string>()
    again.on('message', (_topic, payload) => got.add(payload.toString()))
    const { sessionPresent } = await connected(again)
    assert.equal(sessionPresent, true)
    while (got.size < MESSAGES) await new Promise<void>(resolve => again.once('message', () => resolve()))
    await boot('a')
    assert.ok(brokers.get('a')?.isRunning)
  })

  it('has them served in another zone when its own is lost, from the first acknowledgement on with sessions.copiesMin', async () => {
    const start = (id: string, zone: string): Promise<void> => boot(id, { zone, copiesMin: 2 })
    await start('c', 'west')
    await Promise.all([start('a', 'east'), start('b', 'east')])
    const client = connect('a', { clientId: 'keeps', clean: true })
    await connected(client)
    await client.subscribeAsync('t/#', { qos: 1 })
    await Promise.all(['a', 'b'].map(async id => brokers.get(id)?.kill()))
    client.end(true)
    await start('d', 'west')
    const { sessionPresent } = await connected(connect('c', { clientId: 'keeps', clean: false }))
    assert.equal(sessionPresent, true)
  })

  it('takes nothing from the clients of a keeper that has no memory for its sessions, which wait until that has more', async () => {
    await Promise.all([boot('a'), boot('b', { heapMib: 128 })])
    // Filters of 40 KB, 120 MB in all.
    for (let i = 0; i < 300; i++) {
      const client = connect('a', { clientId: `large-${i}`, clean: true })
      await connected(client)
      await client.subscribeAsync(Array.from({ length: 10 }, (_, j) => `${i}/${j}/`.padEnd(40_000, 'x')))
      await client.endAsync()
    }
    while ((await brokers.get('a')?.metric('grapevine_store_copy_in_sync')) !== 1) await pause(50)
    const own = connect('b', { clientId: 'own', clean: true })
    await connected(own)
    await brokers.get('a')?.kill()
    const keeper = brokers.get('b') as BrokerProcess
    while (keeper.isRunning && !keeper.output.includes('do not fit into the heap')) await pause(50)
    assert.ok(keeper.isRunning, keeper.output)
    await own.subscribeAsync('t', { qos: 1 })
    await own.publishAsync('t', 'goes on', { qos: 1 })
    assert.doesNotMatch(keeper.output, /keeps nothing new/)
    await keeper.stop()
    await boot('b')
    const { sessionPresent } = await connected(connect('b', { clientId: 'large-299', clean: false }))
    assert.equal(sessionPresent, true)
  })
})

function connected(client: MqttClient): Promise<IConnackPacket> {
  return new Promise(resolve => client.once('connect', resolve))
}
