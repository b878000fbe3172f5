import assert from 'node:assert/strict'
import { limits, NEVER_EXPIRES } from '../../core/limits.ts'
import { Claimant, Rig, willRecord } from './support/claims-rig.ts'
import { SimCluster, SimDisk, type SimNode } from './support/sim-cluster.ts'

/** Longer than a pass of two members. */
const PASS_MS = 600_000

describe('Session records without a session', () => {
  let rig: Rig
  let a: Claimant

  beforeEach(async () => {
    rig = new Rig()
    a = new Claimant(rig, 'a')
    await rig.enter(a, 'a', 100)
  })

  it('are released by a restarted owner after a day, and no others', async () => {
    const b = new Claimant(rig, 'b')
    await rig.enter(b, 'b', 101)
    for (const clientId of ['lost', 'stored']) await rig.token(a, clientId)
    await rig.token(b, 'foreign')
    await rig.settled(Promise.all([a.claims.close(), b.claims.close()]))
    await rig.die('a')
    const restarted = new Claimant(rig, 'a')
    await rig.enter(restarted, 'a', 102)
    await rig.token(restarted, 'owned')
    for (const clientId of ['lost', 'owned', 'foreign']) restarted.stateless.add(clientId)
    const recorded = () => ['lost', 'stored', 'owned', 'foreign'].filter(clientId => rig.recordOf(clientId))
    await rig.advance(limits.ownRecordScanIntervalMs - PASS_MS)
    assert.equal(recorded().length, 4)
    await rig.advance(2 * PASS_MS)
    assert.deepEqual(recorded(), ['stored', 'owned', 'foreign'])
  })

  it('are released with their will if the claim was applied but refused', async () => {
    const transact = a.store.transact.bind(a.store)
    a.store.transact = async transaction => {
      await transact(transaction)
      return { outcome: 'unknown' } as Awaited<ReturnType<typeof transact>>
    }
    a.stateless.add('once')
    assert.equal((await rig.claim(a, 'once', 60, true, willRecord(1))).status, 'refused')
    a.store.transact = transact
    const left = () => [
      rig.recordOf('once')?.node,
      rig.willOf('a', 100, 'once'),
      a.claims.isUnsettled('once'),
    ]
    assert.deepEqual(left(), ['a', 1, true])
    await rig.advance(limits.ownRecordScanIntervalMs + PASS_MS)
    assert.deepEqual(left(), [undefined, undefined, false])
  })
})

describe('Session records without a session, on a node that never runs for a day', function () {
  this.timeout(120_000)
  const HOUR_MS = 3_600_000

  for (const [dataDirId, outcome, left] of [
    ['first', 'are released once it has had its data directory for a day', 0],
    ['second', 'are kept after a start on another data directory', 1],
  ] as const)
    it(outcome, async () => {
      const cluster = new SimCluster()
      const start = async (disk: string): Promise<SimNode> => {
        const node = cluster.create('a', new SimDisk(disk))
        Object.assign(node.sessions.held, { expiryOf: () => undefined })
        await cluster.settled(node.join())
        return node
      }
      const first = await start('first')
      await cluster.settled(first.claim('orphan', { expiryIntervalSeconds: NEVER_EXPIRES }))
      await first.kill()
      for (let restart = 0; restart < 2; restart++) {
        cluster.clock.jumpWallClock(10 * HOUR_MS)
        await (await start('first')).kill()
      }
      cluster.clock.jumpWallClock(10 * HOUR_MS)
      await start(dataDirId)
      await cluster.advance(HOUR_MS - PASS_MS)
      assert.equal(cluster.keys('orphan').length, 1)
      await cluster.advance(2 * PASS_MS)
      assert.equal(cluster.keys('orphan').length, left)
    })
})
