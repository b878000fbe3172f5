import assert from 'node:assert/strict'
import { until } from '../contract/harness.ts'
import { LEASE_TTL_MS, SimCluster, type SimNode } from './support/sim-cluster.ts'

describe('UnseenIncarnations', () => {
  let cluster: SimCluster

  beforeEach(() => {
    cluster = new SimCluster()
  })

  const names = (node: SimNode): string[] => node.coordinator.members.map(({ nodeId }) => nodeId)
  const nameOf = ({ nodeId, coordinator }: SimNode): string => `${nodeId}/${coordinator.incarnation}`
  const seesAll = (node: SimNode): boolean => node.coordinator.unseen.list.length === 0

  it('lists an unregistered incarnation for as long as it may serve on peer leases, even if the observing node joined later', async () => {
    const [a] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
    a.store.setContact('cut')
    await cluster.advance(LEASE_TTL_MS * 2)
    const late = cluster.create('c')
    await cluster.settled(late.join())
    assert.deepEqual(names(late), ['b', 'c'])
    for (let passedMs = 0; passedMs < LEASE_TTL_MS * 3; passedMs += 100) {
      assert.equal(a.coordinator.mayAcknowledge(), true)
      assert.ok(late.coordinator.unseen.list.length > 0)
      await cluster.advance(100)
    }
    assert.deepEqual(late.coordinator.unseen.list, [nameOf(a)])
    a.setMesh(false)
    await until(cluster, 'nothing holds it', () => seesAll(late), LEASE_TTL_MS * 2)
    assert.equal(a.coordinator.mayAcknowledge(), false)
  })

  it('lists a member whose key expired, even if it never requested a peer lease from this node', async () => {
    const [a] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
    a.store.setContact('cut')
    const late = cluster.create('c')
    await cluster.settled(late.join())
    assert.deepEqual(names(late), ['a', 'b', 'c'])
    await until(cluster, 'its key goes', () => names(late).length === 2, LEASE_TTL_MS * 2)
    for (let passedMs = 0; passedMs < LEASE_TTL_MS; passedMs += 100) {
      assert.equal(a.coordinator.mayAcknowledge(), true)
      assert.deepEqual(late.coordinator.unseen.list, [nameOf(a)])
      await cluster.advance(100)
    }
    a.store.setContact('open')
    await until(cluster, 'it is registered again', () => names(late).length === 3, LEASE_TTL_MS)
    assert.deepEqual(late.coordinator.unseen.list, [])
  })

  it('does not read the witness lists of all members when one departs', async () => {
    const [a, , c] = (await cluster.start('a', 'b', 'c')) as [SimNode, SimNode, SimNode]
    await cluster.advance(1000)
    const range = a.store.range.bind(a.store)
    let fullReads = 0
    a.store.range = prefix => {
      if (prefix.endsWith('/relies/')) fullReads++
      return range(prefix)
    }
    await c.kill()
    await until(cluster, 'it is dropped', () => names(a).length === 2 && seesAll(a), LEASE_TTL_MS * 2)
    assert.equal(fullReads, 0)
  })

  it('finds an incarnation that registered and lost its key during a gap in the watch', async () => {
    const [a, , c] = (await cluster.start('a', 'b', 'c')) as [SimNode, SimNode, SimNode]
    await cluster.advance(1000)
    a.store.silenceWatches()
    const missed = cluster.create('d')
    await cluster.settled(missed.join())
    await cluster.advance(1000)
    await missed.kill()
    await cluster.settled(c.coordinator.leave())
    await cluster.advance(LEASE_TTL_MS * 2)
    const listed: string[] = []
    a.coordinator.addListener({ onUnseenChanged: () => listed.push(...a.coordinator.unseen.list) })
    a.store.setContact('open')
    await until(cluster, 'it is listed', () => listed.includes(nameOf(missed)), 1000)
  })

  it('promptly drops incarnations that died or left', async () => {
    const [a, b, c] = (await cluster.start('a', 'b', 'c')) as [SimNode, SimNode, SimNode]
    await cluster.advance(1000)
    const changes: string[] = []
    a.coordinator.addListener({
      onUnseenChanged: () => changes.push(a.coordinator.unseen.list.join()),
    })
    await c.kill()
    await until(cluster, 'the death is noticed', () => names(a).length === 2, LEASE_TTL_MS * 2)
    await until(cluster, 'nothing holds it', () => seesAll(a), 500)
    await cluster.settled(b.coordinator.leave())
    await until(cluster, 'it has left', () => names(a).length === 1, 500)
    await until(cluster, 'nothing holds it', () => seesAll(a), 500)
    assert.deepEqual(changes, [nameOf(c), '', nameOf(b), ''])
  })

  it('drops an incarnation one peer lease duration after first seeing that no member can grant it peer leases', async () => {
    const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
    await a.kill()
    await b.kill()
    await cluster.advance(LEASE_TTL_MS * 2)
    const late = cluster.create('c')
    await cluster.settled(late.join())
    await cluster.advance(LEASE_TTL_MS / 2)
    assert.deepEqual([...late.coordinator.unseen.list].sort(), [nameOf(a), nameOf(b)])
    await until(cluster, 'no promise can hold them', () => seesAll(late), LEASE_TTL_MS)
  })
})
