import assert from 'node:assert/strict'
import type { QueuesView } from '../../src/schemas/admin/queues.ts'
import { limits } from '../../core/limits.ts'
import { ClusterLab } from '../faults/cluster-lab.ts'
import { LabClient } from '../faults/lab-client.ts'
import { NetworkLab } from '../support/network-lab.ts'
import { releasedSoftware } from './released-software.ts'
import { readRelease } from './released.ts'

const DEVICE_COUNT = limits.verbatimWildcardsPerShapeMax * 2
const [NEW, OLD] = ['n0', 'n1']
const devices = Array.from({ length: DEVICE_COUNT }, (_, device) => String(device))

describe('summarized wildcard subscriptions on an upgraded node, next to a node of the older release cd82b21', function () {
  this.timeout(600_000)
  let lab: ClusterLab

  before(async function () {
    const missing = await NetworkLab.unavailableReason()
    if (missing !== undefined) {
      console.warn(`      ${missing}`)
      this.skip()
    }
    const software = await releasedSoftware((await readRelease('cd82b21')).commit)
    lab = await ClusterLab.start(2, { sessions: { copies: 1, drainTimeoutMs: 0 } }, { software })
    await lab.stop(NEW)
    lab.upgrade(NEW)
    await lab.startNode(NEW)
  })
  after(() => lab?.close())

  async function connect(nodeId: string, clientId: string): Promise<LabClient> {
    const client = new LabClient(nodeId, lab.node(nodeId).mqtt, {
      clientId,
      clean: false,
      expirySeconds: 600,
    })
    assert.equal((await client.connack)?.reasonCode, 0)
    return client
  }

  it('receive messages published on the old node, including those published while the upgraded node is down', async () => {
    const gateway = await connect(NEW, 'gateway')
    for (const device of devices) await gateway.subscribe(`devices/${device}/#`)
    const publisher = await connect(OLD, 'publisher')
    const publishAll = async (): Promise<void> => {
      publisher.publish('devices/unknown/set', 'no subscriber')
      for (const device of devices) publisher.publish(`devices/${device}/set`, device)
      await lab.until('all messages are acknowledged', () => publisher.unacknowledgedCount === 0)
    }

    await publishAll()
    await lab.until('all messages arrive', () => gateway.received.length >= DEVICE_COUNT)
    assert.deepEqual(gateway.received, devices)
    await lab.until('the old node lists its queues', async () => {
      const { status, body } = await lab.get(OLD, '/api/v1/queues')
      if (status === 200) assert.deepEqual((JSON.parse(body) as QueuesView).queues, [])
      return status === 200
    })

    assert.equal(await lab.stop(NEW), 0)
    await publishAll()
    await lab.startNode(NEW)
    const resumed = await connect(NEW, 'gateway')
    await lab.until('the stored messages arrive', () => resumed.received.length >= DEVICE_COUNT)
    assert.deepEqual(resumed.received, devices)
    for (const client of [publisher, resumed]) client.end()
  })
})
