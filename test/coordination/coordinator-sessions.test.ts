import assert from 'node:assert/strict'
import { pause } from '../../core/backoff.ts'
import type { FencingToken } from '../../core/ids.ts'
import { compareTokens } from '../../core/ids.ts'
import type { HistogramReading } from '../../core/ports/operator/node-status.ts'
import type { ClaimAnswer } from '../../core/ports/session-ownership.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { until } from '../contract/harness.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { decodeHandoffAnswer, encodeHandoffRequest } from '../../coordination/records/handoff-record.ts'
import { LEASE_TTL_MS, plainClaim, SimCluster, SimDisk, type SimNode } from './support/sim-cluster.ts'

type Claimed = Extract<ClaimAnswer, { status: 'claimed' }>

describe('Coordinator: session ownership', () => {
  let cluster: SimCluster

  beforeEach(() => {
    cluster = new SimCluster()
  })

  async function claimed(node: SimNode, clientId: string, expiryIntervalSeconds = 0): Promise<Claimed> {
    const answer = await cluster.settled(node.claim(clientId, { expiryIntervalSeconds }))
    return answer.status === 'claimed' ? answer : assert.fail(`refused: ${answer.reason}`)
  }

  const takeoversOf = ({ coordinator }: SimNode): HistogramReading =>
    coordinator.ownership.claims.stats.takeovers.read()
  const ownersOf = (nodes: readonly SimNode[], clientId: string): string[] =>
    nodes.filter(node => node.holding.has(clientId)).map(({ nodeId }) => nodeId)

  it('claims an unowned client id in one transaction', async () => {
    const [a] = (await cluster.start('a')) as [SimNode]
    const before = a.store.transactions
    const { token, resumableToken } = await claimed(a, 'x')
    assert.equal(resumableToken, undefined)
    assert.ok(token.epoch > 0 && token.revision > 0)
    assert.equal(a.store.transactions, before + 1)
  })

  it('keeps the fencing token and sends no transaction when the owner repeats a claim that has no will', async () => {
    const [a] = (await cluster.start('a')) as [SimNode]
    const first = await claimed(a, 'x')
    const before = a.store.transactions
    const second = await claimed(a, 'x')
    assert.deepEqual(second, { ...first, resumableToken: first.token })
    assert.equal(a.store.transactions, before)
  })

  it('answers a takeover request sent through the store only after resuming interrupted migrations at startup', async () => {
    const [a] = (await cluster.start('a')) as [SimNode]
    Object.assign(a.sessions.held, { expiryOf: () => undefined })
    const keys = coordinationKeys('test')
    const [owner, claimant] = [a.coordinator, { nodeId: 'b', incarnation: 999 }]
    const key = `${keys.handoffsBetween({ nodeId: 'a', incarnation: owner.incarnation }, claimant)}1`
    const token = { epoch: 1, revision: 1 }
    const question = encodeHandoffRequest({ clientId: 'x', token, cleanStart: false, reaches: [] })
    const { leaseId } = await cluster.settled(a.store.grantLease(LEASE_TTL_MS))
    const success = [{ type: 'put', key, value: question, leaseId } as const]
    await cluster.settled(a.store.transact({ compare: [], success, failure: [] }))
    const answer = (): string | undefined =>
      decodeHandoffAnswer(cluster.service.state.get(key)?.value ?? new Uint8Array(0))
    await cluster.advance(1000)
    assert.equal(answer(), undefined)
    owner.ownership.resumeMigrations()
    await cluster.advance(1000)
    assert.equal(answer(), 'consent')
  })

  it('takes a session from a live owner only after that owner has stopped serving it', async () => {
    const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
    const first = await claimed(a, 'x')
    let heldByAWhenAnswered: boolean | undefined
    const taking = b.claim('x').then(answer => {
      heldByAWhenAnswered = a.holding.has('x')
      return answer
    })
    const second = await cluster.settled(taking)
    assert.ok(second.status === 'claimed')
    assert.equal(heldByAWhenAnswered, false)
    assert.deepEqual(a.surrendered, ['x'])
    assert.ok(compareTokens(second.token, first.token) > 0)
    assert.equal(second.resumableToken, undefined)
  })

  it('leaves exactly one owner when two nodes race for one client id', async () => {
    const nodes = await cluster.start('a', 'b')
    const answers = await cluster.settled(Promise.all(nodes.map(node => node.claim('x'))))
    await cluster.advance(5000)
    assert.equal(ownersOf(nodes, 'x').length, 1)
    assert.ok(answers.some(({ status }) => status === 'claimed'))
  })

  it('never has two active owners of a session, and keeps fencing tokens increasing, under races, releases and partitions', async function () {
    this.timeout(60_000)
    /** Counts granted claims, changes of owner, takeovers without the old owner's consent, and consents through the store. */
    const seen = { claims: 0, takeovers: 0, unasked: 0, storeConsents: 0 }
    for (let seed = 1; seed <= 20; seed++) {
      cluster = new SimCluster(seed * 100)
      const random = new SeededRandom(seed)
      const nodes = await cluster.start('a', 'b', 'c')
      // With odd seeds no owner answers through the store, so that more takeovers happen without consent.
      for (const node of seed % 2 === 0 ? nodes : []) {
        // Without Clean Start, an owner consents through the store only if it has no session state to migrate.
        Object.assign(node.sessions.held, { expiryOf: () => undefined })
        node.coordinator.ownership.resumeMigrations()
      }
      cluster.service.connect().watch('/grapevine/test/handoff/', {
        onReset: () => {},
        onEvents: events => {
          for (const event of events)
            if (event.type === 'put' && decodeHandoffAnswer(event.entry.value) === 'consent')
              seen.storeConsents++
        },
      })
      const busy = new Set<string>()
      let last: FencingToken = { epoch: 0, revision: 0 }
      let takeovers = 0
      let owner: SimNode | undefined
      const claim = (node: SimNode): void => {
        if (busy.has(node.nodeId)) return
        busy.add(node.nodeId)
        void node.coordinator.ownership.claim(plainClaim('x')).then(answer => {
          busy.delete(node.nodeId)
          if (answer.status !== 'claimed') return
          seen.claims++
          if (owner !== node) {
            takeovers++
            if (owner?.holding.has('x') === true) seen.unasked++
            owner = node
          }
          if (answer.resumableToken === undefined || compareTokens(answer.token, last) !== 0) {
            assert.ok(compareTokens(answer.token, last) > 0, `seed ${seed}: token did not rise`)
          }
          last = answer.token
          node.holding.set('x', answer.token)
          const active = nodes.filter(other => other.holding.has('x') && other.coordinator.mayAcknowledge())
          assert.ok(active.length <= 1, `seed ${seed}: ${active.length} owners at ${cluster.clock.now()}`)
        })
      }
      // Most steps achieve nothing while nodes are partitioned, so continue until enough takeovers happened.
      for (let step = 0; step < 300 || takeovers < 15; step++) {
        assert.ok(step < 1500, `seed ${seed}: only ${takeovers} takeovers`)
        const node = nodes[random.uint32() % nodes.length] as SimNode
        const dice = random.uint32() % 22
        if (dice < 12) claim(node)
        else if (dice < 15 && !busy.has(node.nodeId)) node.release('x')
        else if (dice === 15) node.store.setContact('cut')
        else if (dice === 16) node.store.setContact(random.uint32() % 2 === 0 ? 'deaf' : 'mute')
        else if (dice === 17) node.store.answerDelayMs = random.uint32() % 900
        else if (dice === 18) void cluster.revokeLeaseOf(node)
        // Without links a node cannot obtain peer leases and can consent only through the store.
        else if (dice === 19) node.setMesh(false)
        else if (dice === 20) node.setMesh(true)
        else node.store.setContact('open')
        await cluster.advance(random.uint32() % (dice > 14 ? 4000 : 20))
      }
      for (const node of nodes) {
        node.setMesh(true)
        node.store.answerDelayMs = 0
        node.store.setContact('open')
      }
      await cluster.advance(60_000)
      const final = await claimed(nodes[0] as SimNode, 'x')
      assert.ok(compareTokens(final.token, last) >= 0)
      assert.deepEqual(ownersOf(nodes, 'x'), ['a'])
      seen.takeovers += takeovers
    }
    assert.ok(seen.claims > 800 && seen.takeovers >= 300 && seen.unasked > 15, JSON.stringify(seen))
    assert.ok(seen.storeConsents > 15, JSON.stringify(seen))
  })

  it('refuses a claim while the owner is registered but unreachable, and grants it once the lease of the owner expires', async () => {
    const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
    a.coordinator.presence.describe({ state: 'ready' })
    const first = await claimed(a, 'x')
    await a.kill()
    const refused = await cluster.settled(b.claim('x'))
    assert.deepEqual(refused, { status: 'refused', reason: 'owner-unreachable' })
    await cluster.advance(LEASE_TTL_MS)
    const second = await claimed(b, 'x')
    assert.ok(compareTokens(second.token, first.token) > 0)
  })

  it('measures the takeover latency from asking the owner until the claim succeeds', async () => {
    const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
    await claimed(a, 'x')
    assert.equal(takeoversOf(a).sum, 0)
    b.store.answerDelayMs = 300
    await claimed(b, 'x')
    const { counts, sum } = takeoversOf(b)
    assert.equal(
      counts.reduce((all, count) => all + count),
      1,
    )
    // Two store responses take 0.3 s each. The first names the owner, so it precedes the measurement.
    assert.ok(sum >= 0.3 && sum < 0.6, String(sum))
  })

  it('asks an owner whose link comes up during the claim', async () => {
    const [a] = (await cluster.start('a')) as [SimNode]
    await claimed(a, 'x')
    const b = cluster.create('b')
    await cluster.settled(b.coordinator.join(b.description))
    const claiming = b.claim('x')
    await cluster.advance(500)
    b.transport.start('b', b.coordinator.incarnation)
    b.transport.setMembers(b.coordinator.members.filter(({ nodeId }) => nodeId !== 'b'))
    assert.equal((await cluster.settled(claiming)).status, 'claimed')
    assert.deepEqual(a.surrendered, ['x'])
  })

  it('does not consent to a takeover while its own claim is in progress', async () => {
    const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
    a.store.answerDelayMs = 500
    const first = a.claim('x')
    await cluster.advance(5)
    const second = b.claim('x')
    await cluster.advance(400)
    assert.deepEqual(ownersOf([a, b], 'x'), [])
    assert.equal((await cluster.settled(first)).status, 'claimed')
    assert.equal((await cluster.settled(second)).status, 'claimed')
    assert.deepEqual(ownersOf([a, b], 'x'), ['b'])
    assert.deepEqual(a.surrendered, ['x'])
  })

  it('does not take a session without consent from an owner missing from its member list', async () => {
    const [b] = (await cluster.start('b')) as [SimNode]
    b.store.silenceWatches()
    const [a] = (await cluster.start('a')) as [SimNode]
    await claimed(a, 'x')
    assert.deepEqual(await cluster.settled(b.claim('x')), { status: 'refused', reason: 'owner-unreachable' })
    assert.deepEqual(ownersOf([a, b], 'x'), ['a'])
    b.store.setContact('open')
    await cluster.advance(200)
    await claimed(b, 'x')
    assert.deepEqual(ownersOf([a, b], 'x'), ['b'])
  })

  it('writes no ownership record under a lost lease, even before it has noticed the loss', async () => {
    const [a] = (await cluster.start('a')) as [SimNode]
    const revoking = cluster.revokeLeaseOf(a)
    assert.equal(a.coordinator.mayAcknowledge(), true)
    const claiming = a.claim('x')
    await cluster.settled(revoking)
    assert.deepEqual(await cluster.settled(claiming), { status: 'refused', reason: 'suspended' })
    assert.deepEqual(cluster.keys('/sessions/'), [])
  })

  it('refuses a claim whose successful store response arrives while the node is suspended after losing its lease', async () => {
    const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
    a.store.answerDelayMs = 500
    const first = a.claim('x')
    await cluster.advance(5)
    assert.equal(cluster.keys('/sessions/').length, 1)
    await cluster.settled(cluster.revokeLeaseOf(a))
    await until(cluster, 'a suspends', () => !a.coordinator.mayAcknowledge(), 20)
    a.store.setContact('cut')
    await claimed(b, 'x')
    assert.equal((await cluster.settled(first)).status, 'refused')
    assert.deepEqual(ownersOf([a, b], 'x'), ['b'])
  })

  it('leaves one owner if the client reconnects to the old owner after that owner consents but before the claimant writes', async () => {
    const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
    await claimed(a, 'x')
    // Hold b's write of the ownership record, which follows a's consent, while the client reconnects to a.
    const transact = b.store.transact.bind(b.store)
    let sendWrite: (() => void) | undefined
    b.store.transact = async transaction => {
      if (a.surrendered.length === 1 && sendWrite === undefined)
        await new Promise<void>(resolve => (sendWrite = resolve))
      return transact(transaction)
    }
    const taking = b.claim('x')
    await until(cluster, 'the write of b is held', () => sendWrite !== undefined)
    const reconnected = await claimed(a, 'x')
    assert.deepEqual(ownersOf([a, b], 'x'), ['a'])
    sendWrite?.()
    const taken = await cluster.settled(taking)
    assert.ok(taken.status === 'claimed')
    // The first consent is void, so b has to ask again.
    assert.deepEqual(a.surrendered, ['x', 'x'])
    assert.deepEqual(ownersOf([a, b], 'x'), ['b'])
    assert.ok(compareTokens(taken.token, reconnected.token) > 0)
  })

  it('refuses a claim for a new session while the coordination store is unreachable', async () => {
    const [a] = (await cluster.start('a')) as [SimNode]
    a.store.setContact('cut')
    assert.deepEqual(await cluster.settled(a.claim('x')), { status: 'refused', reason: 'unavailable' })
  })

  describe('sessions on disk, and the resumable token (the fencing token under which stored state may be resumed)', () => {
    async function restarted(node: SimNode): Promise<SimNode> {
      await cluster.settled(node.coordinator.leave())
      await node.transport.close()
      const [again] = (await cluster.start(node.nodeId)) as [SimNode]
      return again
    }

    it('returns the token of the previous incarnation if no other node owned the session in between', async () => {
      const [a] = (await cluster.start('a')) as [SimNode]
      const first = await claimed(a, 'x')
      const second = await claimed(await restarted(a), 'x')
      assert.deepEqual(second.resumableToken, first.token)
      assert.ok(compareTokens(second.token, first.token) > 0)
    })

    it('returns no resumable token if another node owned the session in between, even if that node released it', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
      await claimed(a, 'kept')
      await claimed(a, 'returned')
      const again = await restarted(a)
      await claimed(b, 'kept')
      await claimed(b, 'returned')
      b.release('returned')
      await cluster.advance(1000)
      assert.equal((await claimed(again, 'kept')).resumableToken, undefined)
      assert.equal((await claimed(again, 'returned')).resumableToken, undefined)
    })

    it('keeps the resumable token after a claim is refused because the outcome of its write is unknown', async () => {
      const disk = new SimDisk('d')
      const a = cluster.create('a', disk)
      await cluster.settled(a.join())
      const first = await claimed(a, 'x')
      await a.kill()
      const again = cluster.create('a', disk)
      await cluster.settled(again.join())
      again.store.setContact('mute')
      assert.deepEqual(await cluster.settled(again.claim('x')), { status: 'refused', reason: 'unavailable' })
      const [key] = cluster.keys('/sessions/') as [string]
      const entry = cluster.service.state.get(key)
      assert.ok(entry !== undefined && entry.modRevision > first.token.revision, 'a write was carried out')
      again.store.setContact('open')
      await cluster.advance(100)
      const second = await claimed(again, 'x')
      assert.deepEqual(second.resumableToken, first.token)
    })

    it('reports the stored sessions that have since been released or claimed by another node', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
      const stored = []
      for (const clientId of ['same', 'taken', 'gone', '__proto__']) {
        stored.push({ clientId, token: (await claimed(a, clientId, 3600)).token })
      }
      a.release('gone')
      await cluster.advance(1000)
      const again = await restarted(a)
      await claimed(b, 'taken')
      const superseded = await cluster.settled(again.coordinator.ownership.verifyStored(stored))
      assert.deepEqual(superseded.sort(), ['gone', 'taken'])
      assert.deepEqual(await cluster.settled(again.coordinator.ownership.verifyStored([])), [])
    })

    it('updates a stored session to the newer token that an earlier incarnation on the same disk did not persist', async () => {
      const live = async (disk: SimDisk): Promise<SimNode> => {
        const node = cluster.create('a', disk)
        await cluster.settled(node.join())
        return node
      }
      const disk = new SimDisk('d')
      const first = await live(disk)
      const stored = []
      for (const clientId of ['lasting', 'clean', 'elsewhere'])
        stored.push({ clientId, token: (await claimed(first, clientId)).token })
      await first.kill()
      const second = await live(disk)
      const { token } = await claimed(second, 'lasting')
      await cluster.settled(second.claim('clean', { cleanStart: true }))
      await second.kill()
      const third = await live(disk)
      const renewed = new Map<string, FencingToken>()
      const renew = (clientId: string, newer: FencingToken): void => void renewed.set(clientId, newer)
      Object.assign(third.sessions.held, { renew })
      assert.deepEqual(await cluster.settled(third.coordinator.ownership.verifyStored(stored)), ['clean'])
      assert.deepEqual([...renewed], [['lasting', token]])
      await third.kill()
      // A claim by an incarnation on another disk supersedes the session stored on the first disk.
      const away = await live(new SimDisk('another'))
      await claimed(away, 'elsewhere')
      await away.kill()
      const back = await live(disk)
      const superseded = await cluster.settled(back.coordinator.ownership.verifyStored(stored.slice(2)))
      assert.deepEqual(superseded, ['elsewhere'])
    })

    it('surrenders a stored offline session that another node claimed while this node was unregistered', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
      const stored = []
      for (const clientId of ['taken', 'kept'])
        stored.push({ clientId, token: (await claimed(a, clientId, 3600)).token })
      const again = await restarted(a)
      again.unclaimed.push(...stored)
      again.store.setContact('cut')
      await cluster.settled(cluster.revokeLeaseOf(again))
      await cluster.advance(100)
      assert.equal((await cluster.settled(b.claim('taken', { cleanStart: true }))).status, 'claimed')
      again.store.setContact('open')
      await cluster.advance(5000)
      assert.deepEqual(again.surrendered, ['taken'])
    })

    it('surrenders a session that another node now owns instead of offering it for migration', async () => {
      const [a, b, c] = (await cluster.start('a', 'b', 'c')) as [SimNode, SimNode, SimNode]
      const adopted: string[] = []
      const adopt = (clientId: string): Promise<boolean> => Promise.resolve(adopted.push(clientId) > 0)
      Object.assign(c.sessions.tails, { adopt })
      for (const clientId of ['elsewhere', 'own']) await claimed(a, clientId)
      await claimed(b, 'elsewhere')
      a.surrendered.length = 0
      Object.assign(a.sessions.held, { expiryOf: () => 3600, isUnclaimed: () => true })
      const offer = (clientId: string): Promise<boolean> =>
        cluster.settled(a.coordinator.ownership.offer(clientId, 'c'))
      assert.deepEqual([await offer('elsewhere'), await offer('own')], [true, true])
      assert.deepEqual([a.surrendered, adopted], [['elsewhere'], ['own']])
    })

    it('does not surrender a stored session if it leaves the unclaimed list during the ownership check after a lost lease', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
      const stored = [{ clientId: 'x', token: (await claimed(a, 'x')).token }]
      const again = await restarted(a)
      await claimed(b, 'x')
      const surrendered: string[] = []
      let lookUps = 0
      const unclaimed = (): typeof stored => (lookUps++ === 0 ? stored : [])
      const surrender = (clientId: string): void => void surrendered.push(clientId)
      Object.assign(again.sessions.held, { surrender, unclaimed })
      await cluster.settled(cluster.revokeLeaseOf(again))
      await cluster.advance(5000)
      assert.deepEqual([lookUps, surrendered], [2, []])
    })

    it('verifies more sessions than fit into one transaction', async () => {
      const [a] = (await cluster.start('a')) as [SimNode]
      const { epoch } = (await claimed(a, 'x')).token
      const stored = Array.from({ length: 1500 }, (_, i) => ({
        clientId: `c${i}`,
        token: { epoch, revision: 7 },
      }))
      assert.equal((await cluster.settled(a.coordinator.ownership.verifyStored(stored))).length, 1500)
    })

    it('repeats only the failed page when the store times out during verification', async function () {
      this.timeout(20_000)
      const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
      const clientIds = Array.from({ length: 1500 }, (_, i) => `c${i}`)
      const answers = await cluster.settled(
        Promise.all(clientIds.map(clientId => a.claim(clientId, { expiryIntervalSeconds: 3600 }))),
      )
      const stored = clientIds.map((clientId, i) => ({ clientId, token: (answers[i] as Claimed).token }))
      const again = await restarted(a)
      const taken = ['c0', 'c700', 'c1499']
      for (const clientId of taken) await claimed(b, clientId)

      const keys = coordinationKeys('test')
      const transact = again.store.transact.bind(again.store)
      const comparedPages: string[][] = []
      let failedPage: string[] | undefined
      again.store.transact = async transaction => {
        const page = transaction.compare.map(({ key }) => key).filter(key => key.startsWith(keys.sessions))
        comparedPages.push(page)
        if (failedPage !== undefined || !page.includes(keys.session('c700'))) return transact(transaction)
        failedPage = page
        await pause(cluster.clock, 3000)
        return { outcome: 'unknown', reason: 'request timed out' }
      }

      const superseded = await cluster.settled(again.coordinator.ownership.verifyStored(stored))
      assert.deepEqual(superseded.sort(), taken.sort())
      assert.ok(failedPage !== undefined && failedPage.length < clientIds.length)
      assert.deepEqual(
        comparedPages.flat().sort(),
        [...clientIds.map(clientId => keys.session(clientId)), ...failedPage].sort(),
      )
    })
  })

  describe('releasing a session', () => {
    it('deletes the record in the background', async () => {
      const [a] = (await cluster.start('a')) as [SimNode]
      await claimed(a, 'x')
      assert.equal(cluster.keys('/sessions/').length, 1)
      a.release('x')
      await cluster.advance(1000)
      assert.deepEqual(cluster.keys('/sessions/'), [])
    })

    it('does not touch the record of a node that took the session over', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
      const { token } = await claimed(a, 'x')
      await claimed(b, 'x')
      a.coordinator.ownership.release('x', token)
      await cluster.advance(1000)
      assert.equal(cluster.keys('/sessions/').length, 1)
      assert.equal((await claimed(b, 'x')).status, 'claimed')
    })

    it('does not touch a session that was claimed again meanwhile', async () => {
      const [a] = (await cluster.start('a')) as [SimNode]
      for (let i = 0; i < 20; i++) {
        await claimed(a, 'x')
        a.release('x')
        await cluster.advance(i * 5)
      }
      await claimed(a, 'x')
      await cluster.advance(1000)
      assert.equal(cluster.keys('/sessions/').length, 1)
    })

    it('is retried until the store responds', async () => {
      const [a] = (await cluster.start('a')) as [SimNode]
      await claimed(a, 'x')
      a.store.setContact('cut')
      a.release('x')
      await cluster.advance(5000)
      assert.equal(cluster.keys('/sessions/').length, 1)
      a.store.setContact('open')
      await until(cluster, 'the record is deleted', () => cluster.keys('/sessions/').length === 0, 20_000)
    })

    it('completes before the node leaves', async () => {
      const [a] = (await cluster.start('a')) as [SimNode]
      await Promise.all(Array.from({ length: 250 }, (_, i) => claimed(a, `c${i}`)))
      for (let i = 0; i < 250; i++) a.release(`c${i}`)
      await cluster.settled(a.coordinator.leave())
      assert.deepEqual(cluster.keys('/sessions/'), [])
      assert.deepEqual(cluster.keys('/members/'), [])
    })
  })

  it('distinguishes client ids that are property names or contain slashes or non-ASCII text', async () => {
    const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
    const clientIds = [
      '__proto__',
      'constructor',
      'hasOwnProperty',
      'toString',
      'a/b',
      'a',
      '/',
      '漢字 😀',
      ' ',
    ]
    for (const clientId of clientIds) assert.equal((await claimed(a, clientId)).resumableToken, undefined)
    for (const clientId of clientIds) await claimed(b, clientId)
    assert.deepEqual(a.surrendered, clientIds)
    assert.deepEqual([...b.holding.keys()], clientIds)
  })

  it('grants ten thousand concurrent claims', async function () {
    this.timeout(20_000)
    const [a] = (await cluster.start('a')) as [SimNode]
    const clientIds = Array.from({ length: 10_000 }, (_, i) => `c${i}`)
    const answers = await cluster.settled(Promise.all(clientIds.map(clientId => a.claim(clientId))))
    assert.ok(answers.every(({ status }) => status === 'claimed'))
  })

  it('closes the link of a peer that sends a malformed frame', async () => {
    const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
    for (const frame of ['', 'x', '{"v":2}', '{"v":1,"type":"request","id":1}', '[]', 'null']) {
      assert.equal(a.transport.isUp('b'), true)
      a.transport.send('b', 'session', new TextEncoder().encode(frame))
      await cluster.advance(5)
      assert.equal(b.transport.isUp('a'), false, frame)
      await cluster.advance(200)
    }
    await claimed(a, 'x')
    await claimed(b, 'x')
  })
})
