import assert from 'node:assert/strict'
import { fenceEarlierIncarnations } from '../../coordination/peer-leases/operator-fence.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { LEASE_TTL_MS, SimCluster, SimDisk, type SimNode } from './support/sim-cluster.ts'

const PERSISTENT = { expiryIntervalSeconds: 3600 }

describe('Killed members that all return under a new host name', () => {
  let cluster: SimCluster

  async function startOn(host: string, lock: string | undefined): Promise<[SimNode, SimNode]> {
    const create = (nodeId: string): SimNode => {
      const { dataDirId, epochMemory } = new SimDisk(`disk-${nodeId}.${host}`)
      return cluster.create(nodeId, { dataDirId, epochMemory, lockId: lock && `${lock}-${nodeId}` })
    }
    const nodes: [SimNode, SimNode] = [create('a'), create('b')]
    await cluster.settled(Promise.all(nodes.map(node => node.join())))
    await cluster.advance(200)
    return nodes
  }

  async function runAndKill(lock: string | undefined): Promise<void> {
    cluster = new SimCluster()
    const nodes = await startOn('first', lock)
    assert.equal(await resume(nodes[0]), 'claimed')
    for (const node of nodes) await node.kill()
  }

  async function resume(node: SimNode): Promise<string> {
    return (await cluster.settled(node.claim('device', PERSISTENT))).status
  }

  it('resume their sessions at once if they hold the same locks', async () => {
    await runAndKill('lock')
    const beganMs = cluster.clock.now()
    const [a] = await startOn('second', 'lock')
    assert.equal(await resume(a), 'claimed')
    assert.ok(cluster.clock.now() - beganMs < LEASE_TTL_MS / 2, 'they did not wait for the old leases')
  })

  it('resume their sessions with an embedded store, which has no lock ids', async () => {
    await runAndKill(undefined)
    const [a] = await startOn('second', undefined)
    assert.equal(await resume(a), 'claimed')
  })

  it('refuse their sessions until a fence if they hold other locks, as clones do', async () => {
    await runAndKill('lock')
    const [a] = await startOn('second', 'other-lock')
    await cluster.advance(3 * LEASE_TTL_MS)
    assert.equal(await resume(a), 'refused')
    await cluster.settled(fenceEarlierIncarnations(a.store, coordinationKeys('test')))
    assert.equal(await resume(a), 'claimed')
  })
})
