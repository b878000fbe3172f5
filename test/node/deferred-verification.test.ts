import assert from 'node:assert/strict'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import type { SimNode } from '../../sim/world/sim-node.ts'
import { session, subscription } from '../contract/session-journal-contract.ts'
import { sessionJournal } from '../storage/harnesses.ts'
import { ClusterWorld, READY_MS } from './support/cluster-world.ts'

/** The number of sessions that a node verifies before it serves. */
const VERIFIED_AT_START = 1000
/** Long enough for another node to take a session of a crashed node with Clean Start. */
const DOWN_MS = 15_000

describe('A restarted node that serves before it has verified all stored sessions', function () {
  this.timeout(180_000)
  let world: ClusterWorld
  let home: SimNode
  let device: SimClient
  let backend: SimClient

  beforeEach(async () => {
    world = await ClusterWorld.start(1)
    home = world.node('node-0')
    home.shouldRestart = false
    device = await world.subscribe('device', 'node-0', 'commands')
    device.disconnect()
    backend = await world.connect('backend', 'node-2')
    backend.publish('commands', 1)
    await world.clock.advance(200)
    home.crash('killed by the test')
  })
  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  const held = () => home.broker?.mqtt.sessions.held.get('device')
  const wasPresent = () =>
    world.history.connections.findLast(({ clientId }) => clientId === 'device')?.sessionPresent

  /** Stores enough sessions ahead of the device's for its verification to be deferred, and starts the node. */
  async function start({ isDeferred } = { isDeferred: true }): Promise<void> {
    const journal = sessionJournal(home.disk.open(world.clock))
    journal.atomically(() => {
      for (let i = 0; i < VERIFIED_AT_START; i++) {
        journal.putSession({ ...session(`a-${i}`), expiryIntervalSeconds: 3600 })
        journal.putSubscription(`a-${i}`, subscription('unused'))
      }
    })
    await world.clock.advance(500)
    home.boot()
    for (let step = 0; step < 2000 && !home.isReady; step++) await world.clock.advance(10)
    assert.deepEqual([home.isReady, held()?.mayBeStale === true], [true, isDeferred])
  }

  async function replaceElsewhere(): Promise<SimClient> {
    await world.clock.advance(DOWN_MS)
    return world.subscribe('device', 'node-1', 'other', { cleanStart: true })
  }

  /** Leaves the ownership record with a newer token than the disk. */
  async function crashDuringClaim(): Promise<void> {
    home.boot()
    await world.clock.advance(READY_MS)
    const key = coordinationKeys(world.cluster).session('device')
    const revision = () => world.service.state.get(key)?.modRevision
    const stored = revision()
    device.connect()
    for (let step = 0; step < 2000 && revision() === stored; step++) await world.clock.advance(0.05)
    assert.notEqual(revision(), held()?.token.revision)
    home.crash('killed by the test')
    device.dropConnection(false)
  }

  async function assertResumesAt(nodeId: string): Promise<void> {
    backend.publish('commands', 1)
    await world.connect('device', nodeId)
    await world.clock.advance(3000)
    assert.deepEqual([wasPresent(), world.holdersOf('device')], [true, [nodeId]])
    assert.deepEqual(world.receivedBy('device'), ['backend-1', 'backend-2'])
  }

  for (const nodeId of ['node-0', 'node-1']) {
    it(`resumes an unverified session at ${nodeId}, with the messages published before and after the start`, async () => {
      await start()
      await assertResumesAt(nodeId)
    })

    it(`resumes an unverified session at ${nodeId} whose last claim never reached the disk`, async () => {
      await crashDuringClaim()
      await start()
      await assertResumesAt(nodeId)
    })
  }

  it('keeps an unverified session through a second crash', async () => {
    await start()
    home.crash('killed by the test')
    await start()
    await world.clock.advance(1000)
    assert.equal(held()?.mayBeStale, false)
    await assertResumesAt('node-0')
  })

  for (const replacement of ['empty', 'backup'] as const) {
    it(`keeps an unverified session when the coordination store is replaced (${replacement})`, async () => {
      await crashDuringClaim()
      world.backUpStore()
      await start()
      world.replaceStore(replacement)
      await world.clock.advance(2 * DOWN_MS)
      assert.equal(held()?.mayBeStale, false)
      await assertResumesAt('node-0')
    })
  }

  it('discards a session that was replaced during the downtime, without disturbing its client', async () => {
    const elsewhere = await replaceElsewhere()
    await start()
    backend.publish('commands', 1)
    await world.clock.advance(1000)
    assert.deepEqual([world.holdersOf('device'), elsewhere.isConnected], [['node-1'], true])
    assert.deepEqual(world.receivedBy('device'), [])
  })

  it('gives a returning client its current session, not the stale one', async () => {
    const elsewhere = await replaceElsewhere()
    elsewhere.disconnect()
    await start()
    backend.publish('other', 1)
    backend.publish('commands', 1)
    await world.connect('device', 'node-0')
    await world.clock.advance(3000)
    assert.deepEqual([wasPresent(), world.holdersOf('device')], [true, ['node-0']])
    assert.deepEqual(world.receivedBy('device'), ['backend-2'])
  })

  it('does not end the session that a Clean Start puts in place of an unverified one', async () => {
    await start()
    await world.subscribe('device', 'node-0', 'commands', { cleanStart: true })
    backend.publish('commands', 1)
    await world.clock.advance(1000)
    assert.deepEqual([wasPresent(), world.receivedBy('device')], [false, ['backend-2']])
  })

  for (const [what, profile] of [
    ['has a will', { willDelaySeconds: 300 }],
    ['expires soon', { expirySeconds: 300 }],
  ] as const) {
    it(`discards a stale session that ${what} before it serves`, async () => {
      await start()
      const client = await world.connect('device', 'node-0', profile)
      home.crash('killed by the test')
      client.dropConnection(false)
      await replaceElsewhere()
      await start({ isDeferred: false })
      assert.deepEqual(world.holdersOf('device'), ['node-1'])
    })
  }
})
