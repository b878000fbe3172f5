import assert from 'node:assert/strict'
import { LEASE_TTL_MS, SimLeaders, type SimLeader } from './support/sim-leaders.ts'

type Three = [SimLeader, SimLeader, SimLeader]

describe('Leadership', () => {
  let cluster: SimLeaders

  beforeEach(() => {
    cluster = new SimLeaders()
  })

  it('reports on every node the leader, the term (the revision of the leader key) and when that node learned of the term', async () => {
    const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
    const revision = cluster.service.state.get(cluster.keys.leader)?.modRevision
    for (const node of [a, b]) {
      assert.equal(node.leadership.leader, 'a')
      assert.equal(node.leadership.current?.term, revision)
      assert.ok((node.leadership.current?.sinceMs ?? Infinity) <= cluster.clock.wallNow())
    }
    assert.equal(a.leadership.isLeading, true)
    assert.equal(b.leadership.isLeading, false)
  })

  it('remembers past terms with their durations, and counts terms', async () => {
    const [a, b, c] = (await cluster.start('a', 'b', 'c')) as Three
    const first = a.leadership.current
    await cluster.clock.advance(60_000)
    await a.killAtOnce()
    await cluster.clock.advance(3000)
    const [past] = c.leadership.previous
    assert.equal(past?.leader, 'a')
    assert.equal(past.term, first?.term)
    assert.ok(past.untilMs - past.sinceMs >= 60_000)
    assert.ok((c.leadership.current?.term ?? 0) > past.term)
    assert.equal(c.leadership.stats.terms, 2)
    assert.equal(b.leadership.stats.termsWon + c.leadership.stats.termsWon, 1)
  })

  it('elects a new leader when the lease of the old one expires', async () => {
    const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
    a.kill()
    await cluster.clock.advance(LEASE_TTL_MS + 3000)
    assert.equal(b.leadership.isLeading, true)
  })

  it('hands over promptly when it resigns, and does not campaign again until resumeCampaign() is called', async () => {
    const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
    a.leadership.resign()
    assert.equal(a.leadership.isLeading, false, 'duties end at once')
    // Allow for the delete, its watch event, the campaign and its watch event.
    await cluster.clock.advance(5)
    assert.equal(b.leadership.isLeading, true)
    await b.killAtOnce()
    await cluster.clock.advance(60_000)
    assert.equal(a.leadership.leader, undefined)
    a.leadership.resumeCampaign()
    await cluster.clock.advance(5)
    assert.equal(a.leadership.isLeading, true)
  })

  it('retries its resignation until the store is reachable', async () => {
    const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
    a.store.setContact('cut')
    a.leadership.resign()
    await cluster.clock.advance(1500)
    assert.equal(b.leadership.leader, 'a')
    a.store.setContact('open')
    await cluster.clock.advance(3000)
    assert.equal(b.leadership.isLeading, true)
  })

  it('keeps retrying its resignation when it stands and resigns again', async () => {
    const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
    const transact = a.store.transact.bind(a.store)
    a.store.transact = () => Promise.resolve({ outcome: 'unavailable', reason: 'no leader' })
    a.leadership.resign()
    a.leadership.resumeCampaign()
    a.leadership.resign()
    a.store.transact = transact
    await cluster.clock.advance(3000)
    assert.equal(b.leadership.isLeading, true)
  })

  it('steps down if it resigns during a campaign and that campaign then succeeds', async () => {
    const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
    const transact = b.store.transact.bind(b.store)
    b.store.transact = transaction => {
      b.store.transact = transact
      b.leadership.resign()
      return transact(transaction)
    }
    await a.killAtOnce()
    await cluster.clock.advance(10_000)
    assert.deepEqual([b.leadership.stats.termsWon, b.leadership.isLeading], [1, false])
    assert.equal(cluster.service.state.get(cluster.keys.leader), undefined)
  })

  it('retries a campaign that did not reach the store', async () => {
    const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
    const transact = b.store.transact.bind(b.store)
    b.store.transact = () => Promise.resolve({ outcome: 'unavailable', reason: 'no leader' })
    await a.killAtOnce()
    assert.equal(b.leadership.leader, undefined)
    b.store.transact = transact
    await cluster.clock.advance(6000)
    assert.equal(b.leadership.isLeading, true)
  })

  it('does not treat the leader key of an earlier incarnation as its own', async () => {
    const [a] = (await cluster.start('a')) as [SimLeader]
    a.kill()
    const later = await cluster.create('a').join()
    assert.equal(later.leadership.leader, 'a')
    assert.equal(later.leadership.isLeading, false)
    await cluster.clock.advance(LEASE_TTL_MS + 3000)
    assert.equal(later.leadership.isLeading, true)
  })
})
