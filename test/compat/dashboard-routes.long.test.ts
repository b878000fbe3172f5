import assert from 'node:assert/strict'
import type { SessionDetailsView } from '../../src/schemas/admin/sessions.ts'
import type { StatsView } from '../../src/schemas/admin/stats.ts'
import type { TopicsView } from '../../src/schemas/admin/topics.ts'
import { renderSession } from '../../cli/views/sessions-view.ts'
import { ClusterLab } from '../faults/cluster-lab.ts'
import { LabClient } from '../faults/lab-client.ts'
import { NetworkLab } from '../support/network-lab.ts'
import { releasedSoftware } from './released-software.ts'
import { readRelease } from './released.ts'

const [NEW, OLD] = ['n0', 'n1']

describe("the dashboard's routes in a cluster where one node runs the older release cd82b21", function () {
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

  const get = async <T>(path: string): Promise<T> => JSON.parse((await lab.get(NEW, path)).body) as T

  it('mark the old node as outdated in statistics and topics, and show its sessions without their contents', async () => {
    await lab.until(
      'the old node responds',
      async () => (await get<StatsView>('/api/v1/stats')).silent.length === 0,
    )
    const stats = await get<StatsView>('/api/v1/stats')
    assert.deepEqual([stats.nodes.map(({ nodeId }) => nodeId), stats.outdated], [[NEW], [OLD]])
    assert.deepEqual((await get<TopicsView>('/api/v1/topics')).outdated, [OLD])

    const client = new LabClient(OLD, lab.node(OLD).mqtt, {
      clientId: 'pump',
      clean: false,
      expirySeconds: 600,
    })
    await client.connack
    await client.subscribe('pump/#')
    const session = await get<SessionDetailsView>(`/nodes/${OLD}/api/v1/sessions/pump`)
    assert.match(
      renderSession(session, undefined, Date.now()),
      /subscriptions +1\n[^]*upgrade the owner to list/,
    )
    client.end()
  })
})
