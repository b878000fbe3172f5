import assert from 'node:assert/strict'
import type { ClaimRequest } from '../../core/ports/session-ownership.ts'
import type { WillRecord } from '../../core/ports/storage/session-journal.ts'
import { LEASE_TTL_MS, SimCluster, SimDisk, type SimNode } from './support/sim-cluster.ts'

const NOTICED_MS = LEASE_TTL_MS + 40_000

function willOf(node: SimNode, delaySeconds: number, number = 1): WillRecord {
  const publication = {
    topic: 'gone',
    payload: Uint8Array.of(1),
    qos: 1 as const,
    retain: false,
    properties: undefined,
    expiresAtMs: undefined,
    publisher: 'x',
    id: { incarnation: node.coordinator.incarnation, number },
  }
  return { publication, messageExpirySeconds: undefined, delaySeconds }
}

function claimOf(will: WillRecord | undefined, expiryIntervalSeconds = 3600): ClaimRequest {
  return { clientId: 'x', cleanStart: false, expiryIntervalSeconds, will }
}

describe('Coordinator: wills', () => {
  let cluster: SimCluster
  /** Wills published by leaders, as `<leader> <will id>`. */
  let published: string[]

  beforeEach(() => {
    cluster = new SimCluster()
    published = []
  })

  async function start(...nodeIds: string[]): Promise<SimNode[]> {
    const nodes = await cluster.start(...nodeIds)
    for (const { coordinator, nodeId } of nodes) {
      coordinator.serveWills(({ publication }) => {
        published.push(`${nodeId} ${publication.id?.incarnation}/${publication.id?.number}`)
        return Promise.resolve()
      })
    }
    return nodes
  }

  async function claim(node: SimNode, request: ClaimRequest): Promise<{ epoch: number; revision: number }> {
    const answer = await cluster.settled(node.coordinator.ownership.claim(request))
    assert.equal(answer.status, 'claimed')
    return answer.token
  }

  it('survive their owner and are published once by a surviving node', async () => {
    const [, b] = (await start('a', 'b', 'c')) as [SimNode, SimNode]
    await claim(b, claimOf(willOf(b, 0)))
    await b.kill()
    await cluster.advance(NOTICED_MS)
    assert.equal(published.length, 1)
    assert.match(published[0] ?? '', new RegExp(` ${b.coordinator.incarnation}/1$`))
    await cluster.advance(60_000)
    assert.equal(published.length, 1)
  })

  it('are reported to a returning owner as published only if the leader published them while that owner was unregistered', async () => {
    const [, b] = (await start('a', 'b')) as [SimNode, SimNode]
    await claim(b, claimOf(willOf(b, 0)))
    await claim(b, { ...claimOf(willOf(b, 300, 2)), clientId: 'y' })
    await claim(b, { ...claimOf(undefined), clientId: 'z' })
    b.store.setContact('cut')
    await cluster.settled(cluster.revokeLeaseOf(b))
    await cluster.advance(10_000)
    assert.equal(published.length, 1)
    b.store.setContact('open')
    await cluster.advance(10_000)
    assert.deepEqual(b.events.slice(-2), ['the will of x was published', 'resumed without []'])
    await cluster.advance(60_000)
    assert.equal(published.length, 1)
    assert.deepEqual(cluster.keys('/wills/').length, 1)
  })

  it('are not published by the leader once their owner has deleted them', async () => {
    const [, b] = (await start('a', 'b')) as [SimNode, SimNode]
    const token = await claim(b, claimOf(willOf(b, 0)))
    assert.equal(cluster.keys('/wills/').length, 1)
    await b.coordinator.ownership.setWill('x', token, undefined)
    await cluster.advance(1000)
    assert.deepEqual(cluster.keys('/wills/'), [])
    await b.kill()
    await cluster.advance(NOTICED_MS)
    assert.deepEqual(published, [])
  })

  it('are published at the due time that their owner stored when the client disconnected', async () => {
    const [, b] = (await start('a', 'b')) as [SimNode, SimNode]
    const will = willOf(b, 300)
    const token = await claim(b, claimOf(will))
    const dueAtMs = cluster.clock.wallNow() + 100_000
    await cluster.settled(b.coordinator.ownership.setWill('x', token, will, dueAtMs))
    await b.kill()
    await cluster.advance(dueAtMs - cluster.clock.wallNow() - 1000)
    assert.deepEqual(published, [])
    await cluster.advance(20_000)
    assert.equal(published.length, 1)
  })

  it('are not published when the client reconnects to another node within the delay', async () => {
    cluster = new SimCluster(1, 'fresh')
    const [a, b] = (await start('a', 'b')) as [SimNode, SimNode]
    await claim(b, claimOf(willOf(b, 120)))
    await b.kill()
    await cluster.advance(40_000)
    await claim(a, claimOf(undefined))
    await cluster.advance(20 * 60_000)
    assert.deepEqual(published, [])
    assert.deepEqual(cluster.keys('/wills/'), [])
  })

  it('with a delay are not published while the reconnecting client waits for its dead, replicated owner to fail over or restart', async () => {
    cluster = new SimCluster(1, 'wait', true)
    const disk = new SimDisk('disk of a')
    const a = cluster.create('a', disk)
    const b = cluster.create('b')
    await cluster.settled(Promise.all([a.join(), b.join()]))
    await cluster.settled(a.coordinator.ownership.verifyStored([]))
    b.coordinator.serveWills(() => Promise.resolve(void published.push('b')))
    const replicaRecord = await cluster.settled(a.coordinator.openReplicaRecord())
    replicaRecord?.want([{ nodeId: 'b', name: 'copy' }])
    await claim(a, claimOf(willOf(a, 5)))
    await a.kill()
    await cluster.advance(5000)
    const waiting = claim(b, claimOf(undefined))
    await cluster.advance(15_000)
    await cluster.settled(cluster.create('a', disk).join())
    await waiting
    await cluster.advance(NOTICED_MS)
    assert.deepEqual(published, [])
  })

  it('without a delay are published even if the client reconnects to another node 100 ms after the lease of the dead owner ends', async () => {
    const [a, b] = (await start('a', 'b')) as [SimNode, SimNode]
    await claim(b, claimOf(willOf(b, 0), 0))
    await b.kill()
    await cluster.settled(cluster.revokeLeaseOf(b))
    await cluster.advance(100)
    await claim(a, claimOf(undefined, 0))
    await cluster.advance(NOTICED_MS)
    assert.equal(published.length, 1)
    assert.deepEqual(cluster.keys('/wills/'), [])
  })

  it('of a dead owner are published before their delay ends when a clean start on another node ends the session [MQTT-3.1.2-8]', async () => {
    const [a, b] = (await start('a', 'b')) as [SimNode, SimNode]
    await claim(b, claimOf(willOf(b, 86_400), 86_400))
    await b.kill()
    await cluster.advance(60_000)
    await claim(a, { ...claimOf(undefined), cleanStart: true })
    await cluster.advance(12 * 60_000)
    assert.equal(published.length, 1)
  })

  describe('of a dead owner are decided by the first claim after the death', () => {
    const clean = { ...claimOf(undefined), cleanStart: true }
    let a: SimNode
    let c: SimNode

    /** Kills the owner of a session with a will, and returns once the leader has searched that owner's wills for the first time. */
    async function loseOwner(delaySeconds: number, expirySeconds: number): Promise<void> {
      cluster = new SimCluster(1, 'fresh')
      const nodes = (await start('a', 'b', 'c')) as [SimNode, SimNode, SimNode]
      const [, b] = nodes
      ;[a, , c] = nodes
      await claim(b, claimOf(willOf(b, delaySeconds), expirySeconds))
      await b.kill()
      await cluster.advance(NOTICED_MS)
      assert.deepEqual(published, [])
    }

    async function assertPublished(count: number): Promise<void> {
      await cluster.advance(NOTICED_MS)
      assert.deepEqual([published.length, cluster.keys('/wills/')], [count, []])
    }

    it('[MQTT-3.1.2-8] published after a Clean Start, although the client then resumes its new session', async () => {
      await loseOwner(600, 3600)
      await claim(a, clean)
      await claim(c, claimOf(undefined))
      await assertPublished(1)
    })

    it('[MQTT-3.1.2-8] published after a Clean Start, although the new session ends and another one begins', async () => {
      await loseOwner(600, 3600)
      a.coordinator.ownership.release('x', await claim(a, clean))
      await cluster.advance(100)
      await claim(c, claimOf(undefined))
      await assertPublished(1)
    })

    it('[MQTT-3.1.3-9] discarded after a reconnect in time, although a Clean Start follows', async () => {
      await loseOwner(600, 3600)
      await claim(a, claimOf(undefined))
      await claim(c, clean)
      await assertPublished(0)
    })

    for (const [expirySeconds, afterMs] of [
      [0, 1000],
      [1, 2000],
    ] as const) {
      it(`[MQTT-3.1.2-8] published if a session with expiry ${expirySeconds} had ended before the client returned`, async () => {
        const [a, b] = (await start('a', 'b')) as [SimNode, SimNode]
        await claim(b, claimOf(willOf(b, 600), expirySeconds))
        await b.kill()
        await cluster.settled(cluster.revokeLeaseOf(b))
        await cluster.settled(a.coordinator.knownNodes.retire('b'))
        await cluster.advance(afterMs)
        await claim(a, claimOf(undefined))
        await assertPublished(1)
      })
    }

    for (const [how, request, expirySeconds] of [
      ['Clean Start', clean, 3600],
      ['expiry 0', claimOf(undefined), 0],
    ] as const) {
      for (const to of ['its restarted owner', 'another node'] as const) {
        it(`[MQTT-3.1.2-8] published if the session ended by ${how} and the client connects to ${to}`, async () => {
          const disk = new SimDisk('disk of b')
          const b = cluster.create('b', disk)
          const others = to === 'another node' ? await start('a') : []
          await cluster.settled(b.join())
          await claim(b, claimOf(willOf(b, 600), expirySeconds))
          await b.kill()
          const again = cluster.create('b', disk)
          again.coordinator.serveWills(() => Promise.resolve(void published.push('b')))
          for (const { coordinator } of others) coordinator.duties.end()
          await cluster.settled(again.join())
          await claim(others[0] ?? again, request)
          for (const { coordinator } of others) coordinator.leadership.resign()
          await assertPublished(1)
        })
      }
    }
  })

  it('are not published after a draining node has deleted them, and the dead/ key of that node is eventually removed', async () => {
    const [, b] = (await start('a', 'b')) as [SimNode, SimNode]
    const token = await claim(b, claimOf(willOf(b, 0), 0))
    await b.coordinator.ownership.setWill('x', token, undefined)
    b.coordinator.ownership.release('x', token)
    await cluster.advance(1000)
    await cluster.settled(b.coordinator.leave(true))
    assert.equal(cluster.keys('/dead/b/').length, 1)
    await cluster.advance(20 * 60_000)
    assert.deepEqual(published, [])
    assert.deepEqual(cluster.keys('/dead/'), [])
  })

  it('are published by the next leader when the current one resigns', async () => {
    const [a, b, c] = (await start('a', 'b', 'c')) as [SimNode, SimNode, SimNode]
    const leader = [a, b, c].find(({ nodeId }) => nodeId === a.coordinator.leadership.leader) as SimNode
    const owner = [a, b, c].find(node => node !== leader) as SimNode
    await claim(owner, claimOf(willOf(owner, 60)))
    await owner.kill()
    await cluster.advance(30_000)
    leader.coordinator.leadership.resign()
    await cluster.advance(60_000 + 15_000)
    assert.equal(published.length, 1)
    assert.notEqual(published[0]?.split(' ')[0], leader.nodeId)
    assert.equal(leader.coordinator.leadership.previous.at(-1)?.leader, leader.nodeId)
  })
})
