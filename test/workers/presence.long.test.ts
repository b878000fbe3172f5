import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { RawClient } from '../support/raw-client.ts'
import { BrokerProcess, strictBarrierFlags } from '../support/broker-process.ts'
import { processTree, untilGone } from '../support/process-tree.ts'

interface Presence {
  readonly node: string
  readonly clientid?: string
  readonly reason?: string
  readonly sockport?: number
}

describe('presence events of a node with workers', function () {
  this.timeout(180_000)
  let dataDir: string
  let node: BrokerProcess

  before(async () => {
    dataDir = await mkdtemp(join(tmpdir(), 'grapevine-presence-'))
  })
  after(async () => {
    await node.stop()
    await rm(dataDir, { recursive: true })
  })

  async function start(): Promise<void> {
    node = BrokerProcess.withFlags(dataDir, {
      'node.workers': '2',
      'mqtt.presenceEvents': 'true',
      ...strictBarrierFlags,
    })
    await node.untilReady()
  }

  async function connect(clientId: string): Promise<RawClient> {
    const client = await RawClient.open(node.mqttPort, 5)
    await client.connect({ clientId, clean: false, properties: { sessionExpiryInterval: 3600 } })
    return client
  }

  /** Reads events until every client has one with this reason, and returns those in the order of `clientIds`. */
  async function eventsOf(watcher: RawClient, clientIds: string[], reason?: string): Promise<Presence[]> {
    const found = new Map<string | undefined, Presence>()
    while (!clientIds.every(clientId => found.has(clientId))) {
      const event = JSON.parse(String((await watcher.take('publish')).payload)) as Presence
      if (event.reason === reason) found.set(event.clientid, event)
    }
    return clientIds.map(clientId => found.get(clientId)!)
  }

  it("are published by every worker, and report node_down with each client's former worker after a crash", async () => {
    await start()
    const watcher = await connect('watcher')
    await watcher.subscribe('$SYS/brokers/#', { qos: 1 })
    const clientIds = Array.from({ length: 12 }, (_, i) => `c${i}`)
    for (const clientId of clientIds) await connect(clientId)
    const connected = await eventsOf(watcher, clientIds)
    assert.deepEqual(new Set(connected.map(event => event.node)), new Set(['edge', 'edge.w1']))
    assert.ok(connected.every(({ sockport }) => sockport === node.mqttPort))

    const processes = processTree(node.pid)
    for (const pid of processes) process.kill(pid, 'SIGSTOP')
    for (const pid of processes) process.kill(pid, 'SIGKILL')
    await untilGone(processes)
    await start()
    const disconnected = await eventsOf(await connect('watcher'), clientIds, 'node_down')
    assert.deepEqual(
      disconnected.map(event => event.node),
      connected.map(event => event.node),
    )
  })
})
