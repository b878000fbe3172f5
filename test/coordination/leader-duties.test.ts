import assert from 'node:assert/strict'
import { encodeIncarnation } from '../../coordination/records/incarnation-record.ts'
import { encodeDrained } from '../../coordination/records/death-record.ts'
import { encodeOwnership } from '../../coordination/records/session-record.ts'
import { COMPACTION_INTERVAL_MS, KEPT_HISTORY_MS } from '../../coordination/leader/leader-compaction.ts'
import { RETURN_GRACE_MS } from '../../coordination/leader/leader-deaths.ts'
import { LeaderTerm } from '../../coordination/leader/leader-term.ts'
import { SESSION_BUCKETS } from '../../coordination/records/keys.ts'
import { StoreRefusal } from '../../coordination/store/store-refusal.ts'
import { LEASE_TTL_MS, SimLeaders, type SimLeader } from './support/sim-leaders.ts'
import { suspendForDays } from '../support/system-suspend.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'

/** Time for the leader to act on a dead node: lease expiry, detection, the grace period and one scan of the session records. */
const NOTICED_MS = LEASE_TTL_MS + 3000 + 3000 + 15_000
const MINUTE_MS = 60_000
const EXPIRES_NEVER = 0xffff_ffff

type Three = [SimLeader, SimLeader, SimLeader]

