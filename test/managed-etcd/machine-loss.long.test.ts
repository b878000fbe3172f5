import assert from 'node:assert/strict'
import { DEFAULT_SETTINGS, LoadedCluster } from '../faults/loaded-cluster.ts'
import { replicasInSync } from '../faults/replicas-in-sync.ts'
import { NetworkLab } from '../support/network-lab.ts'
import { eventually } from './managed-cluster.ts'
import type { EtcdMemberStatus, ManagedEtcdStatus } from '../../src/schemas/admin/cluster.ts'

describe('three machines with a managed etcd, under load', function () {
  this.timeout(900_000)
  let cluster: LoadedCluster

  before(async function () {
    if ((await NetworkLab.unavailableReason()) !== undefined) this.skip()
    cluster = await LoadedCluster.start({ etcdMembers: 0 }, DEFAULT_SETTINGS)
  })

  afterEach(function () {
    return cluster.close(this.currentTest?.state === 'failed')
  })

  function healthyMembers(): Promise<readonly EtcdMemberStatus[]> {
    return eventually(async () => {
      const { members, warnings } = JSON.parse(
        (await cluster.lab.get('n0', '/api/v1/etcd')).body,
      ) as ManagedEtcdStatus
      assert.deepEqual(warnings, [])
      assert(members.some(({ state }) => state === 'leader'))
      return members
    })
  }

  it("lose no acknowledged message when the machine of etcd's leader is destroyed and replaced, twice", async () => {
    const { lab, nodeIds } = cluster
    cluster.pace(120)
    await cluster.connectAll()
    for (const isSilent of [false, true]) {
      await cluster.progress()
      const { nodeId, memberId } =
        (await healthyMembers()).find(({ state }) => state === 'leader') ?? assert.fail()
      await replicasInSync(lab, nodeIds)
      const others = nodeIds.filter(other => other !== nodeId)
      // A lost machine does not close its connections.
      if (isSilent) for (const other of others) await lab.network.cut(nodeId, other)
      await cluster.kill(nodeId)
      await eventually(() => lab.destroyDisk(nodeId))
      await cluster.connectAll(index => (`n${index}` === nodeId ? (others[0] ?? '') : `n${index}`))
      await cluster.progress()
      if (isSilent) for (const other of others) await lab.network.heal(nodeId, other)
      await lab.startNode(nodeId)
      await cluster.connectAll()
      assert((await healthyMembers()).every(member => member.memberId !== memberId))
    }
    await cluster.assertDeliveries({ isOrderKept: false })
  })
})
