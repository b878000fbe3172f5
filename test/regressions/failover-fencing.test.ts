import assert from 'node:assert/strict'
import { LEASE_TTL_MS, SimCluster, SimDisk, type SimNode } from '../coordination/support/sim-cluster.ts'

describe('The replica of a node whose lease has expired is not promoted', () => {
  let cluster: SimCluster
  let owner: SimNode
  let isPromoted: boolean

  async function join(nodeId: string): Promise<SimNode> {
    const node = cluster.create(nodeId, new SimDisk(`disk of ${nodeId}`))
    await cluster.settled(node.join())
    await cluster.settled(node.coordinator.ownership.verifyStored([]))
    await cluster.advance(1000)
    return node
  }

  function hostReplica({ coordinator }: SimNode): void {
    coordinator.startFailover(
      () => (isPromoted ? [] : [{ nodeId: 'owner', name: 'replica', disk: 'disk of the replica' }]),
      () => (isPromoted = true),
    )
  }

  beforeEach(async () => {
    cluster = new SimCluster(1, 'wait', true)
    isPromoted = false
    owner = await join('owner')
    const replicaRecord = await cluster.settled(owner.coordinator.openReplicaRecord())
    replicaRecord?.want([{ nodeId: 'host', name: 'replica' }])
  })

  it('by a host that joins while that node still acknowledges under another member’s peer lease', async () => {
    await join('witness')
    owner.store.setContact('cut')
    await cluster.advance(LEASE_TTL_MS)
    hostReplica(await join('host'))
    await cluster.advance(LEASE_TTL_MS)
    assert.deepEqual([owner.coordinator.mayAcknowledge(), isPromoted], [true, false])
    await owner.kill()
    await cluster.advance(LEASE_TTL_MS)
    assert.ok(isPromoted)
  })

  it('if that node registers again before the promotion reaches the store', async () => {
    const host = await join('host')
    hostReplica(host)
    const delayed: (() => void)[] = []
    const transact = host.store.transact.bind(host.store)
    host.store.transact = async transaction => {
      if (transaction.success.some(write => write.type === 'put' && write.key.endsWith('/copies/owner')))
        await new Promise<void>(resolve => delayed.push(resolve))
      return transact(transaction)
    }
    owner.store.setContact('cut')
    owner.setMesh(false)
    await cluster.advance(LEASE_TTL_MS)
    owner.store.setContact('open')
    await cluster.advance(5000)
    assert.deepEqual([owner.coordinator.mayAcknowledge(), delayed.length], [true, 1])

    delayed[0]?.()
    await cluster.advance(1000)
    assert.deepEqual([owner.coordinator.mayAcknowledge(), isPromoted], [true, false])
  })
})
