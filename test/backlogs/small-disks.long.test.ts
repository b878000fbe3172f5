import assert from 'node:assert/strict'
import { ClusterLab } from '../faults/cluster-lab.ts'
import { replicasInSync } from '../faults/replicas-in-sync.ts'
import { NetworkLab } from '../support/network-lab.ts'
import { NumberedSubscriber, publishNumbers } from './numbered-clients.ts'

const MIB = 1024 * 1024
const NODES = ['n0', 'n1', 'n2']
const DISK_BYTES = 512 * MIB
const PAYLOAD_BYTES = 1500
const STEP = 5000
const END = 200_000
/** More than a session's floor. */
const SECOND_BACKLOG = 15_000

for (const workers of [1, 2])
  describe(`three nodes with small disks and node.workers: ${workers}`, function () {
    this.timeout(900_000)
    let lab: ClusterLab

    before(async function () {
      if ((await NetworkLab.unavailableReason()) !== undefined) this.skip()
      const config = {
        storage: { freeBytesMin: 32 * MIB },
        routing: { subackBarrier: 'all', barrierTimeoutMs: 30_000 },
      }
      const smallDisks = Object.fromEntries(NODES.map(nodeId => [nodeId, DISK_BYTES]))
      lab = await ClusterLab.start(NODES.length, config, { workers, smallDisks })
    })

    afterEach(async function () {
      if (this.currentTest?.state === 'failed') console.error(lab.output)
      await lab.close()
    })

    it('serve everybody else while an abandoned session is at its share, and fail that session over', async () => {
      await replicasInSync(lab, NODES)
      const abandoned = new NumberedSubscriber('abandoned', END)
      const second = new NumberedSubscriber('second', END)
      const warnings = async (): Promise<string> => (await lab.get('n2', '/api/v1/health')).body
      let published = 0
      const publish = (count: number): Promise<void> =>
        publishNumbers(lab.node('n2').mqtt, 'up/1', [published, (published += count)], PAYLOAD_BYTES)

      await abandoned.connect(lab.node('n0').mqtt)
      await abandoned.subscribe('#')
      abandoned.leave()
      let wasWarned = false
      while (!(await warnings()).includes('backlog-full')) {
        wasWarned ||= /the session of abandoned .* will be full in/.test(await warnings())
        await publish(STEP)
      }
      assert.ok(wasWarned)
      const keptCount = published - STEP
      assert.ok(keptCount * PAYLOAD_BYTES > DISK_BYTES / 10)

      await second.connect(lab.node('n1').mqtt)
      await second.subscribe('up/#')
      second.leave()
      await publish(SECOND_BACKLOG)

      await replicasInSync(lab, NODES)
      await lab.kill('n0')
      assert.ok(await abandoned.connect(lab.node('n1').mqtt, { consumes: true }))
      await abandoned.received(keptCount)
      assert.ok(await second.connect(lab.node('n2').mqtt, { consumes: true }))
      await second.received(SECOND_BACKLOG)
      assert.deepEqual([abandoned.lateCount, second.lateCount], [0, 0])
      for (const client of [abandoned, second]) client.leave()
      assert.doesNotMatch(lab.output, /storage\.full/)
    })
  })
