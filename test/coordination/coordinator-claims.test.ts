import assert from 'node:assert/strict'
import type { ClusterOwnership } from '../../coordination/cluster-ownership.ts'
import { decodeOwnership, type StoredOwnership } from '../../coordination/records/session-record.ts'
import { decodeWill } from '../../coordination/records/will-record.ts'
import type { ClientId } from '../../core/ids.ts'
import { compareTokens } from '../../core/ids.ts'
import type { CoordinationTransaction } from '../../core/ports/coordination-store.ts'
import type { WillRecord } from '../../core/ports/storage/session-journal.ts'
import type { ClaimAnswer, ClaimRequest } from '../../core/ports/session-ownership.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { until } from '../contract/harness.ts'
import { LEASE_TTL_MS, SimCluster, type SimNode } from './support/sim-cluster.ts'

type Claimed = Extract<ClaimAnswer, { status: 'claimed' }>

const kept: Partial<ClaimRequest> = { expiryIntervalSeconds: 3600 }

function willOf(topic: string, number: number): WillRecord {
  const publication = {
    topic,
    payload: new TextEncoder().encode('gone'),
    qos: 1,
    retain: false,
    properties: undefined,
    expiresAtMs: undefined,
    publisher: 'x',
    id: { incarnation: 7, number },
  } as const
  return { publication, messageExpirySeconds: undefined, delaySeconds: 0 }
}

