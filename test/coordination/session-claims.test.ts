import assert from 'node:assert/strict'
import type { StoredOwnership } from '../../coordination/records/session-record.ts'
import { decodeWill } from '../../coordination/records/will-record.ts'
import type { ClientId, FencingToken } from '../../core/ids.ts'
import { compareTokens } from '../../core/ids.ts'
import { Claimant, keys, Rig, willRecord } from './support/claims-rig.ts'

describe('SessionClaims', () => {
  let rig: Rig
  let a: Claimant
  let b: Claimant

  beforeEach(async () => {
    rig = new Rig()
    a = new Claimant(rig, 'a')
    b = new Claimant(rig, 'b')
    await rig.enter(a, 'a', 100)
    await rig.enter(b, 'b', 101)
  })

  it('refuses to take a session from an unregistered owner that may hold a peer lease, even with Clean Start', async () => {
    await rig.token(a, 'x')
    await rig.die('a')
    b.mayTake = false
    for (const cleanStart of [false, true]) {
      assert.deepEqual(await rig.claim(b, 'x', 0, cleanStart), {
        status: 'refused',
        reason: 'owner-unreachable',
      })
    }
    assert.equal(rig.recordOf('x')?.node, 'a')
    b.mayTake = true
    assert.equal((await rig.claim(b, 'x', 0, true)).status, 'claimed')
  })

  it('reads the record of an owner that is not fenced yet only once per second', async () => {
    await rig.token(a, 'x')
    await rig.die('a')
    b.mayTake = false
    assert.equal((await rig.claim(b, 'x')).status, 'refused')
    assert.ok(b.claims.stats.batchedOperations <= 5)
  })

  it('waits for a pending failover without polling the store, even before the owner is fenced', async () => {
    await rig.token(a, 'x')
    await rig.die('a')
    b.mayTake = false
    b.isFailoverPending = true
    const claim = b.claims.claim({
      clientId: 'x',
      cleanStart: false,
      expiryIntervalSeconds: 60,
      will: undefined,
    })
    await rig.advance(10_000)
    assert.equal(b.claims.stats.batchedOperations, 2)
    await rig.enter(new Claimant(rig, 'a'), 'a', 102)
    b.mayTake = true
    b.answer = 'consent'
    b.claims.onMembersChanged()
    assert.equal((await rig.settled(claim)).status, 'claimed')
  })

  it('does not take a stored session without asking a successor that its watch has not reported yet', async () => {
    await rig.token(a, 'x')
    await rig.die('a')
    await rig.put(keys.incarnation('a'), JSON.stringify({ v: 1, nonce: 'n', incarnation: 102 }))
    await rig.put(keys.member('a', 102))
    b.answer = 'consent'
    rig.clock.schedule(500, () => rig.live.set('a', 102))
    assert.equal((await rig.claim(b, 'x', 0, true)).status, 'claimed')
    assert.equal(b.asks, 1)
  })

  it('checks again for peer leases of the owner before sending the claim transaction', async () => {
    await rig.token(a, 'x')
    await rig.die('a')
    const claiming = b.claims.claim({
      clientId: 'x',
      cleanStart: true,
      expiryIntervalSeconds: 0,
      will: undefined,
    })
    // The claim's first check succeeds; every later check fails.
    let asked = 0
    b.mayTakeNow = () => ++asked === 1
    assert.deepEqual(await rig.settled(claiming), { status: 'refused', reason: 'owner-unreachable' })
    assert.ok(asked > 1)
    assert.equal(rig.recordOf('x')?.node, 'a')
  })

  it('takes a session from a dead owner once the session expiry interval and the grace period have elapsed', async () => {
    await rig.token(a, 'x')
    await rig.put(keys.dead('a', 100), JSON.stringify({ atMs: rig.clock.wallNow(), drained: false }))
    await rig.die('a')
    assert.deepEqual(await rig.claim(b, 'x'), { status: 'refused', reason: 'owner-lost' })
    await rig.advance(3_600_000 + 11_000)
    assert.equal((await rig.claim(b, 'x')).status, 'claimed')
    assert.equal(b.claims.stats.sessionsLost, 0)
  })

  describe('for a session whose owner is a member without a link', () => {
    beforeEach(async () => {
      await rig.token(a, 'x')
      b.isLinked = false
    })

    it('asks the owner three times, and then refuses the claim', async () => {
      assert.deepEqual(await rig.claim(b, 'x'), { status: 'refused', reason: 'owner-unreachable' })
      assert.equal(b.asks, 3)
    })

    for (const [state, waitMs] of [
      ['ready', 100],
      ['joining', 9100],
    ] as const)
      it(`claims the session as soon as the link to a ${state} owner comes up after ${waitMs} ms`, async () => {
        rig.state = state
        const request = { clientId: 'x', cleanStart: false, expiryIntervalSeconds: 60, will: undefined }
        const claiming = b.claims.claim(request)
        await rig.advance(waitMs)
        b.isLinked = true
        b.answer = 'consent'
        b.claims.reviewWaits()
        await rig.advance(50)
        assert.equal(rig.recordOf('x')?.node, 'b')
        assert.equal((await claiming).status, 'claimed')
      })
  })

  describe('for sessions of an earlier incarnation that may still be serving', () => {
    it('refuses a claim by a later incarnation of the same node', async () => {
      await rig.token(a, 'x')
      await rig.die('a')
      const again = new Claimant(rig, 'a')
      await rig.enter(again, 'a', 102)
      again.mayTake = false
      for (const cleanStart of [false, true]) {
        assert.deepEqual(await rig.claim(again, 'x', 0, cleanStart), {
          status: 'refused',
          reason: 'owner-unreachable',
        })
      }
      assert.equal(rig.recordOf('x')?.incarnation, 100)
      again.mayTake = true
      assert.equal((await rig.claim(again, 'x')).status, 'claimed')
    })

    it('refuses a claim by another node, even if the later incarnation would agree to hand the session over', async () => {
      await rig.token(a, 'x')
      await rig.die('a')
      await rig.enter(new Claimant(rig, 'a'), 'a', 102)
      b.answer = 'consent'
      b.mayTake = false
      assert.deepEqual(await rig.claim(b, 'x'), { status: 'refused', reason: 'owner-unreachable' })
      assert.equal(rig.recordOf('x')?.incarnation, 100)
      b.mayTake = true
      assert.equal((await rig.claim(b, 'x')).status, 'claimed')
    })
  })

  it('stores the expiry interval of a reconnecting client before granting the claim if the session record has expiry 0', async () => {
    const answer = await rig.claim(a, 'x', 0)
    assert.ok(answer.status === 'claimed')
    assert.equal((await rig.claim(a, 'x', 60)).status, 'claimed')
    assert.equal(rig.recordOf('x')?.expiry, 60)
    a.claims.setExpiry('x', answer.token, 5)
    // The change is still in flight when the client reconnects with its earlier interval.
    assert.equal((await rig.claim(a, 'x', 60)).status, 'claimed')
    await rig.advance(1000)
    assert.equal(rig.recordOf('x')?.expiry, 60)
  })

  it('writes the original expiry interval again after a shorter one was written with an unknown outcome', async () => {
    const answer = await rig.claim(a, 'x', 3600)
    assert.ok(answer.status === 'claimed')
    const { store } = a
    const transact = store.transact.bind(store)
    store.transact = async transaction => {
      const outcome = await transact(transaction)
      return rig.recordOf('x')?.expiry === 60 ? { outcome: 'unknown', reason: 'no leader' } : outcome
    }
    a.claims.setExpiry('x', answer.token, 60)
    await rig.advance(1000)
    assert.equal(rig.recordOf('x')?.expiry, 60)
    a.claims.setExpiry('x', answer.token, 3600)
    store.transact = transact
    await rig.advance(5000)
    assert.equal(rig.recordOf('x')?.expiry, 3600)
  })

  it('marks only records with expiry 0 and no will as volatile, so that an embedded store need not persist them', async () => {
    const { state } = rig.service
    const before = state.revision
    await rig.claim(a, 'kept')
    await rig.claim(a, 'clean', 0)
    await rig.claim(a, 'with-will', 0, false, willRecord(1))
    const answer = await rig.claim(a, 'made-clean')
    a.claims.setExpiry('made-clean', answer.status === 'claimed' ? answer.token : assert.fail(), 0)
    await rig.advance(1000)
    const events = state.changesBetween(before, state.revision)?.flatMap(change => change.events) ?? []
    const volatile = events.filter(({ isVolatile }) => isVolatile).map(e => e.type === 'put' && e.entry.key)
    assert.deepEqual(volatile, [keys.session('clean'), keys.session('made-clean')])
  })

  it('persists a record with expiry 0 once its client takes over its own connection with a will', async () => {
    const { state } = rig.service
    await rig.claim(a, 'x', 0)
    const before = state.revision
    await rig.claim(a, 'x', 0, false, willRecord(1))
    const events = state.changesBetween(before, state.revision)?.flatMap(change => change.events) ?? []
    const persisted = events.filter(({ isVolatile }) => !isVolatile).map(e => e.type === 'put' && e.entry.key)
    assert.deepEqual(persisted, [keys.will('a', 100, 'x'), keys.session('x')])
  })

  it('logs the client id of a will that is too large to store, at most once per minute', async () => {
    const will = willRecord(1, 5000)
    const connect = (publisher: ClientId): Promise<unknown> =>
      rig.claim(a, publisher, 0, false, { ...will, publication: { ...will.publication, publisher } })
    for (const clientId of ['x', 'y']) await connect(clientId)
    await rig.advance(60_000)
    await connect('z')
    const logged = a.logger.lines.map(line =>
      /"will.too-large","clientId":"(.)","count":(.)/.exec(line)?.slice(1),
    )
    assert.deepEqual(logged, [
      ['x', '1'],
      ['y', '1'],
    ])
  })

  describe('a timed-out write that the store applies late', () => {
    /** Makes the next transaction time out. Returns a function that applies it. */
    function delayNextWrite(): () => Promise<unknown> {
      const transact = a.store.transact.bind(a.store)
      let apply = (): Promise<unknown> => assert.fail('no transaction was sent')
      a.store.transact = transaction => {
        a.store.transact = transact
        apply = () => rig.settled(transact(transaction))
        return Promise.resolve({ outcome: 'unknown', reason: 'timed out' })
      }
      return () => apply()
    }

    async function connect(willNumber: number): Promise<FencingToken> {
      const answer = await rig.claim(a, 'x', 3600, false, willRecord(willNumber))
      return answer.status === 'claimed' ? answer.token : assert.fail(answer.reason)
    }

    for (const [write, start] of Object.entries({
      'deletion of a will': (token: FencingToken): void => void a.claims.wills.set('x', token, undefined),
      'update of a will': (token: FencingToken): void =>
        void a.claims.wills.set('x', token, willRecord(1), 5000),
      'release of a session': (token: FencingToken) => a.claims.release('x', token),
    })) {
      it(`leaves the next will of the client alone: the ${write}`, async () => {
        const token = await connect(1)
        const apply = delayNextWrite()
        start(token)
        await rig.advance(5000)
        await connect(2)
        await apply()
        assert.equal(rig.willOf('a', 100, 'x'), 2)
      })
    }

    it('does not restore a will that was deleted since', async () => {
      const token = await connect(1)
      const apply = delayNextWrite()
      void a.claims.wills.set('x', token, willRecord(1), 5000)
      await rig.advance(5000)
      void a.claims.wills.set('x', token, undefined)
      await rig.advance(5000)
      await apply()
      assert.equal(rig.willOf('a', 100, 'x'), undefined)
    })
  })

  it('deletes its will when it releases a session that another node has taken', async () => {
    await rig.claim(a, 'x', 3600, false, willRecord(1))
    await rig.die('a')
    await rig.claim(b, 'x', 3600, true)
    assert.equal(rig.willOf('a', 100, 'x'), 1)
    a.claims.surrender(['x'])
    await rig.advance(1000)
    assert.deepEqual([rig.willOf('a', 100, 'x'), rig.recordOf('x')?.node], [undefined, 'b'])
  })

  describe('the byte budget for stored wills (storedWillBytesMax)', () => {
    const keep = async (claimant: Claimant, clientId: ClientId, number: number): Promise<FencingToken> => {
      const answer = await rig.claim(claimant, clientId, 3600, false, willRecord(number))
      return answer.status === 'claimed' ? answer.token : assert.fail(answer.reason)
    }

    beforeEach(() => {
      // Space for two wills of 34 B header, 8 B names and lengths, and 100 B payload.
      a = new Claimant(rig, 'a', { storedWillBytesMax: 300 })
      a.claims.start(100, 1)
    })

    it('limits later wills to their header once it is exhausted, counts each such will and logs once', async () => {
      for (const number of [1, 2, 3, 4]) await keep(a, `c${number}`, number)
      const kept = [1, 2, 3, 4].map(number => rig.willOf('a', 100, `c${number}`))
      assert.deepEqual(kept, [1, 2, 'left out', 'left out'])
      assert.equal(a.claims.stats.willsLeftOut, 2)
      assert.equal(a.logger.lines.filter(line => line.includes('storedWillBytesMax')).length, 1)
    })

    it('reports the wills that it leaves out, and keeps a stored one whole when it is rewritten', async () => {
      const token = await keep(a, 'c1', 1)
      for (const number of [2, 3, 4]) await keep(a, `c${number}`, number)
      await rig.settled(a.claims.wills.set('c1', token, willRecord(11), 5000))
      assert.equal(rig.willOf('a', 100, 'c1'), 11)
      assert.deepEqual([a.claims.wills.isLeftOut('c1'), a.claims.wills.isLeftOut('c3')], [false, true])
    })

    it('is freed when wills are deleted or sessions are released', async () => {
      const token = await keep(a, 'c1', 1)
      const other = await keep(a, 'c2', 2)
      await rig.settled(a.claims.wills.set('c1', token, willRecord(11)))
      assert.equal(rig.willOf('a', 100, 'c1'), 11)
      await rig.settled(a.claims.wills.set('c1', token, undefined))
      await keep(a, 'c3', 3)
      assert.equal(rig.willOf('a', 100, 'c3'), 3)
      a.claims.release('c2', other)
      a.claims.surrender(['c3'])
      for (const number of [4, 5]) await keep(a, `c${number}`, number)
      assert.deepEqual([rig.willOf('a', 100, 'c4'), rig.willOf('a', 100, 'c5')], [4, 5])
      assert.equal(a.claims.stats.willsLeftOut, 0)
      for (const clientId of ['c1', 'c4', 'c5']) a.owned.release(clientId)
      assert.equal(a.claims.stats.storedWillBytes, 0)
    })

    it('limits a tenant to its share, without dropping a stored will that is rewritten', async () => {
      a = new Claimant(rig, 'a', { storedWillBytesMax: 1000 })
      a.claims.start(100, 1)
      const acme = (number: number): ClientId => `$tenant/acme/${number}`
      const token = await keep(a, acme(1), 1)
      for (const number of [2, 3, 4, 5, 6, 7]) await keep(a, acme(number), number)
      await keep(a, '$tenant/beta/1', 8)
      await rig.settled(a.claims.wills.set(acme(1), token, willRecord(11), 5000))
      const stored = [acme(1), acme(5), acme(6), '$tenant/beta/1'].map(id => rig.willOf('a', 100, id))
      assert.deepEqual(stored, [11, 5, 'left out', 8])
      assert.equal(a.logger.lines.filter(line => line.includes('its share')).length, 1)
      for (const number of [2, 3]) a.owned.release(acme(number))
      await keep(a, acme(9), 9)
      assert.equal(rig.willOf('a', 100, acme(9)), 9)
    })

    it('is not consumed by refused claims', async () => {
      await rig.token(b, 'x')
      for (let i = 0; i < 3; i++) {
        const answer = await rig.claim(a, 'x', 3600, false, willRecord(i + 1))
        assert.equal(answer.status, 'refused')
      }
      assert.equal(a.claims.stats.storedWillBytes, 0)
    })
  })

  describe('when the store is nearly full', () => {
    it('refuses new persistent sessions, and counts them', async () => {
      a.isNearlyFull = true
      assert.deepEqual(await rig.claim(a, 'x', 1), { status: 'refused', reason: 'quota' })
      assert.equal(a.claims.stats.refused.quota, 1)
      assert.equal(rig.recordOf('x'), undefined)
    })

    it('still accepts non-persistent sessions, and persistent ones that have a record', async () => {
      await rig.token(a, 'x')
      a.owned.release('x')
      a.isNearlyFull = true
      assert.equal((await rig.claim(a, 'x')).status, 'claimed')
      assert.equal((await rig.claim(a, 'y', 0)).status, 'claimed')
    })
  })

  describe('after the store was emptied or restored', () => {
    it('rewrites the records of owned sessions under their existing tokens', async () => {
      const clientIds = Array.from({ length: 700 }, (_, i) => `c${i}`)
      const tokens = new Map<ClientId, FencingToken>()
      for (const clientId of clientIds) tokens.set(clientId, await rig.token(a, clientId))
      for (const clientId of clientIds) await rig.delete(keys.session(clientId))
      await rig.enter(a, 'a', 2 ** 41, 2)
      assert.deepEqual(await rig.settled(a.claims.reclaimAll()), [])
      for (const clientId of clientIds) {
        const record = rig.recordOf(clientId)
        assert.deepEqual([record?.node, record?.incarnation, record?.how], ['a', 2 ** 41, 'reclaimed'])
        assert.deepEqual(record?.token, tokens.get(clientId))
        assert.equal(record?.expiry, 3600)
      }
    })

    it('overwrites stale records from a backup, and returns the sessions that others now own', async () => {
      const old = await rig.token(b, 'mine')
      b.owned.release('mine')
      await rig.delete(keys.session('mine'))
      const mine = await rig.token(a, 'mine')
      const gone = await rig.token(a, 'gone')
      // The record as it was in the backup.
      const stale = { ...rig.recordOf('mine'), node: 'b', incarnation: 101, tokenRevision: old.revision }
      await rig.put(keys.session('mine'), JSON.stringify(stale))
      await rig.delete(keys.session('gone'))
      b.claims.start(101, 2)
      const taken = await rig.token(b, 'gone')
      assert.ok(compareTokens(taken, gone) > 0)
      a.claims.start(100, 2)
      assert.deepEqual(await rig.settled(a.claims.reclaimAll()), ['gone'])
      assert.deepEqual([rig.recordOf('mine')?.node, rig.recordOf('gone')?.node], ['a', 'b'])
      assert.deepEqual(rig.recordOf('mine')?.token, mine)
    })

    it('rewrites current wills, and deletes those discarded since the backup', async () => {
      for (const clientId of ['connected', 'gone', 'dropped']) {
        await rig.claim(a, clientId, 3600, false, willRecord(1))
      }
      const { token } = rig.recordOf('dropped') as StoredOwnership
      const old = rig.service.state.get(keys.will('a', 100, 'dropped'))
      await rig.settled(a.claims.wills.set('dropped', token, undefined))
      await rig.advance(1000)
      assert.equal(rig.willOf('a', 100, 'dropped'), undefined)
      const value = (old as { value: Uint8Array }).value
      const put = { type: 'put', key: keys.will('a', 100, 'dropped'), value } as const
      await rig.settled(a.store.transact({ compare: [], success: [put], failure: [] }))
      // The session `gone` loses its ownership record and its will; `connected` loses only its will.
      for (const key of [keys.session('gone'), keys.will('a', 100, 'gone')]) await rig.delete(key)
      await rig.delete(keys.will('a', 100, 'connected'))
      a.wills.set('connected', { will: willRecord(1), dueAtMs: undefined })
      a.wills.set('gone', { will: willRecord(2), dueAtMs: 12_345 })
      assert.deepEqual(await rig.settled(a.claims.reclaimAll()), [])
      const kept = ['connected', 'gone', 'dropped'].map(clientId => rig.willOf('a', 100, clientId))
      assert.deepEqual(kept, [1, 2, undefined])
      const entry = rig.service.state.get(keys.will('a', 100, 'gone'))
      assert.equal(entry && decodeWill(entry.value)?.dueAtMs, 12_345)
      assert.equal(rig.recordOf('gone')?.node, 'a')
    })

    it('deletes the will that an earlier owner had at the time of the backup', async () => {
      await rig.claim(b, 'x', 3600, false, willRecord(1))
      const record = rig.recordOf('x') as StoredOwnership
      const stale = { ...record, tokenRevision: record.token.revision }
      b.owned.release('x')
      await rig.delete(keys.session('x'))
      await rig.token(a, 'x')
      await rig.put(keys.session('x'), JSON.stringify(stale))
      assert.equal(rig.willOf('b', 101, 'x'), 1)
      a.claims.start(100, 2)
      assert.deepEqual(await rig.settled(a.claims.reclaimAll()), [])
      assert.deepEqual([rig.recordOf('x')?.node, rig.willOf('b', 101, 'x')], ['a', undefined])
    })

    it('reclaims offline sessions on disk, so that they can resume and no other node starts them empty', async () => {
      const token = await rig.token(a, 'x')
      await rig.delete(keys.session('x'))
      const again = new Claimant(rig, 'a')
      await rig.enter(again, 'a', 2 ** 40 + 1, 2)
      again.unclaimed.push({ clientId: 'x', token })
      assert.deepEqual(await rig.settled(again.claims.reclaimAll()), [])
      assert.equal((await rig.claim(b, 'x')).status, 'refused')
      const answer = await rig.claim(again, 'x')
      assert.ok(answer.status === 'claimed')
      assert.deepEqual(answer.resumableToken, token)
    })

    it('reclaims outgoing migrating sessions unless another node owns them, and reports none as lost', async () => {
      const token = await rig.token(a, 'x')
      const taken = await rig.token(a, 'y')
      for (const clientId of ['x', 'y']) {
        a.owned.release(clientId)
        await rig.delete(keys.session(clientId))
      }
      b.claims.start(101, 2)
      await rig.token(b, 'y')
      a.leaving.push({ clientId: 'x', token, departure: { to: 'b', nextPosition: 1 } })
      a.leaving.push({ clientId: 'y', token: taken, departure: { to: 'b', nextPosition: 1 } })
      a.claims.start(100, 2)
      assert.deepEqual(await rig.settled(a.claims.reclaimAll()), [])
      assert.deepEqual([rig.recordOf('x')?.node, rig.recordOf('y')?.node], ['a', 'b'])
      assert.deepEqual(rig.recordOf('x')?.token, token)
    })

    it('reclaims a handed-over session only if the store still has a record of it, since the session may have ended', async () => {
      const backup = await rig.token(b, 'y')
      const token = await rig.token(a, 'x')
      a.owned.release('x')
      await rig.delete(keys.session('x'))
      const departure = { to: 'b', nextPosition: 1, isHandedOver: true } as const
      a.leaving.push({ clientId: 'x', token, departure }, { clientId: 'y', token, departure })
      assert.ok(compareTokens(token, backup) > 0)
      a.claims.start(100, 2)
      assert.deepEqual(await rig.settled(a.claims.reclaimAll()), [])
      assert.deepEqual([rig.recordOf('x'), rig.recordOf('y')?.node], [undefined, 'a'])
      assert.deepEqual(rig.recordOf('y')?.token, token)
    })

    it('reclaims a migrating session whose client has just reconnected, and refuses the claim for that client', async () => {
      const token = await rig.token(a, 'x')
      a.owned.release('x')
      await rig.delete(keys.session('x'))
      await rig.token(b, 'x')
      let answer: (answer: 'unreachable') => void = () => {}
      a.answer = new Promise(resolve => (answer = resolve))
      const wish = { clientId: 'x', cleanStart: false, expiryIntervalSeconds: 3600, will: undefined }
      const claim = a.claims.claim(wish)
      await rig.advance(100)
      assert.equal(a.asks, 1)
      await rig.delete(keys.session('x'))
      a.leaving.push({ clientId: 'x', token, departure: { to: 'b', nextPosition: 1 } })
      a.claims.start(100, 2)
      assert.deepEqual(await rig.settled(a.claims.reclaimAll()), [])
      assert.deepEqual([rig.recordOf('x')?.node, rig.recordOf('x')?.token], ['a', token])
      answer('unreachable')
      assert.deepEqual(await rig.settled(claim), { status: 'refused', reason: 'unavailable' })
    })

    it('refuses a claim that began before the store was replaced, because the owner may still reclaim the session', async () => {
      await rig.token(a, 'x')
      let answer: (answer: 'unreachable') => void = () => {}
      b.answer = new Promise(resolve => (answer = resolve))
      const wish = { clientId: 'x', cleanStart: false, expiryIntervalSeconds: 3600, will: undefined }
      const claim = b.claims.claim(wish)
      await rig.advance(100)
      assert.equal(b.asks, 1)
      await rig.delete(keys.session('x'))
      b.claims.start(101, 2)
      answer('unreachable')
      assert.deepEqual(await rig.settled(claim), { status: 'refused', reason: 'unavailable' })
      assert.equal(rig.recordOf('x'), undefined)
    })

    it('does not rewrite an intact record, and can release a reclaimed one', async () => {
      const token = await rig.token(a, 'x')
      await rig.settled(a.claims.reclaimAll())
      assert.equal(rig.recordOf('x')?.modRevision, token.revision)
      await rig.delete(keys.session('x'))
      await rig.settled(a.claims.reclaimAll())
      assert.ok(rig.recordOf('x') !== undefined)
      a.claims.release('x', token)
      await rig.advance(1000)
      assert.equal(rig.recordOf('x'), undefined)
    })
  })

  it('claims a transferred session without asking the owner again after a write with an unknown outcome', async () => {
    await rig.token(a, 'x')
    a.owned.release('x')
    b.answer = 'consent'
    const { store } = b
    const transact = store.transact.bind(store)
    // Once the owner has agreed to the migration, every transaction has an unknown outcome, until the claim is refused.
    store.transact = transaction =>
      b.asks === 0 ? transact(transaction) : Promise.resolve({ outcome: 'unknown', reason: 'no leader' })
    assert.equal((await rig.claim(b, 'x')).status, 'refused')
    store.transact = transact
    const answer = await rig.claim(b, 'x')
    assert.ok(answer.status === 'claimed' && answer.isTransferred)
    assert.equal(b.asks, 1)
  })

  it('grants every claim in a batch, even with unusual client ids and oversized wills', async () => {
    const odd = ['x'.repeat(256), '漢'.repeat(85), 'a/b/../c', '__proto__', '\u{10ffff}']
    const plain = Array.from({ length: 300 }, (_, i) => `c${i}`)
    const answers = await rig.settled(
      Promise.all(
        [...odd, ...plain].map(clientId =>
          a.claims.claim({
            clientId,
            cleanStart: false,
            expiryIntervalSeconds: 60,
            will: willRecord(1, 100_000),
          }),
        ),
      ),
    )
    assert.ok(answers.every(({ status }) => status === 'claimed'))
  })

  it('allows a takeover of an owned session only under its current token, and no takeover during a claim', async () => {
    const token = await rig.token(a, 'x')
    assert.equal(a.owned.mayRelease('x', { ...token, revision: token.revision - 1 }), false)
    assert.equal(a.owned.mayRelease('x', token), true)
    a.owned.release('x')
    assert.deepEqual(a.owned.list(), [])
    const again = rig.claim(a, 'x')
    assert.equal(a.owned.mayRelease('x', token), false)
    assert.ok((await again).status === 'claimed')
  })
})
