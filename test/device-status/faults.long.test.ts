import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import { NODES, ProcessCluster } from './process-cluster.ts'
import { pahoPython, StatusFleet } from './status-fleet.ts'

const DEVICES = Number(process.env['DEVICES'] ?? 1000)
/** Paho uses select(), which is limited to 1,024 descriptors, and needs three per client. */
const FULL_SIZE = { devices: DEVICES, pahoDevices: Math.min(200, Math.ceil(DEVICES / 5)) }
const SUBSCRIBERS = 16
const PAUSE_MS = 20_000
/** A will that should not be published has no event to wait for, so the statuses are checked again after this time. */
const LATE_WILL_MS = 15_000

describe('devices with default reconnect options behind HAProxy have the right status', function () {
  this.timeout(1_200_000)
  let python: string
  let cluster: ProcessCluster
  let fleet: StatusFleet

  afterEach(async function () {
    fleet.close()
    await cluster.close(this.currentTest?.state === 'failed')
  })

  const verify = (stage: string): Promise<void> => fleet.verify(cluster.runningPorts, stage)

  async function run(
    fault: () => Promise<void>,
    flags: Record<string, string> = {},
    { devices, pahoDevices } = FULL_SIZE,
  ): Promise<void> {
    const leavers = Math.ceil(devices / 10)
    fleet = new StatusFleet()
    cluster = await ProcessCluster.create({ 'node.workers': '2', ...flags })
    await cluster.startAll()
    await cluster.startBalancer()
    const port = cluster.balancerPort
    fleet.addSubscribers(port, SUBSCRIBERS)
    await verify('before the devices connect')
    fleet.addMqttJs(port, devices - leavers - pahoDevices, 'device')
    fleet.addMqttJs(port, leavers, 'leaver')
    if (pahoDevices > 0) fleet.addPaho(port, pahoDevices, python)
    await verify('before the fault')
    await cluster.untilHealthy()

    fleet.stopLeaverRetries()
    await fault()
    fleet.dropLeavers()

    await cluster.untilHealthy()
    await verify('after the recovery')
    await delay(LATE_WILL_MS)
    await verify('some time after the recovery')
  }

  async function crash(): Promise<void> {
    await cluster.kill([1])
    fleet.dropLeavers()
    await cluster.cli(0, 'status', '--wait', 'failover', '--timeout', '5m')
    await verify('while the node is down')
    await cluster.start(1)
  }

  it('after a crash with failover, in a small fleet @ci', () =>
    run(crash, {}, { devices: 40, pahoDevices: 0 }))

  describe(`in a fleet of ${DEVICES} @soak`, () => {
    before(function () {
      python = pahoPython() ?? ''
      if (python !== '') return
      console.warn('      this needs Paho for Python (python3-paho-mqtt)')
      this.skip()
    })

    it('after a crash with failover', () => run(crash))

    it('after a crash with replicationFactor 1', () =>
      run(
        async () => {
          await cluster.kill([1])
          fleet.dropLeavers()
          // Without a replica, the node's persistent sessions are unavailable until it returns.
          await delay(PAUSE_MS)
          await cluster.start(1)
        },
        { 'sessions.replicationFactor': '1' },
      ))

    it('after a 20 s pause', () =>
      run(async () => {
        cluster.signal([1], 'SIGSTOP')
        fleet.dropLeavers()
        await delay(PAUSE_MS)
        cluster.signal([1], 'SIGCONT')
      }))

    it('after a drain', () =>
      run(async () => {
        await cluster.cli(1, 'drain')
        assert.equal(await cluster.node(1).stop(), 0)
        fleet.dropLeavers()
        await verify('while the node is down')
        await cluster.start(1)
      }))

    it('after a rolling restart', () =>
      run(
        async () => {
          for (const index of NODES) {
            assert.equal(await cluster.node(index).stop(), 0)
            await cluster.start(index)
            await cluster.untilHealthy()
          }
        },
        { 'sessions.onStop': 'keep' },
      ))

    it('after a balancer restart', () =>
      run(async () => {
        await cluster.killBalancer()
        await cluster.startBalancer()
      }))

    it('after a power cycle', () =>
      run(async () => {
        await Promise.all([cluster.kill(NODES), cluster.etcd.kill(), cluster.killBalancer()])
        await Promise.all([cluster.etcd.restart(), cluster.startBalancer()])
        await cluster.startAll()
      }))
  })
})