describe('Coordinator: claims', () => {
  let cluster: SimCluster

  beforeEach(() => {
    cluster = new SimCluster()
  })

  async function claimed(
    node: SimNode,
    clientId: string,
    request: Partial<ClaimRequest> = {},
  ): Promise<Claimed> {
    const answer = await cluster.settled(node.claim(clientId, request))
    return answer.status === 'claimed' ? answer : assert.fail(`refused: ${answer.reason}`)
  }

  async function refused(
    node: SimNode,
    clientId: string,
    request: Partial<ClaimRequest> = {},
  ): Promise<string> {
    const answer = await cluster.settled(node.claim(clientId, request))
    return answer.status === 'refused' ? answer.reason : assert.fail('claimed')
  }

  function recordOf(clientId: ClientId): StoredOwnership | undefined {
    const [key] = cluster.keys('/sessions/').filter(name => name.endsWith(`/${clientId}`))
    const entry = key === undefined ? undefined : cluster.service.state.get(key)
    return entry && decodeOwnership(entry)
  }

  function willTopicOf(node: SimNode, clientId: ClientId): string | undefined {
    const key = `/grapevine/test/wills/${node.nodeId}/${node.coordinator.incarnation}/${clientId}`
    const entry = cluster.service.state.get(key)
    return entry && decodeWill(entry.value)?.will?.publication.topic
  }

  /** Kills the node and lets the others notice. */
  async function died(node: SimNode): Promise<void> {
    await node.kill()
    await cluster.settled(cluster.revokeLeaseOf(node))
    await cluster.advance(100)
  }

  async function back(nodeId: string): Promise<SimNode> {
    const [node] = (await cluster.start(nodeId)) as [SimNode]
    return node
  }

  const ownersOf = (nodes: readonly SimNode[], clientId: string): string[] =>
    nodes.filter(node => node.holding.has(clientId)).map(({ nodeId }) => nodeId)

  describe('batches', () => {
    /** Records, for each transaction the node sends, the keys in the success branches of its nested transactions. */
    function watchBatches(node: SimNode): string[][] {
      const batches: string[][] = []
      const transact = node.store.transact.bind(node.store)
      node.store.transact = (transaction: CoordinationTransaction) => {
        const nested = transaction.success.filter(({ type }) => type === 'transaction')
        batches.push(
          nested.flatMap(operation =>
            operation.type === 'transaction'
              ? operation.transaction.success.map(inner => ('key' in inner ? inner.key : ''))
              : [],
          ),
        )
        return transact(transaction)
      }
      return batches
    }

    it('combine concurrent claims into few transactions, none with a duplicate key', async () => {
      const [a] = (await cluster.start('a')) as [SimNode]
      a.store.answerDelayMs = 5
      const batches = watchBatches(a)
      const answers = Array.from({ length: 1000 }, (_, i) => a.claim(`c${i}`))
      await cluster.settled(Promise.all(answers))
      assert.ok(batches.length <= 12, `${batches.length} transactions`)
      for (const keys of batches) {
        assert.ok(keys.length <= 120)
        assert.equal(new Set(keys).size, keys.length)
      }
      assert.equal(a.holding.size, 1000)
      const {
        batches: counted,
        batchedOperations,
        claims,
        claimed: won,
      } = a.coordinator.ownership.claims.stats
      assert.deepEqual([counted, batchedOperations, claims, won], [batches.length, 1000, 1000, 1000])
    })

    it('send a single claim without delay', async () => {
      const [a] = (await cluster.start('a')) as [SimNode]
      const claiming = a.claim('x')
      await cluster.advance(2)
      assert.ok(a.holding.has('x'))
      await claiming
    })

    it('grant uncontested claims although another claim in the batch conflicts', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
      await claimed(b, 'c7')
      const clientIds = Array.from({ length: 50 }, (_, i) => `c${i}`)
      await cluster.settled(Promise.all(clientIds.map(clientId => a.claim(clientId))))
      assert.deepEqual([...a.holding.keys()].sort(), clientIds.sort())
      assert.deepEqual(b.surrendered, ['c7'])
    })

    it('apply operations on one client id in submission order', async () => {
      const [a] = (await cluster.start('a')) as [SimNode]
      const { token } = await claimed(a, 'x')
      a.store.answerDelayMs = 20
      const first = a.coordinator.ownership.setWill('x', token, willOf('first', 1))
      await cluster.advance(5)
      const last = a.coordinator.ownership.setWill('x', token, willOf('last', 2))
      assert.deepEqual(await cluster.settled(Promise.all([first, last])), [true, true])
      assert.equal(willTopicOf(a, 'x'), 'last')
    })

    it('are resolved from the store when the transaction was applied but its response was lost', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
      a.store.setContact('deaf')
      const clientIds = Array.from({ length: 30 }, (_, i) => `c${i}`)
      const claims = clientIds.map(clientId => a.claim(clientId))
      await until(cluster, 'the batch is carried out', () => cluster.keys('/sessions/').length === 30)
      a.store.setContact('open')
      const answers = await cluster.settled(Promise.all(claims))
      for (const [index, answer] of answers.entries()) {
        assert.ok(answer.status === 'claimed')
        assert.deepEqual(recordOf(clientIds[index] ?? '')?.token, answer.token)
      }
      assert.equal(a.coordinator.ownership.claims.stats.unknownBatches, 1)
      await claimed(b, 'c3')
      assert.deepEqual(a.surrendered, ['c3'])
    })

    it('are refused as a whole when the lease is lost', async () => {
      const [a] = (await cluster.start('a')) as [SimNode]
      const revoking = cluster.revokeLeaseOf(a)
      const claims = ['x', 'y', 'z'].map(clientId => a.claim(clientId))
      await cluster.settled(revoking)
      for (const answer of await cluster.settled(Promise.all(claims))) {
        assert.deepEqual(answer, { status: 'refused', reason: 'suspended' })
      }
      assert.deepEqual(cluster.keys('/sessions/'), [])
    })
  })

  it('leaves exactly one owner of each session when three nodes race for many', async () => {
    for (let seed = 1; seed <= 5; seed++) {
      cluster = new SimCluster(seed * 10)
      const random = new SeededRandom(seed)
      const nodes = await cluster.start('a', 'b', 'c')
      const clientIds = Array.from({ length: 40 }, (_, i) => `c${i}`)
      for (const node of nodes) node.store.answerDelayMs = random.uint32() % 20
      const races = nodes.flatMap(node => clientIds.map(clientId => node.claim(clientId, kept)))
      const answers = await cluster.settled(Promise.all(races))
      assert.ok(answers.filter(({ status }) => status === 'claimed').length >= clientIds.length)
      for (const clientId of clientIds) {
        const [owner, ...others] = ownersOf(nodes, clientId)
        assert.deepEqual(others, [], `seed ${seed}, ${clientId}`)
        assert.equal(recordOf(clientId)?.node, owner)
      }
    }
  })

  it('records the owner, claim time, previous owner and expiry interval of a session, and how the owner acquired it', async () => {
    const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
    await claimed(a, 'x', kept)
    const sinceMs = cluster.clock.wallNow()
    const first = recordOf('x')
    assert.equal(first?.node, 'a')
    assert.equal(first.incarnation, a.coordinator.incarnation)
    assert.deepEqual([first.expiry, first.how, first.from], [3600, 'new', undefined])
    assert.ok(Math.abs(first.sinceMs - sinceMs) < 1000)
    await claimed(b, 'x', kept)
    assert.deepEqual([recordOf('x')?.how, recordOf('x')?.from], ['moved', 'a'])
    await claimed(a, 'x', { cleanStart: true })
    assert.deepEqual([recordOf('x')?.how, recordOf('x')?.expiry], ['clean', 0])
  })

  it('confirms the session state received in a migration as valid after a local reconnect and a crash, but not after a clean start', async () => {
    const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
    const from = { nodeId: 'a', token: (await claimed(a, 'x', kept)).token }
    const moved = await claimed(b, 'x', kept)
    // b gives the session up for a takeover that never happens, so its next claim rewrites the ownership record.
    assert.equal(await b.coordinator.ownership.transfer.owner.consentClean('x', moved.token, 'c'), 'consent')
    const { token } = await claimed(b, 'x', kept)
    assert.equal(recordOf('x')?.how, 'reconnect')
    await died(b)
    const again = await back('b')
    const verify = (): ReturnType<ClusterOwnership['verifyStaged']> =>
      cluster.settled(again.coordinator.ownership.verifyStaged([{ clientId: 'x', from }]))
    assert.deepEqual(await verify(), new Map([['x', token]]))
    // A clean start makes the staged state obsolete.
    await claimed(again, 'x', { ...kept, cleanStart: true })
    await claimed(again, 'x', kept)
    assert.deepEqual(await verify(), new Map())
  })

  it('keeps the ownership record of a new session within 170 bytes if the node id has seven characters', async () => {
    const [a] = (await cluster.start('node-10')) as [SimNode]
    await claimed(a, 'x', { expiryIntervalSeconds: 0xffff_ffff })
    const [key = ''] = cluster.keys('/sessions/')
    const bytes = cluster.service.state.get(key)?.value.byteLength ?? 0
    assert.ok(bytes > 100 && bytes <= 170, `${bytes} bytes`)
  })

  describe('of sessions whose owner is dead', () => {
    it('succeed immediately with Clean Start or for a session with an expiry interval of 0', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
      await claimed(a, 'clean', kept)
      await claimed(a, 'empty')
      await died(a)
      await claimed(b, 'clean', { ...kept, cleanStart: true })
      await claimed(b, 'empty', kept)
      assert.equal(recordOf('clean')?.how, 'clean')
      assert.equal(b.coordinator.ownership.claims.stats.sessionsLost, 0)
    })

    it('write a lost/ key, which tells the dead owner that it lost the session, in the transaction that replaces the ownership record', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
      await claimed(a, 'x', kept)
      const { incarnation } = a.coordinator
      await died(a)
      b.store.setContact('mute')
      const claiming = b.claim('x', { cleanStart: true })
      await until(cluster, 'the record is swapped', () => recordOf('x')?.node === 'b')
      assert.deepEqual(cluster.keys('/lost/'), [`/grapevine/test/lost/a/${incarnation}/x`])
      b.store.setContact('open')
      await cluster.settled(claiming)
    })

    it('differ from takeovers from a live owner, which leave no lost/ key to notify that owner', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
      await claimed(a, 'x', kept)
      await claimed(b, 'x', kept)
      assert.deepEqual(cluster.keys('/lost/'), [])
    })

    it('are refused for a persistent session without Clean Start if sessions.onOwnerLost is wait, and granted once the owner returns', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
      const first = await claimed(a, 'x', kept)
      await died(a)
      await cluster.advance(10 * LEASE_TTL_MS)
      assert.equal(await refused(b, 'x', kept), 'owner-lost')
      assert.equal(b.coordinator.ownership.claims.stats.refused['owner-lost'], 1)
      const again = await back('a')
      const second = await claimed(b, 'x', kept)
      assert.deepEqual(again.surrendered, ['x'])
      assert.ok(compareTokens(second.token, first.token) > 0)
      assert.equal(recordOf('x')?.how, 'moved')
      assert.deepEqual(cluster.keys('/lost/'), [])
    })

    it('discard the session state after a grace period of one lease TTL if sessions.onOwnerLost is fresh', async () => {
      cluster = new SimCluster(1, 'fresh')
      const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
      await claimed(a, 'x', kept)
      await died(a)
      await cluster.advance(LEASE_TTL_MS - 1000)
      assert.equal(await refused(b, 'x', kept), 'owner-lost')
      await cluster.advance(1000)
      const { resumableToken, isTransferred } = await claimed(b, 'x', kept)
      assert.deepEqual([resumableToken, isTransferred], [undefined, false])
      assert.equal(recordOf('x')?.how, 'owner-lost')
      assert.equal(b.coordinator.ownership.claims.stats.sessionsLost, 1)
    })

    it('do not count a pause of the claimant toward the grace period', async () => {
      cluster = new SimCluster(1, 'fresh')
      const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
      await claimed(a, 'x', kept)
      await died(a)
      b.clock.pause()
      await cluster.advance(2 * LEASE_TTL_MS)
      b.clock.resume()
      await cluster.advance(2000)
      assert.equal(await refused(b, 'x', kept), 'owner-lost')
    })

    it('wait for a new grace period if the owner rejoined and died again (sessions.onOwnerLost: fresh)', async () => {
      cluster = new SimCluster(1, 'fresh')
      const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
      await claimed(a, 'x', kept)
      a.store.setContact('cut')
      await cluster.settled(cluster.revokeLeaseOf(a))
      await cluster.advance(LEASE_TTL_MS - 1000)
      a.store.setContact('open')
      await until(cluster, 'a is back', () => a.coordinator.mayAcknowledge())
      await cluster.advance(100)
      await died(a)
      await cluster.advance(LEASE_TTL_MS - 1000)
      assert.equal(await refused(b, 'x', kept), 'owner-lost')
    })

    for (const policy of ['wait', 'fresh'] as const) {
      it(`need no grace period after the owner was drained (sessions.onOwnerLost: ${policy})`, async () => {
        cluster = new SimCluster(1, policy)
        const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
        await claimed(a, 'x', kept)
        const key = `/grapevine/test/dead/a/${a.coordinator.incarnation}`
        const value = new TextEncoder().encode('{"atMs":0,"drained":true}')
        await cluster.settled(
          b.store.transact({ compare: [], success: [{ type: 'put', key, value }], failure: [] }),
        )
        await died(a)
        await claimed(b, 'x', kept)
        assert.equal(b.coordinator.ownership.claims.stats.sessionsLost, 0)
      })
    }

    it('need Clean Start and consent through the store if the owner of a persistent session has rejoined with no peer links', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
      await claimed(a, 'x', kept)
      await died(a)
      const again = cluster.create('a')
      await cluster.settled(again.coordinator.join({ ...again.description, state: 'ready' }))
      again.coordinator.ownership.resumeMigrations()
      assert.equal(await refused(b, 'x', kept), 'owner-unreachable', 'nobody can carry the state over')
      await claimed(b, 'x', { cleanStart: true })
      again.store.setContact('cut')
      const c = cluster.create('c')
      await cluster.settled(c.coordinator.join({ ...c.description, state: 'ready' }))
      await claimed(c, 'y', kept)
      c.store.setContact('cut')
      assert.equal(await refused(b, 'y', { cleanStart: true }), 'owner-unreachable')
    })

    it('succeed with Clean Start once the lease of the owner expires, even if a takeover request in the store is unanswered', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
      await claimed(a, 'x', kept)
      await a.kill()
      await cluster.advance(LEASE_TTL_MS - 2000)
      const claiming = b.claim('x', { cleanStart: true })
      await until(cluster, 'it is asked', () => b.coordinator.ownership.handoff.stats.asked === 1, 3000)
      const before = cluster.clock.now()
      assert.equal((await cluster.settled(claiming)).status, 'claimed')
      assert.ok(cluster.clock.now() - before < 2500)
    })
  })

  describe('wills', () => {
    const will = willOf('will/x', 1)

    it('are stored in the same transaction as the claim', async () => {
      const [a] = (await cluster.start('a')) as [SimNode]
      a.store.setContact('mute')
      const claiming = a.claim('x', { will })
      await until(cluster, 'the record is there', () => recordOf('x') !== undefined)
      assert.equal(willTopicOf(a, 'x'), 'will/x')
      a.store.setContact('open')
      await cluster.settled(claiming)
    })

    it('are replaced or deleted by the new owner of a session', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
      await claimed(a, 'x', { ...kept, will })
      await claimed(b, 'x', { ...kept, will: willOf('will/y', 2) })
      assert.deepEqual([willTopicOf(a, 'x'), willTopicOf(b, 'x')], [undefined, 'will/y'])
      await claimed(a, 'x', kept)
      assert.deepEqual(cluster.keys('/wills/'), [])
    })

    it('of a dead owner stay in the store for publication when a Clean Start on another node ends the session [MQTT-3.1.2-8]', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
      await claimed(a, 'x', { ...kept, will })
      await died(a)
      await claimed(b, 'x', { cleanStart: true })
      assert.equal(willTopicOf(a, 'x'), 'will/x')
    })

    it('can be replaced or deleted without changing the fencing token of the session', async () => {
      const [a] = (await cluster.start('a')) as [SimNode]
      const { token } = await claimed(a, 'x', { ...kept, will })
      const put = (wish: WillRecord | undefined): Promise<boolean> =>
        a.coordinator.ownership.setWill('x', token, wish)
      assert.equal(await cluster.settled(put(willOf('will/2', 2))), true)
      assert.equal(willTopicOf(a, 'x'), 'will/2')
      assert.equal(await put(undefined), true)
      await cluster.advance(100)
      assert.deepEqual(cluster.keys('/wills/'), [])
      assert.deepEqual(recordOf('x')?.token, token)
    })

    it('are not stored when the store is unreachable or another node owns the session', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
      const { token } = await claimed(a, 'x', kept)
      a.store.setContact('cut')
      assert.equal(await cluster.settled(a.coordinator.ownership.setWill('x', token, will)), false)
      a.store.setContact('open')
      await claimed(b, 'x', kept)
      assert.equal(await cluster.settled(a.coordinator.ownership.setWill('x', token, will)), false)
      await cluster.advance(10_000)
      assert.deepEqual(cluster.keys('/wills/'), [])
    })

    it('are deleted with the ownership record when the session is released', async () => {
      const [a] = (await cluster.start('a')) as [SimNode]
      await claimed(a, 'x', { will })
      a.release('x')
      await cluster.advance(1000)
      assert.deepEqual([...cluster.keys('/wills/'), ...cluster.keys('/sessions/')], [])
    })
  })

  describe('expiry intervals', () => {
    it('are updated in the background without changing the fencing token or blocking a takeover or release', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
      const { token } = await claimed(a, 'x', kept)
      const before = recordOf('x')
      a.coordinator.ownership.setExpiry('x', token, 60)
      await cluster.advance(100)
      const after = recordOf('x')
      assert.equal(after?.expiry, 60)
      assert.deepEqual([after.token, after.how, after.sinceMs], [token, 'new', before?.sinceMs])
      assert.ok(after.modRevision > token.revision)
      const moved = await claimed(b, 'x', kept)
      assert.ok(compareTokens(moved.token, token) > 0)
      b.coordinator.ownership.setExpiry('x', moved.token, 61)
      await cluster.advance(100)
      b.release('x')
      await cluster.advance(1000)
      assert.deepEqual(cluster.keys('/sessions/'), [])
    })

    it('are written once the store is reachable again', async () => {
      const [a] = (await cluster.start('a')) as [SimNode]
      const { token } = await claimed(a, 'x', kept)
      a.store.setContact('cut')
      a.coordinator.ownership.setExpiry('x', token, 60)
      await cluster.advance(4000)
      assert.equal(recordOf('x')?.expiry, 3600)
      a.store.setContact('open')
      await until(cluster, 'it is written', () => recordOf('x')?.expiry === 60, 10_000)
    })

    it('are not written to a session that has migrated', async () => {
      const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
      const { token } = await claimed(a, 'x', kept)
      a.store.setContact('cut')
      a.coordinator.ownership.setExpiry('x', token, 60)
      const moved = await claimed(b, 'x', kept)
      a.store.setContact('open')
      await cluster.advance(10_000)
      assert.deepEqual([recordOf('x')?.token, recordOf('x')?.expiry], [moved.token, 3600])
    })
  })
})
