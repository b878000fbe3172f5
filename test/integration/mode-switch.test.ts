import assert from 'node:assert/strict'
import type { ModeEstimateView, ModeStatusView } from '../../src/schemas/admin/mode.ts'
import { runCli } from '../cli/run-cli.ts'
import { deliveryViolations } from '../durability/delivery-checker.ts'
import { LoadPublisher } from '../durability/load-publisher.ts'
import { LoadSubscriber } from '../durability/load-subscriber.ts'
import { until } from '../support/polling.ts'
import { RealMesh } from '../support/real-mesh.ts'

/** However slow the machine is, the load continues until more than this many messages are acknowledged. */
const MESSAGES_MIN = 1000
const ROUNDS_MIN = 20
const QUOTA_BYTES = 2 ** 30

/** Three real nodes, controlled through the command line. */
describe('grapevine mode on a live cluster', () => {
  let mesh: RealMesh

  const port = (index: number): number => Number(mesh.node(index).mqttAddress.split(':')[1])
  const adminUrl = (index: number): string => mesh.node(index).adminUrl

  const modeOf = async (index: number): Promise<ModeStatusView> =>
    (await (await fetch(`${adminUrl(index)}/api/v1/mode`)).json()) as ModeStatusView

  before(async () => {
    mesh = await RealMesh.start({
      etcdFlags: [`--quota-backend-bytes=${QUOTA_BYTES}`],
      config: { routing: { mode: 'etcd', barrierTimeoutMs: 30_000 } },
    })
  })

  after(() => mesh.close())

  async function connectOnePerNode(clients: readonly (LoadPublisher | LoadSubscriber)[]): Promise<void> {
    const codes = await Promise.all(clients.map((client, index) => client.connect(port(index))))
    assert.deepEqual(codes, [0, 0, 0], `CONNACK codes: ${codes.join()}`)
  }

  /**
   * Subscribes and unsubscribes continuously. A message published on another node right after a SUBACK with barrier
   * `all` must arrive.
   */
  async function churn(name: string, isOver: () => boolean): Promise<void> {
    const [subscriber, publisher] = [
      await mesh.connect(0, `${name}-sub`),
      await mesh.connect(2, `${name}-pub`),
    ]
    let arrived = 0
    subscriber.on('message', () => arrived++)
    let rounds = 0
    for (; !isOver() || rounds <= ROUNDS_MIN; rounds++) {
      const topic = `churn/${name}/${rounds % 50}`
      const filter = rounds % 3 === 0 ? `${topic}/#` : topic
      await subscriber.subscribeAsync(filter, {
        qos: 1,
        properties: { userProperties: { 'suback-barrier': 'all' } },
      })
      const isFound = new Promise<void>(resolve => subscriber.once('message', () => resolve()))
      await publisher.publishAsync(topic, 'x', { qos: 1 })
      await isFound
      await subscriber.unsubscribeAsync(filter)
    }
    assert.equal(arrived, rounds)
  }

  it('switches etcd → gossip → etcd under QoS 1 load and subscription churn without losing messages', async () => {
    const publishers = [0, 1, 2].map(
      index => new LoadPublisher({ name: `pub${index}`, topic: `load/${index}`, qos: 1, version: 5 }),
    )
    const subscribers = [0, 1, 2].map(index => new LoadSubscriber('load/+', { name: `sub${index}` }))
    await connectOnePerNode(subscribers)
    // Each node must know the others' subscribers before publishing starts.
    const known = (): boolean =>
      mesh.nodes.every(node => node.clusterStatus().members.every(({ filters }) => filters === 1))
    await until(known)
    await connectOnePerNode(publishers)
    let isOver = false
    const churning = Promise.all([churn('a', () => isOver), churn('b', () => isOver)])
    assert.equal((await modeOf(1)).mode, 'etcd')

    for (const [to, index] of [
      ['gossip', 0],
      ['etcd', 2],
    ] as const) {
      const { code, stdout, stderr } = await runCli(['mode', 'set', to, '--admin', adminUrl(index)])
      assert.equal(code, 0, stderr + stdout)
      assert.match(stdout, new RegExp(`→ ${to} switched after`))
      const { stdout: text } = await runCli(['mode', 'get', '--json', '--admin', adminUrl(1)])
      assert.equal((JSON.parse(text) as ModeStatusView).mode, to)
    }

    const countSent = (): number =>
      publishers.reduce((sum, { history }) => sum + history.acknowledged.size, 0)
    await until(() => countSent() > MESSAGES_MIN)
    isOver = true
    await churning
    await Promise.all(publishers.map(publisher => publisher.finish()))
    const histories = publishers.map(({ history }) => history)
    const sent = countSent()
    for (const subscriber of subscribers) {
      await subscriber.until(() => new Set(subscriber.deliveries).size >= sent)
      assert.deepEqual(deliveryViolations(histories, subscriber.deliveries), [])
      assert.deepEqual(subscriber.violations, [])
      subscriber.drop()
    }
    for (const publisher of publishers) {
      assert.deepEqual(publisher.violations, [])
      publisher.drop()
    }
  }).timeout(120_000)

  it('estimates etcd mode for all members against the quota that etcd exports, and changes nothing', async () => {
    const before = await modeOf(0)
    for (const to of ['etcd', 'gossip']) {
      const { stdout } = await runCli(['mode', 'set', to, '--dry-run', '--json', '--admin', adminUrl(0)])
      const { fits, members, quota } = JSON.parse(stdout) as ModeEstimateView
      assert.deepEqual([fits, members, quota], [true, 3, { bytes: QUOTA_BYTES, source: 'reported' }])
    }
    assert.deepEqual(await modeOf(0), before)
  })

  it("makes a restarted node adopt the cluster's routing mode, regardless of its own configuration", async () => {
    await mesh.node(1).stop()
    const { code, stdout } = await runCli(['mode', 'set', 'gossip', '--admin', adminUrl(0)])
    assert.equal(code, 0, stdout)
    await mesh.startAgain(1)
    assert.equal((await modeOf(1)).mode, 'gossip')
    const status = async (index: number) => (await runCli(['status', '--admin', adminUrl(index)])).stdout
    assert.match(await status(1), /routing\.mode is etcd, but the cluster stays in gossip mode/)
    assert.doesNotMatch(await status(0), /node-0: routing\.mode/)
    const [subscriber, publisher] = [await mesh.connect(1, 'back'), await mesh.connect(0, 'forth')]
    await subscriber.subscribeAsync('back/again', {
      qos: 1,
      properties: { userProperties: { 'suback-barrier': 'all' } },
    })
    const arrived = new Promise<void>(resolve => subscriber.once('message', () => resolve()))
    await publisher.publishAsync('back/again', 'x', { qos: 1 })
    await arrived
  }).timeout(60_000)
})
