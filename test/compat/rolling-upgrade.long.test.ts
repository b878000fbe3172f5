import assert from 'node:assert/strict'
import type { NodeStatusView } from '../../src/schemas/admin/status.ts'
import { packageVersion } from '../../src/config/package-version.ts'
import { replicasInSync } from '../faults/replicas-in-sync.ts'
import { LabClient } from '../faults/lab-client.ts'
import { DEFAULT_SETTINGS, LoadedCluster } from '../faults/loaded-cluster.ts'
import { NetworkLab } from '../support/network-lab.ts'
import { releasedSoftware } from './released-software.ts'
import { lastRelease } from './released.ts'

interface Upgrade {
  readonly from: string
  readonly to: string
}

const own = (client: number): string => `n${client % 3}`
const avoiding =
  (nodeId: string) =>
  (client: number): string =>
    own(own(client) === nodeId ? client + 1 : client)

/**
 * Every node has publishers at QoS 1 and 2, a durable subscriber and a member of a shared subscription, so that messages flow
 * between old and new nodes in both directions while versions are mixed. Node n1 is permanently lost, and the others are stopped with SIGTERM.
 */
describe('a rolling upgrade under load', function () {
  this.timeout(600_000)
  let cluster: LoadedCluster

  before(async function () {
    const missing = await NetworkLab.unavailableReason()
    if (missing === undefined) return
    console.warn(`      ${missing}`)
    this.skip()
  })

  afterEach(async function () {
    await cluster?.close(this.currentTest?.state === 'failed')
  })

  it('from 0.7.0 loses nothing, with a failover while versions are mixed @ci', async () => {
    await start()
    await upgradeAll({ from: '0.7.0', to: packageVersion() }, async () => {
      await replicasInSync(cluster.lab, cluster.nodeIds)
      await cluster.kill('n1')
      await cluster.lab.destroyDisk('n1')
      await cluster.connectAll(avoiding('n1'))
      await cluster.progress()
      await replicasInSync(cluster.lab, ['n0', 'n2'])
    })
    await assertNothingLost()
  })

  async function start(): Promise<void> {
    const software = await releasedSoftware((await lastRelease()).commit)
    cluster = await LoadedCluster.start({ software }, DEFAULT_SETTINGS)
    cluster.pace(900)
    cluster.formGroup()
    await cluster.connectAll()
    await cluster.progress()
    await assertRetainedOnAllNodes('before')
  }

  async function upgradeAll(upgrade: Upgrade, crashN1: () => Promise<void>): Promise<void> {
    const { lab, nodeIds } = cluster
    for (const [index, nodeId] of nodeIds.entries()) {
      await underRetainedUpdates(own(index + 1), async () => {
        if (nodeId === 'n1') await crashN1()
        else {
          const stopped = lab.stop(nodeId)
          await cluster.connectAll(avoiding(nodeId))
          assert.equal(await stopped, 0)
        }
        lab.upgrade(nodeId)
        await lab.startNode(nodeId)
        await cluster.connectAll()
        await cluster.progress()
      })
      await assertRetainedOnAllNodes(`with ${nodeId} on ${upgrade.to}`)
      await statusShowsVersions(upgrade, index + 1)
    }
  }

  async function assertNothingLost(): Promise<void> {
    await cluster.assertDeliveries({ isOrderKept: false })
    await cluster.routesAgree()
  }

  /** Waits until every node reports the new version for the first `upgraded` members, and the old one for the rest. */
  async function statusShowsVersions({ from, to }: Upgrade, upgraded: number): Promise<void> {
    const { lab, nodeIds } = cluster
    assert.notEqual(from, to)
    const expected = nodeIds.map((id, index) => `${id} ${index < upgraded ? to : from}`)
    for (const nodeId of nodeIds) {
      await lab.until(`the status of ${nodeId} shows ${expected.join(', ')}`, async () => {
        const { status, body } = await lab.get(nodeId, '/api/v1/status')
        if (status !== 200) return false
        const { members } = (JSON.parse(body) as NodeStatusView).cluster
        return (
          members
            .map(member => `${member.nodeId} ${member.version}`)
            .toSorted()
            .join() === expected.join()
        )
      })
    }
  }

  async function connect(nodeId: string, clientId: string): Promise<LabClient> {
    const client = new LabClient(nodeId, cluster.lab.node(nodeId).mqtt, { clientId })
    assert.equal((await client.connack)?.reasonCode, 0)
    return client
  }

  /** Keeps updating retained topics at `origin` during `step`. Then asserts that every node has the last value of each. */
  async function underRetainedUpdates(origin: string, step: () => Promise<void>): Promise<void> {
    const { lab, nodeIds } = cluster
    const writer = await connect(origin, 'updater')
    const latest = new Map<string, string>()
    let count = 0
    const timer = setInterval(() => {
      if (writer.unacknowledgedCount >= 10) return
      // Each topic gets only five updates, so that a loss at any time remains visible.
      const topic = `steady/${Math.floor(count / 5)}`
      const payload = `${origin} ${count++}`
      latest.set(topic, payload)
      writer.publish(topic, payload, { retain: true })
    }, 50)
    await step().finally(() => clearInterval(timer))
    await lab.until('the updates are acknowledged', () => writer.unacknowledgedCount === 0)
    writer.end()
    assert(latest.size > 0)
    for (const nodeId of nodeIds) {
      const reader = await connect(nodeId, `update-reader-${nodeId}`)
      await reader.subscribe('steady/+')
      await lab.until(`${nodeId} has the updates from ${origin}`, () =>
        [...latest.values()].every(payload => reader.received.includes(payload)),
      )
      reader.end()
    }
  }

  /** Asserts that a message retained at any node reaches a new subscriber at every node. */
  async function assertRetainedOnAllNodes(payload: string): Promise<void> {
    const { lab, nodeIds } = cluster
    for (const nodeId of nodeIds) {
      const client = await connect(nodeId, `retainer-${nodeId}`)
      client.publish(`retained/${nodeId}`, `${payload} ${nodeId}`, { retain: true })
      await lab.until('a retained message is acknowledged', () => client.unacknowledgedCount === 0)
      // An upgraded node sends frequent updates in batches.
      for (const text of ['1', '2', '3', `${payload} ${nodeId} updated`]) {
        client.publish(`updated/${nodeId}`, text, { retain: true })
        await lab.until('an update is acknowledged', () => client.unacknowledgedCount === 0)
      }
      client.end()
    }
    const expected = nodeIds.map(nodeId => `${payload} ${nodeId}`)
    for (const nodeId of nodeIds) {
      const client = await connect(nodeId, `reader-${nodeId}`)
      await client.subscribe('retained/+')
      await lab.until(`${nodeId} has what was retained ${payload}`, () => client.received.length >= 3)
      assert.deepEqual(client.received.toSorted(), expected)
      await client.subscribe('updated/+')
      await lab.until(`${nodeId} has the last updates`, () =>
        expected.every(text => client.received.includes(`${text} updated`)),
      )
      client.end()
    }
  }
})
