import assert from 'node:assert/strict'
import { deliveryViolations } from '../durability/delivery-checker.ts'
import { LoadPublisher } from '../durability/load-publisher.ts'
import { LoadSubscriber } from '../durability/load-subscriber.ts'
import { NetworkLab } from '../support/network-lab.ts'
import { ClusterLab } from './cluster-lab.ts'

const MIB = 1024 * 1024
const NODES = ['n0', 'n1', 'n2']
const FULL = 'n1'
const WAIT_MS = 120_000

type Client = LoadPublisher | LoadSubscriber

describe('three nodes with workers under load', function () {
  this.timeout(600_000)
  let lab: ClusterLab
  let pacer: NodeJS.Timeout | undefined
  let isOver = false
  // MQTT 3 publishers resend a refused message, so every message must arrive in the end.
  const publishers = NODES.flatMap(nodeId =>
    ([1, 2] as const).map(qos => {
      const options = { name: `p${qos}-${nodeId}`, topic: `load/${nodeId}`, qos, mayBeRefused: true }
      return { nodeId, client: new LoadPublisher({ ...options, version: 4 }) }
    }),
  )
  const subscriber = (name: string): LoadSubscriber =>
    new LoadSubscriber('load/#', { name, mayBeRefused: true })
  const online = NODES.map(nodeId => ({ nodeId, client: subscriber(`online-${nodeId}`) }))
  const offline = ['a', 'b', 'c', 'd'].map(name => subscriber(`offline-${name}`))
  const subscribers = [...online.map(({ client }) => client), ...offline]
  const clients = [...publishers.map(({ client }) => client), ...subscribers]

  before(async function () {
    const missing = await NetworkLab.unavailableReason()
    if (missing !== undefined) {
      console.warn(`      ${missing}`)
      this.skip()
    }
    const config = {
      storage: { sync: 'always', freeBytesMin: 32 * MIB },
      routing: { subackBarrier: 'all', barrierTimeoutMs: 30_000 },
      queues: { sessionMessagesMax: 1_000_000 },
    }
    lab = await ClusterLab.start(NODES.length, config, { workers: 2, smallDisks: { [FULL]: 96 * MIB } })
  })

  afterEach(async function () {
    isOver = true
    clearInterval(pacer)
    for (const client of clients) client.drop()
    if (this.currentTest?.state === 'failed') console.error(lab.output)
    await lab.close()
  })

  const connect = (client: Client, nodeId: string): Promise<void> =>
    lab.until(
      `${nodeId} accepts a client`,
      async () => isOver || (await client.connect(lab.node(nodeId).mqtt)) === 0,
      Infinity,
    )

  async function stayConnected(client: Client, nodeId: string): Promise<void> {
    await connect(client, nodeId)
    if (!isOver) void client.closed.then(() => setTimeout(() => void stayConnected(client, nodeId), 500))
  }

  async function progress(nodeIds: readonly string[]): Promise<void> {
    const chosen = publishers.filter(({ nodeId }) => nodeIds.includes(nodeId))
    const counts = (): number[] => chosen.map(({ client }) => client.history.acknowledged.size)
    const before = counts()
    await lab.until(
      'publishers are acknowledged',
      () => counts().every((count, i) => count > before[i]! + 100),
      WAIT_MS,
    )
  }

  const untilCounted = (metric: string): Promise<void> =>
    lab.until(
      `${metric} rises`,
      async () => {
        const { body } = await lab.get(FULL, '/metrics')
        return new RegExp(`^grapevine_${metric}_total\\S* [1-9]`, 'm').test(body)
      },
      WAIT_MS,
    )

  it('lose no acknowledged message when the file system of one fills up and is freed again', async () => {
    for (const client of offline) {
      await connect(client, FULL)
      client.drop()
    }
    for (const { client, nodeId } of [...online, ...publishers]) await stayConnected(client, nodeId)
    pacer = setInterval(() => publishers.forEach(({ client }) => client.allow(5)), 100)
    await progress(NODES)
    const others = NODES.filter(nodeId => nodeId !== FULL)

    await lab.fillDisk(FULL, 30 * MIB)
    await untilCounted('mqtt_publishes_no_space')
    await progress(others)
    let free = await lab.fillDisk(FULL, 12 * MIB)
    await lab.until('the handover', () => lab.output.includes('storage.handover-started'), WAIT_MS)
    await progress(others)
    const draining = offline[0]!
    await connect(draining, others[0]!)
    await lab.until('a backlog drains', () => draining.deliveries.length > 1000, WAIT_MS)
    draining.drop()
    await free()
    await progress(NODES)
    assert.doesNotMatch(lab.output, /storage\.failed/)

    free = await lab.fillDisk(FULL)
    await lab.until('a write fails', () => lab.output.includes('storage.failed'), WAIT_MS)
    await progress(others)
    await free()
    await progress(NODES)

    for (const client of offline) await stayConnected(client, FULL)
    await Promise.all(publishers.map(({ client }) => client.finish()))
    const histories = publishers.map(({ client }) => client.history)
    const total = histories.reduce((sum, { acknowledged }) => sum + acknowledged.size, 0)
    const isComplete = (): boolean => subscribers.every(({ deliveries }) => new Set(deliveries).size >= total)
    await lab.until('the last deliveries', isComplete, WAIT_MS).catch(() => undefined) // the assertion names what is missing
    const violations = [
      ...clients.flatMap(client => client.violations),
      ...subscribers.flatMap(({ name, deliveries }) =>
        deliveryViolations(histories, deliveries).map(text => `${name}: ${text}`),
      ),
    ]
    assert.deepEqual(violations.slice(0, 20), [])
  })
})
