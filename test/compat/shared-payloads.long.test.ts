import assert from 'node:assert/strict'
import { ClusterLab } from '../faults/cluster-lab.ts'
import { LabClient } from '../faults/lab-client.ts'
import { replicasInSync } from '../faults/replicas-in-sync.ts'
import { NetworkLab } from '../support/network-lab.ts'
import { eventually } from '../support/polling.ts'
import { releasedSoftware } from './released-software.ts'
import { readRelease } from './released.ts'

const [NEW, OLD] = ['n0', 'n1']
const IMAGE = 'image'.repeat(40_000)

describe('shared payloads, when a member of release 0.5.0 joins', function () {
  this.timeout(600_000)
  let lab: ClusterLab

  before(async function () {
    const missing = await NetworkLab.unavailableReason()
    if (missing !== undefined) {
      console.warn(`      ${missing}`)
      this.skip()
    }
    const software = await releasedSoftware((await readRelease('d5cbae2')).commit)
    lab = await ClusterLab.start(2, { sessions: { copies: 2, drainTimeoutMs: 0 } }, { software })
  })
  after(() => lab?.close())

  /** Retries, because CONNECT is refused until a failover has begun. */
  const connect = (nodeId: string, clientId: string): Promise<LabClient> =>
    eventually(async () => {
      const client = new LabClient(nodeId, lab.node(nodeId).mqtt, {
        clientId,
        clean: false,
        expirySeconds: 600,
      })
      assert.equal((await client.connack)?.reasonCode, 0)
      return client
    })

  async function assertReceives(nodeId: string, clientId: string): Promise<void> {
    const device = await connect(nodeId, clientId)
    await lab.until(`${clientId} has the image`, () => device.received.includes(IMAGE))
    device.end()
  }

  it('reach that member through migration and through failover', async () => {
    for (const clientId of ['staying', 'migrating', 'failing-over']) {
      const device = await connect(NEW, clientId)
      await device.subscribe('firmware')
      device.end()
    }
    await lab.stop(OLD)
    await lab.stop(NEW)
    lab.upgrade(NEW)
    await lab.startNode(NEW)
    const backend = await connect(NEW, 'backend')
    backend.publish('firmware', IMAGE)
    await assertReceives(NEW, 'staying')
    backend.end()

    await lab.startNode(OLD)
    await lab.until('the payload is copied back', () => lab.output.includes('copied the shared payloads'))
    await assertReceives(OLD, 'migrating')
    await replicasInSync(lab, [NEW, OLD])
    await lab.kill(NEW)
    await lab.destroyDisk(NEW)
    await assertReceives(OLD, 'failing-over')
  })
})
