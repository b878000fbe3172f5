import assert from 'node:assert/strict'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { ClusterEpoch } from '../../coordination/store/cluster-epoch.ts'
import type { CoordinationEntry, CoordinationStore } from '../../core/ports/coordination-store.ts'
import type { FencingToken } from '../../core/ids.ts'
import type { ArrivingTails } from '../../core/ports/session-ownership.ts'
import { until } from '../contract/harness.ts'
import { RecordingLogger } from './support/recording-logger.ts'
import { LEASE_TTL_MS, SimCluster, SimDisk, type SimNode } from './support/sim-cluster.ts'

describe('ClusterEpoch', () => {
  let cluster: SimCluster

  beforeEach(() => {
    cluster = new SimCluster()
  })

  const startWithDisks = async (...nodeIds: string[]): Promise<SimNode[]> => {
    const nodes = nodeIds.map(nodeId => cluster.create(nodeId, new SimDisk(`disk of ${nodeId}`)))
    await cluster.settled(Promise.all(nodes.map(node => node.join())))
    await cluster.advance(200)
    return nodes
  }
  const areBack = (nodes: readonly SimNode[]): boolean =>
    nodes.every(node => node.coordinator.mayAcknowledge() && node.coordinator.epoch.current === 2) &&
    cluster.keys('/members/').length === nodes.length

  it('raises the epoch if a watch reset is newer than the epoch key but lacks that key, even if a read then finds the key', async () => {
    const { service, clock } = cluster
    const connected = service.connect()
    let reset: (entries: readonly CoordinationEntry[], revision: number) => void = () => {}
    const store: CoordinationStore = {
      ...connected,
      transact: transaction => connected.transact(transaction),
      watch: (_prefix, listener) => {
        reset = (entries, revision) => listener.onReset(entries, revision)
        return { close() {} }
      },
    }
    const context = { store, clock, logger: new RecordingLogger(), revision: () => 0 }
    const keys = coordinationKeys('test')
    const epoch = new ClusterEpoch({
      ...context,
      keys,
      nodeId: 'a',
      onReplaced() {},
      onClaimed() {},
    })
    await cluster.settled(epoch.settle())
    epoch.start()
    assert.equal(epoch.current, 1)
    const [entry] = service.state.range(keys.epoch) as [CoordinationEntry]
    // A reset at a revision before the key was written may come from a lagging watch, so it does not raise the epoch.
    reset([], entry.modRevision - 1)
    await cluster.settled(epoch.settle())
    assert.equal(epoch.current, 1)
    reset([], entry.modRevision + 100)
    await cluster.settled(epoch.settle())
    assert.equal(epoch.current, 2)
    epoch.close()
  })

  it('lets a replica host claim sessions in a new epoch that it learns of while checking for failed nodes, not from its watch', async () => {
    const host = cluster.create('a', new SimDisk('d'))
    const watch = host.store.watch.bind(host.store)
    host.store.watch = (prefix, listener) =>
      prefix.endsWith('/epoch') ? { close() {} } : watch(prefix, listener)
    await cluster.settled(host.join())
    const replica = { nodeId: 'down', name: 'replica', disk: 'disk' }
    host.coordinator.startFailover(
      () => [replica],
      () => assert.fail('promoted'),
    )
    const [key] = cluster.keys('/epoch') as [string]
    const success = [{ type: 'put' as const, key, value: Buffer.from('2') }]
    await cluster.settled(cluster.service.connect().transact({ compare: [], success, failure: [] }))
    await cluster.advance(2 * LEASE_TTL_MS)
    assert.deepEqual([host.coordinator.epoch.current, host.coordinator.epoch.claimed], [2, 2])
    assert.equal((await cluster.settled(host.claim('x'))).status, 'claimed')
  })

  it('starts at epoch 1 and keeps it across a node restart', async () => {
    const disk = new SimDisk('d')
    const first = cluster.create('a', disk)
    await cluster.settled(first.join())
    assert.equal(first.coordinator.epoch.current, 1)
    await cluster.settled(first.coordinator.leave())
    const second = cluster.create('a', disk)
    await cluster.settled(second.join())
    assert.equal(second.coordinator.epoch.current, 1)
    assert.equal(disk.mark?.epoch, 1)
  })

  it('raises the epoch once when the store is emptied, and running nodes re-register and reclaim their sessions', async () => {
    const nodes = await startWithDisks('a', 'b', 'c')
    const incarnations = nodes.map(node => node.coordinator.incarnation)
    for (const node of nodes) await cluster.settled(node.claim(`of ${node.nodeId}`))
    cluster.replaceStore()
    let waitedMs = 0
    while (!nodes.some(node => node.coordinator.epoch.current === 2)) {
      await cluster.advance(10)
      assert.ok((waitedMs += 10) < LEASE_TTL_MS)
    }
    // The other nodes may not have reclaimed their sessions yet, so claims for those sessions are refused.
    const first = nodes.find(node => node.coordinator.epoch.current === 2) as SimNode
    const others = nodes.filter(node => node !== first) as [SimNode, SimNode]
    await until(cluster, 'the first is back', () => first.coordinator.mayAcknowledge())
    const early = await cluster.settled(first.claim(`of ${others[0].nodeId}`))
    assert.deepEqual(early, { status: 'refused', reason: 'unavailable' })
    await until(cluster, 'everybody is back', () => areBack(nodes), LEASE_TTL_MS * 2)
    await cluster.advance(LEASE_TTL_MS)
    assert.deepEqual(
      cluster
        .keys('/sessions/')
        .map(key => key.split('/').at(-1))
        .sort(),
      ['of a', 'of b', 'of c'],
    )
    assert.deepEqual(
      nodes.map(node => node.coordinator.incarnation),
      incarnations,
    )
    for (const node of nodes) {
      assert.deepEqual([...node.holding.keys()], [`of ${node.nodeId}`])
      assert.deepEqual(
        node.coordinator.members.map(({ nodeId }) => nodeId),
        ['a', 'b', 'c'],
      )
      assert.ok(node.coordinator.leadership.leader)
    }
    const [a, b] = nodes as [SimNode, SimNode, SimNode]
    assert.equal((await cluster.settled(a.claim('of b'))).status, 'claimed')
    assert.deepEqual(b.surrendered, ['of b'])
    assert.match(a.logger.lines.join('\n'), /restored from a backup, or emptied/)
  })

  it('issues fencing tokens in the new epoch even if the node verified its stored sessions while it was re-registering', async () => {
    const [a] = (await startWithDisks('a', 'b')) as [SimNode, SimNode]
    const looked = Promise.withResolvers<undefined>()
    const transact = a.store.transact.bind(a.store)
    a.store.transact = async transaction => {
      const writesMember = transaction.success.some(op => op.type === 'put' && op.key.includes('/members/'))
      if (writesMember) await looked.promise
      return transact(transaction)
    }
    cluster.replaceStore()
    await until(cluster, 'a knows of it', () => a.coordinator.epoch.current === 2)
    assert.deepEqual(await cluster.settled(a.coordinator.ownership.verifyStored([])), [])
    looked.resolve(undefined)
    await until(cluster, 'a is back', () => a.coordinator.mayAcknowledge())
    await cluster.advance(LEASE_TTL_MS)
    const answer = await cluster.settled(a.claim('x'))
    assert.ok(answer.status === 'claimed')
    assert.equal(answer.token.epoch, 2)
  })

  it('raises the epoch when a backup is restored, and running nodes reclaim their newer sessions', async () => {
    const nodes = await startWithDisks('a', 'b')
    const [a, b] = nodes as [SimNode, SimNode]
    await cluster.settled(a.claim('early'))
    const backup = cluster.backUp()
    await cluster.settled(b.claim('late'))
    await cluster.settled(b.claim('early'))
    await cluster.advance(LEASE_TTL_MS)
    cluster.replaceStore(backup)
    await until(cluster, 'everybody is back', () => areBack(nodes), LEASE_TTL_MS * 2)
    await cluster.advance(LEASE_TTL_MS)
    assert.deepEqual([...a.holding.keys()], [])
    assert.deepEqual([...b.holding.keys()].sort(), ['early', 'late'])
    assert.equal((await cluster.settled(a.claim('late'))).status, 'claimed')
    assert.deepEqual([...b.holding.keys()], ['early'])
  })

  it('does not trust a restored ownership record while the real owner is cut off from the store', async () => {
    const nodes = await startWithDisks('a', 'b')
    const [a, b] = nodes as [SimNode, SimNode]
    const lasting = { expiryIntervalSeconds: 3600 }
    await cluster.settled(b.claim('x', lasting))
    const backup = cluster.backUp()
    await cluster.settled(a.claim('x', lasting))
    await cluster.settled(b.claim('later', lasting))
    a.store.setContact('cut')
    cluster.replaceStore(backup)
    a.store.setContact('cut')
    await until(
      cluster,
      'b is back',
      () => b.coordinator.epoch.current === 2 && b.coordinator.mayAcknowledge(),
      2 * LEASE_TTL_MS,
    )
    await cluster.advance(LEASE_TTL_MS * 3)
    assert.deepEqual(await cluster.settled(b.claim('x', lasting)), {
      status: 'refused',
      reason: 'owner-lost',
    })
    a.store.setContact('open')
    await until(cluster, 'everybody is back', () => areBack(nodes), LEASE_TTL_MS * 2)
    await cluster.advance(LEASE_TTL_MS)
    assert.deepEqual([...a.holding.keys()], ['x'])
    assert.equal((await cluster.settled(b.claim('x', lasting))).status, 'claimed')
    assert.deepEqual([...a.holding.keys()], [])
  })

  it('does not return a taken-over session to a node that was partitioned when the store was emptied', async () => {
    const nodes = await startWithDisks('a', 'b', 'c')
    const [a, b, c] = nodes as [SimNode, SimNode, SimNode]
    await cluster.settled(b.claim('x'))
    b.store.setContact('cut')
    b.setMesh(false)
    await until(cluster, 'b is suspended', () => !b.coordinator.mayAcknowledge(), LEASE_TTL_MS * 2)
    const take = async (): Promise<boolean> => {
      const answer = await c.claim('x')
      return answer.status === 'claimed'
    }
    let isTaken = false
    for (let tries = 0; !isTaken && tries < 60; tries++) {
      isTaken = await cluster.settled(take())
      await cluster.advance(1000)
    }
    assert.ok(isTaken)
    cluster.replaceStore()
    for (const node of [a, c]) node.store.setContact('cut')
    b.store.setContact('open')
    b.setMesh(true)
    await cluster.advance(500)
    for (const node of [a, c]) node.store.setContact('open')
    for (let waitedMs = 0; waitedMs < 3 * LEASE_TTL_MS; waitedMs += 100) {
      await cluster.advance(100)
      const owners = [b, c].filter(node => node.holding.has('x') && node.coordinator.mayAcknowledge())
      assert.ok(owners.length <= 1, `two owners after ${waitedMs} ms`)
    }
    assert.deepEqual([[...b.holding.keys()], [...c.holding.keys()]], [[], ['x']])
    assert.ok(areBack(nodes))
  })

  it('makes a node surrender a session it could not reclaim, even if told of the store replacement again before resuming', async () => {
    const nodes = await startWithDisks('a', 'b')
    const [a, b] = nodes as [SimNode, SimNode]
    await cluster.settled(b.claim('x'))
    b.store.setContact('cut')
    b.setMesh(false)
    cluster.replaceStore()
    await cluster.advance(3 * LEASE_TTL_MS)
    assert.equal((await cluster.settled(a.claim('x', { cleanStart: true }))).status, 'claimed')
    const { epoch, presence } = b.coordinator
    const noteClaimed = epoch.noteClaimed.bind(epoch)
    epoch.noteClaimed = claimed => {
      noteClaimed(claimed)
      presence.onStoreReplaced('a second notification')
    }
    b.store.setContact('open')
    b.setMesh(true)
    await until(cluster, 'everybody is back', () => areBack(nodes), 4 * LEASE_TTL_MS)
    assert.deepEqual([[...a.holding.keys()], [...b.holding.keys()]], [['x'], []])
  })

  it('raises the epoch when a starting node finds the store emptied, and incarnations keep increasing', async () => {
    const disk = new SimDisk('d')
    const first = cluster.create('a', disk)
    await cluster.settled(first.join())
    for (let i = 0; i < 20; i++) await cluster.settled(first.claim(`client ${i}`))
    const { incarnation } = first.coordinator
    await cluster.settled(first.coordinator.leave())
    cluster.replaceStore()
    const second = cluster.create('a', disk)
    await cluster.settled(second.join())
    assert.equal(second.coordinator.epoch.current, 2)
    assert.ok(second.coordinator.incarnation > incarnation)
    assert.match(
      second.logger.lines.join('\n'),
      /was emptied since this node last saw it; its epoch is raised/,
    )
  })

  describe('after the coordination store loses its data, offline sessions on the disk of a node', () => {
    const disk = new SimDisk('d')
    const other = new SimDisk('other')
    let a: SimNode
    let b: SimNode
    let stored: { readonly clientId: string; readonly token: FencingToken }[]

    const restart = async (): Promise<SimNode> => {
      await cluster.settled(a.coordinator.leave())
      await a.transport.close()
      a = cluster.create('a', disk)
      a.unclaimed.push(...stored)
      return a
    }
    const join = async (): Promise<string[]> => {
      await cluster.settled(a.join())
      return cluster.settled(a.coordinator.ownership.verifyStored(stored))
    }

    beforeEach(async () => {
      disk.mark = other.mark = undefined
      a = cluster.create('a', disk)
      b = cluster.create('b', other)
      await cluster.settled(Promise.all([a.join(), b.join()]))
      stored = []
      for (const clientId of ['x', 'y']) {
        const answer = await cluster.settled(a.claim(clientId, { expiryIntervalSeconds: 3600 }))
        assert.ok(answer.status === 'claimed')
        stored.push({ clientId, token: answer.token })
      }
    })

    const assertResumable = async (): Promise<void> => {
      for (const { clientId, token } of stored) {
        const answer = await cluster.settled(a.claim(clientId, { expiryIntervalSeconds: 3600 }))
        assert.ok(answer.status === 'claimed')
        assert.deepEqual(answer.resumableToken, token)
      }
    }

    it('stay with a node that has joined but not yet checked their ownership records', async () => {
      await restart()
      await cluster.settled(a.join())
      cluster.replaceStore()
      assert.deepEqual(await cluster.settled(a.coordinator.ownership.verifyStored(stored)), [])
      assert.equal(cluster.keys('/sessions/').length, 2)
      await cluster.advance(LEASE_TTL_MS)
      await assertResumable()
    })

    it('stay with a node that is running', async () => {
      await restart()
      assert.deepEqual(await join(), [])
      await cluster.advance(LEASE_TTL_MS) // a node that has only just returned would wait for the others
      cluster.replaceStore()
      await until(
        cluster,
        'a is back',
        () => a.coordinator.epoch.current === 2 && a.coordinator.mayAcknowledge(),
      )
      assert.equal(cluster.keys('/sessions/').length, 2)
      await cluster.advance(LEASE_TTL_MS)
      await assertResumable()
    })

    it('cause no warning about missing owners when all nodes are running', async () => {
      cluster.replaceStore()
      await cluster.advance(LEASE_TTL_MS * 3)
      assert.equal(b.coordinator.epoch.current, 2)
      assert.doesNotMatch(
        [...a.logger.lines, ...b.logger.lines].join('\n'),
        /these nodes have not reclaimed their sessions/,
      )
    })

    it('stay with a node that starts later, except those that another node has claimed with Clean Start', async () => {
      await restart()
      cluster.replaceStore()
      await until(
        cluster,
        'b is back',
        () => b.coordinator.epoch.current === 2 && b.coordinator.mayAcknowledge(),
      )
      await cluster.advance(LEASE_TTL_MS)
      assert.equal((await cluster.settled(b.claim('y', { cleanStart: true }))).status, 'claimed')
      assert.deepEqual(await join(), ['y'])
      stored.pop()
      await cluster.advance(LEASE_TTL_MS)
      await assertResumable()
      assert.deepEqual([...b.holding.keys()], ['y'])
    })

    it('are not revived by a node that starts later if another node has replaced and ended them meanwhile', async () => {
      await restart()
      cluster.replaceStore()
      await until(
        cluster,
        'b is back',
        () => b.coordinator.epoch.current === 2 && b.coordinator.mayAcknowledge(),
      )
      await cluster.advance(LEASE_TTL_MS)
      const answer = await cluster.settled(b.claim('y', { cleanStart: true }))
      assert.ok(answer.status === 'claimed')
      b.release('y')
      await cluster.advance(LEASE_TTL_MS)
      assert.deepEqual(await join(), ['y'])
      await cluster.advance(LEASE_TTL_MS)
      assert.deepEqual(
        cluster.keys('/sessions/').map(key => key.split('/').at(-1)),
        ['x'],
      )
    })

    it('cannot be claimed without Clean Start by other nodes until their stopped node is forgotten', async () => {
      await restart()
      cluster.replaceStore()
      await until(
        cluster,
        'b is back',
        () => b.coordinator.epoch.current === 2 && b.coordinator.mayAcknowledge(),
      )
      await cluster.advance(LEASE_TTL_MS * 3)
      assert.deepEqual(await cluster.settled(b.claim('x')), { status: 'refused', reason: 'owner-lost' })
      assert.deepEqual(b.coordinator.absentNodes, ['a'])
      assert.match(b.logger.lines.join('\n'), /these nodes have not reclaimed their sessions/)
      assert.equal(await cluster.settled(b.coordinator.knownNodes.retire('a')), 'retired')
      await cluster.advance(100)
      assert.equal((await cluster.settled(b.claim('x'))).status, 'claimed')
    })

    it('cannot be claimed by a node that first joined while their node was down', async () => {
      await restart()
      const [c] = (await startWithDisks('c')) as [SimNode]
      cluster.replaceStore()
      await cluster.advance(LEASE_TTL_MS * 3)
      assert.deepEqual(await cluster.settled(c.claim('x')), { status: 'refused', reason: 'owner-lost' })
      assert.deepEqual(await join(), [])
      await cluster.advance(LEASE_TTL_MS)
      assert.deepEqual(c.coordinator.epoch.awaited, [])
      await assertResumable()
    })

    it('stay with a node that detects the replacement before it has registered', async () => {
      await restart()
      const { epoch } = a.coordinator
      const settle = epoch.settle.bind(epoch)
      epoch.settle = async () => {
        epoch.settle = settle
        await settle()
        epoch.onRegressed()
      }
      assert.deepEqual(await join(), [])
      await cluster.advance(LEASE_TTL_MS * 3)
      assert.deepEqual([epoch.current, epoch.claimed], [2, 2])
      await assertResumable()
    })

    it('can be claimed if their node was forgotten, even if the store is then restored from an earlier backup', async () => {
      await restart()
      const backup = cluster.backUp()
      await cluster.advance(LEASE_TTL_MS * 2)
      assert.equal(await cluster.settled(b.coordinator.knownNodes.retire('a')), 'retired')
      await cluster.advance(100)
      cluster.replaceStore(backup)
      await until(
        cluster,
        'b is back',
        () => b.coordinator.epoch.current === 2 && b.coordinator.mayAcknowledge(),
      )
      await cluster.advance(LEASE_TTL_MS)
      assert.deepEqual(b.coordinator.absentNodes, [])
      assert.equal((await cluster.settled(b.claim('x'))).status, 'claimed')
    })

    it('cannot be claimed without Clean Start while their node is stopped, even by another node that has restarted since', async () => {
      await restart()
      cluster.replaceStore()
      await until(
        cluster,
        'b is back',
        () => b.coordinator.epoch.current === 2 && b.coordinator.mayAcknowledge(),
      )
      await cluster.settled(b.coordinator.leave())
      await b.transport.close()
      b = cluster.create('b', other)
      await cluster.settled(b.join())
      assert.deepEqual(await cluster.settled(b.claim('x')), { status: 'refused', reason: 'owner-lost' })
      await join()
      await cluster.advance(200)
      assert.equal((await cluster.settled(b.claim('new'))).status, 'claimed')
    })

    it('can be claimed by another node one lease TTL after the epoch is raised if their node is dead and sessions.onOwnerLost is fresh', async () => {
      cluster = new SimCluster(1, 'fresh')
      const nodes = await startWithDisks('a', 'b')
      ;[a, b] = nodes as [SimNode, SimNode]
      await cluster.settled(a.claim('x', { expiryIntervalSeconds: 3600 }))
      await a.kill()
      cluster.replaceStore()
      a.store.setContact('cut')
      await until(
        cluster,
        'b is back',
        () => b.coordinator.epoch.current === 2 && b.coordinator.mayAcknowledge(),
      )
      assert.deepEqual(await cluster.settled(b.claim('x')), { status: 'refused', reason: 'unavailable' })
      await cluster.advance(LEASE_TTL_MS)
      assert.equal((await cluster.settled(b.claim('x'))).status, 'claimed')
    })

    it('are discarded at a later start if their ownership records were deleted after being reclaimed', async () => {
      await restart()
      cluster.replaceStore()
      assert.deepEqual(await join(), [])
      await restart()
      const keys = cluster.keys('/sessions/').filter(key => key.endsWith('/x'))
      const success = keys.map(key => ({ type: 'delete' as const, key }))
      await cluster.settled(cluster.service.connect().transact({ compare: [], success, failure: [] }))
      assert.deepEqual(await join(), ['x'])
    })

    it('stay with a node that claimed one of them again without storing the new token, if the restored backup has that claim', async () => {
      await restart()
      await join()
      const renewed = await cluster.settled(a.claim('x', { expiryIntervalSeconds: 3600 }))
      assert.ok(renewed.status === 'claimed')
      assert.notDeepEqual(renewed.token, stored[0]?.token)
      const backup = cluster.backUp()
      await restart()
      a.sessions.held.renew = (clientId, token) => void (a.unclaimed[0] = stored[0] = { clientId, token })
      await cluster.advance(LEASE_TTL_MS)
      cluster.replaceStore(backup)
      await cluster.advance(LEASE_TTL_MS * 2)
      assert.deepEqual(await join(), [])
      assert.equal(a.coordinator.epoch.current, 2)
      assert.deepEqual(stored[0], { clientId: 'x', token: renewed.token })
      await cluster.advance(LEASE_TTL_MS)
      await assertResumable()
    })

    it('are reclaimed at the next start if the node stops before reclaiming them', async () => {
      await restart()
      cluster.replaceStore()
      // The node joins in the new epoch and stops before verifying its sessions.
      await cluster.settled(a.join())
      assert.equal(disk.mark?.epoch, 2)
      await restart()
      assert.deepEqual(await join(), [])
      await cluster.advance(LEASE_TTL_MS)
      await assertResumable()
    })
  })

  describe('after the store is emptied, a session that is migrating to another node', () => {
    let a: SimNode
    let b: SimNode
    let told: string[]

    /** `x` has migrated from a to b, but a does not know that yet. */
    beforeEach(async () => {
      ;[a, b] = (await startWithDisks('a', 'b')) as [SimNode, SimNode]
      const left = await cluster.settled(a.claim('x', { expiryIntervalSeconds: 3600 }))
      assert.ok(left.status === 'claimed')
      assert.equal((await cluster.settled(b.claim('x', { expiryIntervalSeconds: 3600 }))).status, 'claimed')
      told = []
      const { token } = left
      const leaving = [{ clientId: 'x', token, departure: { to: 'b', nextPosition: 5 } }]
      const held = { leaving: () => leaving, expiryOf: () => 3600 }
      const departures = {
        isLeaving: () => true,
        thaw: () => void told.push('thaw'),
        forget: () => void told.push('forget'),
      }
      Object.assign(a.sessions.held, { ...held, surrender: () => told.push('surrender') })
      Object.assign(a.sessions.departures, departures)
      const take: ArrivingTails['take'] = (clientId, from) => {
        told.push(`tail of ${clientId} from ${from.nodeId}`)
        return 'later'
      }
      Object.assign(b.sessions.tails, { take })
      a.coordinator.ownership.resumeMigrations()
    })

    it('is neither discarded nor resumed by the old owner before the new owner has had time to reclaim it', async () => {
      b.store.setContact('cut')
      cluster.replaceStore()
      await cluster.advance(LEASE_TTL_MS / 2)
      assert.deepEqual(told, [])
      b.store.setContact('open')
      await cluster.advance(3 * LEASE_TTL_MS)
      assert.deepEqual([...new Set(told)], ['tail of x from a'])
    })
  })

  it('raises the epoch when a starting node finds the epoch unchanged but the store at an older revision than it last saw', async () => {
    const disk = new SimDisk('d')
    const first = cluster.create('a', disk)
    await cluster.settled(first.join())
    const backup = cluster.backUp()
    await cluster.settled(first.claim('x'))
    await cluster.settled(first.coordinator.leave())
    cluster.replaceStore(backup)
    const second = cluster.create('a', disk)
    await cluster.settled(second.join())
    assert.equal(second.coordinator.epoch.current, 2)
    assert.ok(second.coordinator.incarnation > first.coordinator.incarnation)
  })
})

