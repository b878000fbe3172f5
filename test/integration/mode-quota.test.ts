import assert from 'node:assert/strict'
import { AlarmAction, AlarmType } from 'etcd3'
import { EtcdEndpoint } from '../../coordination/etcd/etcd-endpoints.ts'
import { runCli } from '../cli/run-cli.ts'
import { eventually } from '../support/polling.ts'
import { RealMesh, strictBarrier } from '../support/real-mesh.ts'

const QUOTA_BYTES = 3 * 2 ** 20

describe('etcd mode on an etcd with a small quota that the configuration does not state', function () {
  this.timeout(120_000)
  let mesh: RealMesh
  let etcd: EtcdEndpoint['client']

  beforeEach(async () => {
    mesh = await RealMesh.start({
      nodeIds: ['node-0', 'node-1'],
      etcdFlags: [`--quota-backend-bytes=${QUOTA_BYTES}`],
      config: strictBarrier,
    })
    etcd = new EtcdEndpoint(mesh.etcdUrl, {}).client
  })

  afterEach(async () => {
    etcd.close()
    await mesh.close()
  })

  const mode = (...args: string[]) => runCli(['mode', ...args, '--admin', mesh.node(0).adminUrl])
  const isPaused = async () => (await mode()).stdout.includes('node-0 has paused its subscription writes')

  async function metric(name: string): Promise<number> {
    const text = await (await fetch(`${mesh.node(0).adminUrl}/metrics`)).text()
    return Number(new RegExp(`^grapevine_mode_${name}\\S* (\\d+)$`, 'm').exec(text)?.[1])
  }

  async function assertSwitches(...args: string[]): Promise<void> {
    const { code, stdout, stderr } = await mode('set', ...args)
    assert.equal(code, 0, stdout + stderr)
  }

  /** Returns a function that adds and removes subscriptions on node-0, and checks that node-1 routes to them in between. */
  async function connectClients(): Promise<() => Promise<void>> {
    const subscriber = await mesh.connect(0, 'subscriber')
    const publisher = await mesh.connect(1, 'publisher')
    let round = 0
    return async () => {
      round++
      const topics = Array.from({ length: 1000 }, (_, index) => `churn/${round}/${index}`)
      await subscriber.subscribeAsync(topics, { qos: 1 })
      const arrived = new Promise(resolve => subscriber.once('message', resolve))
      await publisher.publishAsync(`churn/${round}/0`, 'x', { qos: 1 })
      await arrived
      await subscriber.unsubscribeAsync(topics)
    }
  }

  it('needs --force, pauses before etcd is full, and switches back to gossip', async () => {
    const churn = await connectClients()
    for (let round = 0; round < 15; round++) await churn()
    assert.match((await mode('set', 'etcd')).stderr, /MODE_REFUSED.*--force/)
    await assertSwitches('etcd', '--force')
    // Other data takes half of the quota, which shortens the test.
    for (let index = 0; index < 50; index++)
      await etcd.kv.put({ key: Buffer.from(`other/${index}`), value: Buffer.alloc(QUOTA_BYTES / 100) })
    while (!(await isPaused())) await churn()
    const writes = await metric('record_writes_total')
    for (let round = 0; round < 5; round++) await churn()
    // One write may have been in flight.
    assert.ok((await metric('record_writes_total')) <= writes + 1)
    assert.deepEqual((await etcd.maintenance.status()).errors, [])
    await mesh.connect(0, 'persistent', { clean: false, properties: { sessionExpiryInterval: 60 } })
    assert.equal(await metric('writes_paused'), 1)
    await assertSwitches('gossip')
    assert.equal(await isPaused(), false)
    await churn()
  })

  it('propagates subscriptions during a NOSPACE alarm, and switches to gossip once it is disarmed', async () => {
    const churn = await connectClients()
    await assertSwitches('etcd', '--force')
    const alarm = { alarm: AlarmType.Nospace, memberID: (await etcd.maintenance.status()).header.member_id }
    await etcd.maintenance.alarm({ ...alarm, action: AlarmAction.Activate })
    await churn()
    await eventually(async () => assert.ok(await isPaused()))
    assert.match((await mode('set', 'gossip')).stderr, /NOSPACE.*etcdctl alarm disarm/)
    await etcd.maintenance.alarm({ ...alarm, action: AlarmAction.Deactivate })
    await assertSwitches('gossip')
    await churn()
  })
})
