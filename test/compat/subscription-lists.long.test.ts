import assert from 'node:assert/strict'
import { ClusterLab } from '../faults/cluster-lab.ts'
import { LabClient } from '../faults/lab-client.ts'
import { replicasInSync } from '../faults/replicas-in-sync.ts'
import { NetworkLab } from '../support/network-lab.ts'
import { releasedSoftware } from './released-software.ts'
import { eventually } from '../support/polling.ts'

const [OWNER, HOST] = ['n0', 'n1']
const TOPICS = ['a', 'b', 'c']

describe('subscriptions that release 114a1152 stored', function () {
  this.timeout(600_000)
  let lab: ClusterLab

  before(async function () {
    const missing = await NetworkLab.unavailableReason()
    if (missing !== undefined) {
      console.warn(`      ${missing}`)
      this.skip()
    }
    const software = await releasedSoftware('114a115')
    lab = await ClusterLab.start(2, { sessions: { replicationFactor: 2, drainTimeoutMs: 0 } }, { software })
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

  it('become a list after an upgrade by a full stop, and survive a failover', async () => {
    const device = await connect(OWNER, 'device')
    for (const topic of TOPICS) await device.subscribe(topic)
    device.end()
    await lab.stop(HOST)
    await lab.stop(OWNER)
    lab.upgrade(OWNER)
    await lab.startNode(OWNER)
    await lab.until('the subscriptions are converted', () => lab.output.includes('storage.converted'))

    lab.upgrade(HOST)
    await lab.startNode(HOST)
    await replicasInSync(lab, [OWNER, HOST])
    await lab.kill(OWNER)
    await lab.destroyDisk(OWNER)
    // CONNECT is refused until the failover has begun.
    let resumed!: LabClient
    await eventually(async () => void (resumed = await connect(HOST, 'device')))
    const publisher = await connect(HOST, 'publisher')
    for (const topic of TOPICS) publisher.publish(topic, topic)
    await lab.until('all messages arrive', () => resumed.received.length >= TOPICS.length)
    assert.deepEqual(resumed.received, TOPICS)
    for (const client of [publisher, resumed]) client.end()
  })
})