describe('A cluster member', () => {
  let cluster: SimCluster

  beforeEach(() => {
    cluster = new SimCluster()
  })

  it('rejoins immediately after kill -9 on the same data directory', async () => {
    const disk = new SimDisk('d')
    const [, other] = [cluster.create('a', disk), cluster.create('b')]
    const first = cluster.create('a', disk)
    await cluster.settled(Promise.all([first.join(), other.join()]))
    await first.kill()
    const second = cluster.create('a', disk)
    const beganMs = cluster.clock.now()
    await cluster.settled(second.join())
    assert.ok(cluster.clock.now() - beganMs < 100)
    assert.ok(second.coordinator.incarnation > first.coordinator.incarnation)
    await cluster.advance(1000)
    assert.deepEqual(cluster.keys('/relies/a/'), [
      `/grapevine/test/relies/a/${second.coordinator.incarnation}`,
    ])
    assert.deepEqual(other.coordinator.members.map(({ nodeId, incarnation }) => [nodeId, incarnation])[0], [
      'a',
      second.coordinator.incarnation,
    ])
  })

  it('is not deregistered by a second process that starts with its node id on another data directory', async () => {
    const first = cluster.create('a', new SimDisk('one'))
    await cluster.settled(first.join())
    const second = cluster.create('a', new SimDisk('another'))
    await assert.rejects(cluster.settled(second.join()), { code: 'NODE_ID_TAKEN' })
    assert.equal(first.coordinator.mayAcknowledge(), true)
    assert.deepEqual(
      first.events.filter(event => !event.startsWith('leader')),
      [],
    )
  })

  it('is fenced by a pause longer than its lease, before any of its tasks run again', async () => {
    const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
    await cluster.settled(a.claim('x'))
    await cluster.settled(a.claim('y', { expiryIntervalSeconds: 3600 }))
    a.clock.pause()
    await cluster.advance(LEASE_TTL_MS * 3)
    assert.deepEqual(cluster.keys('/members/a/'), [])
    let isTaken = false
    for (let attempt = 0; attempt < 10 && !isTaken; attempt++) {
      isTaken = (await cluster.settled(b.claim('x'))).status === 'claimed'
    }
    assert.equal(isTaken, true)
    assert.equal(b.coordinator.mayAcknowledge(), true)
    // The paused process still holds both sessions, but must not acknowledge anything.
    assert.deepEqual([...a.holding.keys()], ['x', 'y'])
    assert.equal(a.coordinator.mayAcknowledge(), false)
    a.clock.resume()
    await until(cluster, 'a is back', () => a.coordinator.mayAcknowledge(), LEASE_TTL_MS)
    assert.deepEqual([...a.holding.keys()], ['y'])
    assert.deepEqual(
      a.events.filter(event => !event.startsWith('leader')),
      ['suspended', 'resumed without [x]'],
    )
  })

  it('continues unaffected after a pause of half its lease TTL', async () => {
    const [a] = (await cluster.start('a', 'b')) as [SimNode]
    await cluster.settled(a.claim('x'))
    a.clock.pause()
    await cluster.advance(LEASE_TTL_MS / 2)
    assert.equal(a.coordinator.mayAcknowledge(), true)
    a.clock.resume()
    await cluster.advance(LEASE_TTL_MS * 2)
    assert.deepEqual([...a.holding.keys()], ['x'])
    assert.deepEqual(
      a.events.filter(event => !event.startsWith('leader')),
      [],
    )
  })

  it('is fenced when the wall clock jumps forward by a lease TTL (machine suspend), but not backward', async () => {
    const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
    await cluster.settled(a.claim('x'))
    cluster.clock.jumpWallClock(-LEASE_TTL_MS * 10)
    await cluster.advance(300)
    assert.equal(a.coordinator.mayAcknowledge(), true)
    cluster.clock.jumpWallClock(LEASE_TTL_MS)
    assert.equal(a.coordinator.mayAcknowledge(), false)
    assert.equal(b.coordinator.mayAcknowledge(), false)
  })

  it('deletes its witness list from the coordination store when it leaves', async () => {
    const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
    await cluster.advance(1000)
    assert.equal(cluster.keys('/relies/').length, 2)
    await cluster.settled(a.coordinator.leave())
    assert.deepEqual(cluster.keys('/relies/'), [`/grapevine/test/relies/b/${b.coordinator.incarnation}`])
  })

  it('publishes its load at most every 15 s, and skips a change of 1 %', async () => {
    const [a, b] = (await cluster.start('a', 'b')) as [SimNode, SimNode]
    const loadOfA = (): number | undefined => b.coordinator.members[0]?.load?.connections
    const set = (connections: number): void =>
      a.coordinator.setLoad({ connections, sessions: 0, subscriptions: 0 })
    set(100)
    await cluster.advance(50)
    assert.equal(loadOfA(), 100)
    set(500)
    await cluster.advance(1000)
    assert.equal(loadOfA(), 100)
    await cluster.advance(15_000)
    assert.equal(loadOfA(), 500)
    await cluster.advance(15_000)
    const before = a.store.transactions
    set(505)
    await cluster.advance(30_000)
    assert.equal(loadOfA(), 500)
    assert.equal(a.store.transactions, before)
  })
})
