import assert from 'node:assert/strict'
import { LEASE_TTL_MS, SimCluster, type SimNode } from './support/sim-cluster.ts'

describe('A node that was forgotten while it was only unreachable', () => {
  let cluster: SimCluster
  let a: SimNode
  let b: SimNode

  beforeEach(async () => {
    cluster = new SimCluster()
    ;[a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
  })

  async function isolate(): Promise<void> {
    a.store.setContact('cut')
    a.setMesh(false)
    await cluster.advance(3 * LEASE_TTL_MS)
  }

  async function forget(): Promise<void> {
    assert.equal(await cluster.settled(b.coordinator.knownNodes.retire('a')), 'retired')
    await cluster.advance(100)
  }

  async function rejoin(): Promise<void> {
    a.store.setContact('open')
    a.setMesh(true)
    await cluster.advance(3 * LEASE_TTL_MS)
    assert.equal(a.coordinator.mayAcknowledge(), true)
  }

  async function assertAwaitedAfterCrash(): Promise<void> {
    await a.kill()
    await cluster.advance(6 * LEASE_TTL_MS)
    const { knownNodes, absentNodes } = b.coordinator
    assert.deepEqual([[...knownNodes.retired], absentNodes], [[], ['a']])
  }

  it('is not retired again by a member whose watch missed its return', async () => {
    await isolate()
    await forget()
    b.store.silenceWatches()
    await rejoin()
    b.store.setContact('open')
    await assertAwaitedAfterCrash()
  })

  it('is not retired again if it has failed by the time that watch resumes', async () => {
    await isolate()
    await forget()
    b.store.silenceWatches()
    await rejoin()
    await a.kill()
    await cluster.advance(2 * LEASE_TTL_MS)
    b.store.setContact('open')
    await assertAwaitedAfterCrash()
  })

  it('is expected back by a member that saw it register, even if that member no longer watches the incarnation keys', async () => {
    await isolate()
    await forget()
    b.coordinator.knownNodes.close()
    await rejoin()
    await assertAwaitedAfterCrash()
  })

  it('is not retired again after it has rejoined in a store that was restored from an earlier backup', async () => {
    await isolate()
    const backup = cluster.backUp()
    await forget()
    a.store.setContact('open')
    cluster.replaceStore(backup)
    b.store.setContact('cut')
    await rejoin()
    b.store.setContact('open')
    await cluster.advance(3 * LEASE_TTL_MS)
    await assertAwaitedAfterCrash()
  })

  it('is not retired if it registers while the retirement is being written', async () => {
    await isolate()
    const range = b.store.range.bind(b.store)
    const rejoined = Promise.withResolvers<void>()
    b.store.range = async prefix => {
      const result = await range(prefix)
      if (prefix.endsWith('/members/a/')) await rejoined.promise
      return result
    }
    const answer = b.coordinator.knownNodes.retire('a')
    await cluster.advance(100)
    await rejoin()
    rejoined.resolve()
    assert.equal(await cluster.settled(answer), 'member')
  })
})