describe('LeaderDuties', () => {
  let cluster: SimLeaders

  beforeEach(() => {
    cluster = new SimLeaders()
  })

  describe('wills of a dead node', () => {
    it('publishes the will once when one node survives', async () => {
      const [, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      const id = await cluster.own(b, 'x', { delay: 0 })
      b.kill()
      await cluster.clock.advance(NOTICED_MS)
      assert.deepEqual(
        cluster.firings.map(({ by, topic, id: fired }) => [by, topic, fired]),
        [['a', 'gone/x', id]],
      )
      await cluster.clock.advance(13 * MINUTE_MS)
      assert.equal(cluster.firings.length, 1)
      assert.deepEqual(cluster.keysWith('/wills/'), [])
    })

    it('publishes the will once when the dead node was the leader and three nodes survive', async () => {
      const [a] = (await cluster.start('a', 'b', 'c', 'd')) as Three
      const id = await cluster.own(a, 'x', { delay: 0 })
      assert.equal(a.leadership.isLeading, true)
      a.kill()
      await cluster.clock.advance(NOTICED_MS)
      assert.deepEqual(
        cluster.firings.map(firing => firing.id),
        [id],
      )
      await cluster.clock.advance(13 * MINUTE_MS)
      assert.equal(cluster.firings.length, 1)
    })

    it('waits for the will delay, counted from the death', async () => {
      const [, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      await cluster.own(b, 'x', { expiry: 3600, delay: 300 })
      await b.killAtOnce()
      const diedAtMs = cluster.clock.wallNow()
      await cluster.clock.advance(300_000 - 1000)
      assert.equal(cluster.firings.length, 0)
      await cluster.clock.advance(30_000)
      assert.equal(cluster.firings.length, 1)
      assert.ok(cluster.firings.every(({ atMs }) => atMs >= diedAtMs + 300_000))
    })

    it('postpones delayed wills and session expiry for a limited time while a failover is pending', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      a.awaited.add('b')
      await cluster.own(b, 'delayed', { expiry: 3600, delay: 5 })
      await cluster.own(b, 'at once', { expiry: 3600, delay: 0 })
      await cluster.own(b, 'short', { expiry: 5, delay: 0 })
      await b.killAtOnce()
      await cluster.clock.advance(50_000)
      assert.equal(cluster.firings.length, 2)
      assert.equal(cluster.keysWith('/sessions/').length, 3)
      await cluster.clock.advance(30_000)
      assert.equal(cluster.firings.length, 3)
      assert.equal(cluster.keysWith('/sessions/').length, 2)
    })

    it('publishes a will when the session expires, if that is before the will delay ends [MQTT-3.1.2-8]', async () => {
      const [, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      await cluster.own(b, 'x', { expiry: 120, delay: 86_400 })
      await b.killAtOnce()
      await cluster.clock.advance(119_000)
      assert.deepEqual(cluster.firings, [])
      await cluster.clock.advance(30_000)
      assert.equal(cluster.firings.length, 1)
      assert.deepEqual(cluster.keysWith('/sessions/'), [])
    })

    it('counts the will delay from the disconnection if the client left before the node died', async () => {
      const [, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      const dueAtMs = cluster.clock.wallNow() + 100_000
      await cluster.own(b, 'x', { expiry: 3600, delay: 600, dueAtMs })
      await b.killAtOnce()
      await cluster.clock.advance(99_000)
      assert.deepEqual(cluster.firings, [])
      await cluster.clock.advance(20_000)
      assert.equal(cluster.firings.length, 1)
    })

    for (const byMs of [14 * 24 * 60 * MINUTE_MS, -24 * 60 * MINUTE_MS]) {
      it(`honours the will delay and the session expiry when the wall clock jumps by ${byMs / 3_600_000} h`, async () => {
        const [, b] = (await cluster.start('a', 'b', 'c')) as Three
        await cluster.own(b, 'x', { expiry: 3600, delay: 300 })
        await b.killAtOnce()
        await cluster.clock.advance(60_000)
        cluster.clock.jumpWallClock(byMs)
        await cluster.clock.advance(235_000)
        assert.equal(cluster.firings.length, 0)
        await cluster.clock.advance(30_000)
        assert.equal(cluster.firings.length, 1)
        await cluster.clock.advance(3_250_000)
        assert.equal(cluster.keysWith('/sessions/').length, 1)
        await cluster.clock.advance(60_000)
        assert.deepEqual(cluster.keysWith('/sessions/'), [])
      })
    }

    it('keeps counting the will delay under a new leader after a wall clock jump', async () => {
      const [a, b, c] = (await cluster.start('a', 'b', 'c')) as Three
      await cluster.own(b, 'x', { expiry: 3600, delay: 300 })
      await b.killAtOnce()
      await cluster.clock.advance(60_000)
      cluster.clock.jumpWallClock(14 * 24 * 60 * MINUTE_MS)
      const next = a.leadership.isLeading ? c : a
      await (next === a ? c : a).killAtOnce()
      await cluster.clock.advance(200_000)
      assert.equal(next.leadership.isLeading, true)
      assert.equal(cluster.firings.length, 0)
      await cluster.clock.advance(60_000)
      assert.equal(cluster.firings.length, 1)
    })

    it('publishes no will when the client reconnects to another node within the delay', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      await cluster.own(b, 'x', { expiry: 3600, delay: 60 })
      await b.killAtOnce()
      await cluster.clock.advance(40_000)
      await cluster.take(a, b, 'x')
      assert.equal(cluster.keysWith('/wills/').length, 1)
      await cluster.clock.advance(13 * MINUTE_MS)
      assert.deepEqual(cluster.firings, [])
      assert.deepEqual(cluster.keysWith('/wills/'), [])
    })

    it('publishes nothing for a session without a stored will', async () => {
      const [, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      await cluster.own(b, 'x', { expiry: 3600 })
      await b.killAtOnce()
      await cluster.clock.advance(13 * MINUTE_MS)
      assert.deepEqual(cluster.firings, [])
    })

    it('publishes no will while the owner may still be serving clients under a peer lease', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      a.mayTake = false
      await cluster.own(b, 'x', { expiry: 0, delay: 0 })
      await b.killAtOnce()
      await cluster.clock.advance(5 * MINUTE_MS)
      assert.deepEqual(cluster.firings, [])
      assert.equal(cluster.keysWith('/sessions/').length, 1)
      a.mayTake = true
      await cluster.clock.advance(NOTICED_MS)
      assert.equal(cluster.firings.length, 1)
    })

    it('publishes no will of an incarnation that re-registers 1.5 s after losing its lease', async () => {
      const [, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      await cluster.own(b, 'x', { expiry: 0, delay: 0 })
      const { incarnation } = b
      await b.killAtOnce()
      await cluster.clock.advance(1500)
      assert.equal(cluster.keysWith('/dead/').length, 1)
      await cluster.create('b').join(incarnation)
      await cluster.clock.advance(5 * MINUTE_MS)
      assert.deepEqual(cluster.firings, [])
      assert.deepEqual(cluster.keysWith('/dead/'), [])
      assert.equal(cluster.keysWith('/sessions/').length, 1)
    })

    it('republishes under the same id a will that the previous leader was publishing when it died', async () => {
      const [a, b, c] = (await cluster.start('a', 'b', 'c')) as Three
      const id = await cluster.own(c, 'x', { expiry: 0, delay: 0 })
      a.isHolding = true
      await c.killAtOnce()
      await cluster.clock.advance(20_000)
      assert.equal(cluster.firings.length, 1)
      assert.equal(cluster.keysWith('/wills/').length, 1)
      assert.equal(cluster.keysWith('/sessions/').length, 1)
      await a.killAtOnce()
      await cluster.clock.advance(NOTICED_MS)
      assert.equal(b.leadership.isLeading, true)
      assert.deepEqual(
        cluster.firings.map(({ by, id: fired }) => [by, fired]),
        [
          ['a', id],
          ['b', id],
        ],
      )
      assert.deepEqual(cluster.keysWith('/wills/'), [])
    })

    it('publishes a will even if store responses are lost when it becomes due', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      const id = await cluster.own(b, 'x', { expiry: 3600, delay: 60 })
      await b.killAtOnce()
      await cluster.clock.advance(59_000)
      a.store.answerDelayMs = 0
      a.store.setContact('deaf')
      await cluster.clock.advance(4000)
      a.store.setContact('open')
      await cluster.clock.advance(40_000)
      assert.deepEqual(new Set(cluster.firings.map(firing => firing.id)), new Set([id]))
      assert.deepEqual(cluster.keysWith('/wills/'), [])
    })

    it('publishes a thousand wills of one node, each once and within a second', async () => {
      const [, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      for (let i = 0; i < 1000; i++) await cluster.own(b, `x${i}`, { delay: 0 })
      b.kill()
      await cluster.clock.advance(NOTICED_MS + 100_000)
      assert.equal(cluster.firings.length, 1000)
      assert.equal(new Set(cluster.firings.map(({ id }) => id)).size, 1000)
      assert.ok(cluster.firings.at(-1)!.atMs - cluster.firings[0]!.atMs < 1000)
      assert.deepEqual(cluster.keysWith('/sessions/'), [])
    }).timeout(20_000)

    it('publishes a will that a leader of release 0.4.0 has left in firing/', async () => {
      const id = await cluster.own({ nodeId: 'z', incarnation: 9 }, 'x', { delay: 0 })
      const { key, value } = cluster.service.state.get(cluster.keys.will('z', 9, 'x')) ?? assert.fail()
      await cluster.write([
        { type: 'delete', key },
        { type: 'put', key: `${cluster.keys.firings}9/1`, value },
      ])
      await cluster.start('a')
      await cluster.clock.advance(1000)
      assert.deepEqual(
        cluster.firings.map(firing => firing.id),
        [id],
      )
      assert.deepEqual(cluster.keysWith('/firing/'), [])
    })

    it('publishes wills without first scanning all session records', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      for (const clientId of ['v', 'w', 'x', 'y', 'z']) await cluster.own(b, clientId, { delay: 0 })
      await cluster.clock.advance(13 * MINUTE_MS)
      const before = a.duties.stats.bucketsRead
      await b.killAtOnce()
      while (cluster.firings.length < 5) await cluster.clock.advance(1)
      assert.ok(a.duties.stats.bucketsRead - before <= 5)
    })

    it('finds the wills of a node that crashed unobserved, without scanning the session records', async () => {
      const crashed = { nodeId: 'z', incarnation: 1 }
      await cluster.own(crashed, 'x', { delay: 0 })
      await cluster.write([{ type: 'put', key: cluster.keys.relies('z', 1), value: Buffer.from('{}') }])
      await cluster.start('a')
      await cluster.clock.advance(RETURN_GRACE_MS + 500)
      assert.equal(cluster.firings.length, 1)
    })

    it('keeps the header of a journaled will during the time for a failover, and then deletes it with the record', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      await cluster.own(b, 'x', { delay: 0, payloadBytes: 5000 })
      b.kill()
      await cluster.clock.advance(NOTICED_MS)
      assert.equal(cluster.keysWith('/wills/').length, 1)
      await cluster.clock.advance(60_000)
      assert.deepEqual([cluster.keysWith('/wills/'), cluster.keysWith('/sessions/')], [[], []])
      assert.deepEqual([cluster.firings, a.duties.stats.leftOut], [[], 0])
    })

    it('counts a will as lost of which release 0.7.0 has stored only the header', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      await cluster.own(b, 'x', { delay: 0, payloadBytes: 5000 })
      const key = cluster.keys.will(b.nodeId, b.incarnation, 'x')
      const value = cluster.service.state.get(key)?.value.slice(0, -1) ?? assert.fail('no will')
      await cluster.write([{ type: 'put', key, value }])
      b.kill()
      await cluster.clock.advance(NOTICED_MS)
      assert.deepEqual(cluster.firings, [])
      assert.equal(a.duties.stats.leftOut, 1)
      assert.match(a.logger.lines.join('\n'), /"event":"will.lost".*"clientId":"x"/)
      assert.deepEqual(cluster.keysWith('/wills/'), [])
    })

    it('publishes a delayed will before it is due if the client connects elsewhere with Clean Start long after the death', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      await cluster.own(b, 'x', { delay: 120, expiry: 3600 })
      await cluster.own(b, 'other', { expiry: 3600 })
      await b.killAtOnce()
      await cluster.clock.advance(40_000)
      assert.equal(cluster.firings.length, 0)
      const value = encodeOwnership({
        node: 'a',
        incarnation: a.incarnation,
        epoch: 1,
        tokenRevision: 0,
        nonce: 'n',
        expiry: 0,
        how: 'clean',
        from: 'b',
        sinceMs: cluster.clock.wallNow(),
      })
      await cluster.write([{ type: 'put', key: cluster.keys.session('x'), value }])
      await cluster.clock.advance(15_000)
      assert.equal(cluster.firings.length, 1)
      assert.deepEqual(cluster.keysWith('/wills/'), [])
    })
  })

  describe('sessions of a dead node', () => {
    it('ends sessions with expiry 0 soon after the death, others when they expire, and unlimited ones never', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      await cluster.own(b, 'clean')
      await cluster.own(b, 'quarter', { expiry: 900 })
      await cluster.own(b, 'ever', { expiry: EXPIRES_NEVER })
      await cluster.own(a, 'alive')
      await b.killAtOnce()
      await cluster.clock.advance(NOTICED_MS)
      assert.deepEqual(clientsOf(cluster), ['alive', 'ever', 'quarter'])
      await cluster.clock.advance(900_000 - NOTICED_MS - 1000)
      assert.deepEqual(clientsOf(cluster), ['alive', 'ever', 'quarter'])
      await cluster.clock.advance(15_000)
      assert.deepEqual(clientsOf(cluster), ['alive', 'ever'])
      assert.equal(a.duties.stats.sessionsEnded, 2)
      await cluster.clock.advance(10 * MINUTE_MS)
      assert.deepEqual(clientsOf(cluster), ['alive', 'ever'])
    }).timeout(20_000)

    it('ends some sessions of a node that has been down for seven days while etcd is short of space', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      for (let i = 0; i < 20; i++) await cluster.own(b, `device-${i}`, { expiry: EXPIRES_NEVER })
      await cluster.own(a, 'alive', { expiry: EXPIRES_NEVER })
      await b.killAtOnce()
      await cluster.clock.advance(NOTICED_MS)
      const { service } = cluster
      const pass = async (days: number): Promise<void> => {
        suspendForDays(cluster.clock, days)
        await cluster.clock.advance(11 * MINUTE_MS)
      }
      service.quotaBytes = service.state.sizeBytes / 0.8
      await pass(6)
      assert.equal(clientsOf(cluster).length, 21)
      service.quotaBytes *= 2
      await pass(2)
      assert.equal(clientsOf(cluster).length, 21)
      service.quotaBytes = service.state.sizeBytes / 0.8
      await pass(1)
      assert.deepEqual([clientsOf(cluster).length, clientsOf(cluster).includes('alive')], [18, true])
      assert.equal(a.duties.stats.sessionsEnded, 3)
    }).timeout(20_000)

    it('does not count a session as ended if another node claims it just before the deletion', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      await cluster.own(a, 'alive')
      await cluster.own(b, 'claimed')
      const { state } = cluster.service
      const key = cluster.keys.session('claimed')
      const claim = { type: 'put', key, value: state.get(cluster.keys.session('alive'))!.value } as const
      const transact = a.store.transact.bind(a.store)
      a.store.transact = transaction => {
        if (JSON.stringify(transaction).includes(JSON.stringify({ type: 'delete', key })))
          state.transact({ compare: [], success: [claim], failure: [] })
        return transact(transaction)
      }
      await b.killAtOnce()
      await cluster.clock.advance(NOTICED_MS)
      assert.deepEqual(state.get(key)?.value, claim.value)
      assert.equal(a.duties.stats.sessionsEnded, 0)
    })

    it('keeps the records of persistent sessions once their node has restarted, and deletes the others', async () => {
      const [, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      await cluster.own(b, 'quarter', { expiry: 60 })
      await cluster.own(b, 'clean')
      await b.killAtOnce()
      await cluster.create('b').join()
      await cluster.clock.advance(10 * MINUTE_MS)
      assert.deepEqual(clientsOf(cluster), ['quarter'])
    })

    for (const [title, isAwaited, hasSuccessor] of [
      [
        'does not scan the session records if a failover is pending and a new incarnation of the node then joins',
        true,
        true,
      ],
      ['scans the session records if a pending failover does not happen', true, false],
      ['scans the session records if no failover is pending', false, false],
    ] as const) {
      it(title, async () => {
        const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
        await cluster.own(b, 'clean')
        while (a.duties.census?.countedAtMs === undefined) await cluster.clock.advance(1000)
        const before = a.duties.stats.bucketsRead
        if (isAwaited) a.awaited.add('b')
        await b.killAtOnce()
        await cluster.clock.advance(20_000)
        if (hasSuccessor) await cluster.create('b').join()
        await cluster.clock.advance(2 * MINUTE_MS)
        assert.equal(a.duties.stats.bucketsRead - before, hasSuccessor ? 0 : SESSION_BUCKETS)
        assert.deepEqual(clientsOf(cluster), hasSuccessor ? ['clean'] : [])
      })
    }

    it('counts each session of a small cluster once, with few requests', async () => {
      const [a] = (await cluster.start('a')) as [SimLeader]
      for (let index = 0; index < 300; index++) await cluster.own(a, `client-${index}`)
      const nextCensus = async (): Promise<void> => {
        const previousMs = a.duties.census?.countedAtMs
        while (a.duties.census?.countedAtMs === previousMs) await cluster.clock.advance(1000)
      }
      await nextCensus()
      let requests = 0
      const range = a.store.range.bind(a.store)
      a.store.range = prefix => {
        if (prefix.startsWith(cluster.keys.sessions)) requests++
        return range(prefix)
      }
      await nextCensus()
      assert.deepEqual(a.duties.census?.sessionsOfNode, new Map([['a', 300]]))
      assert.ok(requests < 100, `${requests} requests`)
    })

    it('postpones the scan again if the node restarts twice within a minute', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      await cluster.own(b, 'clean')
      while (a.duties.census?.countedAtMs === undefined) await cluster.clock.advance(1000)
      const before = a.duties.stats.bucketsRead
      a.awaited.add('b')
      await b.killAtOnce()
      await cluster.clock.advance(20_000)
      const restarted = cluster.create('b')
      await restarted.join()
      await cluster.clock.advance(30_000)
      await restarted.killAtOnce()
      await cluster.clock.advance(40_000)
      assert.equal(a.duties.stats.bucketsRead, before)
      await cluster.clock.advance(2 * MINUTE_MS)
      assert.deepEqual(clientsOf(cluster), [])
    })

    it('records the death of an unknown incarnation that owns session records, and counts their expiry from then', async () => {
      const gone = { nodeId: 'z', incarnation: 999 }
      await cluster.own(gone, 'quarter', { expiry: 600 })
      await cluster.start('a')
      await cluster.clock.advance(MINUTE_MS)
      assert.equal(cluster.keysWith('/dead/z/999').length, 1)
      await cluster.clock.advance(8 * MINUTE_MS)
      assert.deepEqual(clientsOf(cluster), ['quarter'])
      await cluster.clock.advance(2 * MINUTE_MS)
      assert.deepEqual(clientsOf(cluster), [])
    })

    it('continues to expire sessions under the next leader', async () => {
      const [a, b, c] = (await cluster.start('a', 'b', 'c')) as Three
      await cluster.own(c, 'minutes', { expiry: 300 })
      await c.killAtOnce()
      await cluster.clock.advance(MINUTE_MS)
      await a.killAtOnce()
      await cluster.clock.advance(4 * MINUTE_MS - 5000)
      assert.deepEqual(clientsOf(cluster), ['minutes'])
      assert.equal(b.leadership.isLeading, true)
      await cluster.clock.advance(20_000)
      assert.deepEqual(clientsOf(cluster), [])
    })
  })

  describe('fencing', () => {
    it('rejects a write made under the term of a former leader', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      const number = a.leadership.current?.term ?? 0
      const { store, clock, keys } = {
        store: cluster.service.connect(),
        clock: cluster.clock,
        keys: cluster.keys,
      }
      const late = new LeaderTerm({ store, clock, keys, random: new SeededRandom(1) }, number)
      a.leadership.resign()
      await cluster.clock.advance(50)
      assert.equal(b.leadership.isLeading, true)
      const write = late.write([], [{ type: 'put', key: keys.dead('z', 1), value: new Uint8Array(0) }])
      await assert.rejects(cluster.settled(write), /term has ended/)
      assert.deepEqual(cluster.keysWith('/dead/'), [])
      assert.equal(late.isOver, true)
    })

    it('writes nothing more once its node has resigned as leader', async () => {
      const [a] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      await cluster.clock.advance(MINUTE_MS)
      a.leadership.resign()
      await cluster.clock.advance(2000)
      const before = a.store.transactions
      await cluster.clock.advance(10 * MINUTE_MS)
      assert.equal(a.store.transactions, before)
      assert.equal(a.duties.census, undefined)
    })
  })

  describe('housekeeping', () => {
    it('deletes the death record (dead/) and lost/ keys of a crashed incarnation only once a newer one has started', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      const { incarnation } = b
      await cluster.own(b, 'x', { expiry: 3600 })
      await b.killAtOnce()
      await cluster.clock.advance(MINUTE_MS)
      await cluster.take(a, b, 'x')
      const lost = cluster.keys.lost('b', incarnation, 'x')
      await cluster.write([{ type: 'put', key: lost, value: new Uint8Array(0) }])
      await cluster.clock.advance(13 * MINUTE_MS)
      assert.deepEqual(cluster.keysWith('/lost/'), [lost])
      assert.equal(cluster.keysWith('/dead/').length, 1)
      a.starting.add('b')
      await cluster.create('b').join()
      const value = encodeIncarnation({ nonce: 'n' })
      await cluster.write([{ type: 'put', key: cluster.keys.incarnation('b'), value }])
      await cluster.clock.advance(13 * MINUTE_MS)
      assert.deepEqual(cluster.keysWith('/lost/'), [lost], 'a starting node has yet to read the key')
      a.starting.clear()
      await cluster.clock.advance(13 * MINUTE_MS)
      assert.deepEqual(cluster.keysWith('/lost/'), [])
      assert.deepEqual(cluster.keysWith('/dead/'), [])
    }).timeout(20_000)

    it('deletes the witness list (relies/) and death record (dead/) of an incarnation only once it can hold no peer leases', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      const relies = cluster.keys.relies('b', b.incarnation)
      await cluster.write([{ type: 'put', key: relies, value: new TextEncoder().encode('["a/1"]') }])
      await cluster.own(b, 'x')
      await b.killAtOnce()
      await cluster.clock.advance(13 * MINUTE_MS)
      assert.deepEqual(cluster.keysWith('/sessions/'), [])
      assert.deepEqual(cluster.keysWith('/relies/'), [relies])
      a.mayTake = false
      await cluster.create('b').join()
      await cluster.clock.advance(13 * MINUTE_MS)
      assert.deepEqual(cluster.keysWith('/relies/'), [relies])
      assert.equal(cluster.keysWith('/dead/').length, 1)
      a.mayTake = true
      await cluster.clock.advance(13 * MINUTE_MS)
      assert.deepEqual(cluster.keysWith('/relies/'), [])
      assert.deepEqual(cluster.keysWith('/dead/'), [])
    }).timeout(20_000)

    it('does not read the wills of earlier deaths again before it publishes those of a new one', async () => {
      const [a, b, c] = (await cluster.start('a', 'b', 'c')) as [SimLeader, SimLeader, SimLeader]
      await cluster.own(c, 'x', { delay: 0 })
      await b.killAtOnce()
      await cluster.clock.advance(NOTICED_MS)
      const range = a.store.range.bind(a.store)
      const read: string[] = []
      a.store.range = prefix => {
        if (prefix.startsWith(cluster.keys.wills)) read.push(prefix)
        return range(prefix)
      }
      await c.killAtOnce()
      await cluster.clock.advance(5000)
      assert.deepEqual([read, cluster.firings.length], [[cluster.keys.willsOf('c', c.incarnation)], 1])
    })

    it('publishes wills while it deletes many lost/ keys', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      await cluster.own(b, 'x', { delay: 0 })
      await cluster.write([{ type: 'put', key: cluster.keys.dead('a', 1), value: encodeDrained(0) }])
      for (let page = 0; page < 150; page++) {
        const lost = Array.from({ length: 100 }, (_, i) => cluster.keys.lost('a', 1, `${page}-${i}`))
        await cluster.write(lost.map(key => ({ type: 'put', key, value: new Uint8Array(0) })))
      }
      while (a.duties.stats.keysDeleted === 0) await cluster.clock.advance(500)
      await b.killAtOnce()
      await cluster.clock.advance(5000)
      assert.equal(cluster.firings.length, 1)
      assert.ok(cluster.keysWith('/lost/a/').length > 0)
    }).timeout(20_000)

    it('counts the sessions of each node', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      for (const clientId of ['p', 'q', 'r']) await cluster.own(b, clientId, { expiry: 60 })
      await cluster.own(a, 's')
      await cluster.clock.advance(12 * MINUTE_MS)
      assert.deepEqual([...(a.duties.census?.sessionsOfNode ?? [])].sort(), [
        ['a', 1],
        ['b', 3],
      ])
      assert.notEqual(a.duties.census?.store, undefined)
      assert.equal(b.duties.census, undefined)
    })

    it('counts many sessions less often, but still cleans up ten minutes after a restart', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      await cluster.own(a, 'repeated')
      await cluster.own(b, 'clean')
      const range = a.store.range.bind(a.store)
      // The next census finds 450,000 records, for an interval of 15 minutes.
      const inflate = (): void => {
        a.store.range = async prefix => {
          const result = await range(prefix)
          const entry = result.entries.find(({ key }) => key === cluster.keys.session('repeated'))
          if (entry === undefined) return result
          a.store.range = range
          return { ...result, entries: Array.from({ length: 450_000 }, () => entry) }
        }
      }
      const minutesToCensus = async (): Promise<number> => {
        const before = a.duties.census?.countedAtMs
        const sinceMs = cluster.clock.now()
        while (a.duties.census?.countedAtMs === before) await cluster.clock.advance(1000)
        return Math.floor((cluster.clock.now() - sinceMs) / MINUTE_MS)
      }
      await minutesToCensus()
      inflate()
      assert.equal(await minutesToCensus(), 10)
      inflate()
      assert.equal(await minutesToCensus(), 15)

      a.awaited.add('b')
      await b.killAtOnce()
      await cluster.create('b').join()
      assert.equal(await minutesToCensus(), 10)
      assert.deepEqual(clientsOf(cluster), ['repeated'])
    }).timeout(120_000)

    it('compacts old history without resetting watchers that are up to date', async () => {
      const [a] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      const seen: string[] = []
      cluster.service.connect().watch('/grapevine/test/sessions/', {
        onReset: () => seen.push('reset'),
        onEvents: events => seen.push(...events.map(({ type }) => type)),
      })
      await cluster.clock.advance(KEPT_HISTORY_MS + 2 * COMPACTION_INTERVAL_MS)
      assert.ok(a.duties.stats.compactions >= 1)
      await cluster.own(a, 'x')
      assert.deepEqual(seen, ['reset', 'put'])
    })

    it('warns once if it lacks permission to compact, and still publishes wills', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimLeader, SimLeader]
      a.store.compact = () => Promise.reject(new StoreRefusal('only root may', true))
      await cluster.clock.advance(KEPT_HISTORY_MS + 4 * COMPACTION_INTERVAL_MS)
      assert.ok(a.duties.stats.compactionsFailed >= 3)
      const told = a.logger.lines.filter(line => /compact/.test(line))
      assert.equal(told.length, 1)
      assert.match(told[0] ?? '', /^warn this node is not permitted to compact.*only root may/)
      await cluster.own(b, 'x', { delay: 0 })
      b.kill()
      await cluster.clock.advance(NOTICED_MS)
      assert.equal(cluster.firings.length, 1)
    })
  })
})

function clientsOf(cluster: SimLeaders): string[] {
  return cluster
    .keysWith('/sessions/')
    .map(key => key.split('/').at(-1) ?? '')
    .sort()
}
