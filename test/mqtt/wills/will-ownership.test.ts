import assert from 'node:assert/strict'
import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { decodeOwnership } from '../../../coordination/records/session-record.ts'
import { STORE } from '../../../sim/world/network-conditions.ts'
import { ClusterWorld } from '../../node/support/cluster-world.ts'

const DELAY_MS = 5000
const DELAYED = { willDelaySeconds: DELAY_MS / 1000 }
const OWNER = 'node-1'
const OTHER = 'node-2'
const keys = coordinationKeys('sim')

describe('When a session changes its owner', () => {
  let world: ClusterWorld

  beforeEach(async () => {
    world = await ClusterWorld.start(1)
    await world.subscribe('watcher', 'node-0', 'w/+')
  })

  const wills = (): string[] => world.receivedBy('watcher')
  const connections = () => world.history.connections.filter(({ clientId }) => clientId === 'x')
  const sessions = () => world.node(OWNER).broker!.mqtt.sessions
  const isDeparting = (): boolean => sessions().held.get('x')?.departure !== undefined

  async function stepUntil(condition: () => boolean): Promise<void> {
    for (const endMs = world.clock.now() + 1000; !condition(); await world.clock.advance(0.1))
      assert(world.clock.now() < endMs, `timed out waiting until ${String(condition)}`)
  }

  async function restartOwner(downMs: number): Promise<void> {
    const node = world.node(OWNER)
    node.shouldRestart = false
    node.crash('killed')
    await world.clock.advance(downMs)
    node.boot()
  }

  it('[MQTT-3.1.4-3] the old connection is closed promptly with 0x8E Session taken over', async () => {
    const old = await world.connect('x', OWNER)
    old.disableReconnect()
    world.client('x', OTHER).connect()
    await world.clock.advance(60)
    const [first, second] = connections()
    assert.deepEqual([first?.disconnectReason, old.isConnected, second?.sessionPresent], [0x8e, false, true])
    const entry = world.service.state.range(keys.sessions).find(({ key }) => key.endsWith('/x'))
    assert.partialDeepStrictEqual(decodeOwnership(entry!), { node: OTHER, how: 'moved' })
  })

  describe('the delayed will of a dropped connection', () => {
    beforeEach(async () => {
      const client = await world.connect('x', OWNER, DELAYED)
      client.dropConnection(false)
      await world.clock.advance(100)
    })

    it('is published once by the restarted node when the will delay ends', async () => {
      await restartOwner(1000)
      await world.clock.advance(DELAY_MS - 1500)
      assert.equal(wills().length, 0)
      await world.clock.advance(500)
      assert.equal(wills().length, 1)
      await restartOwner(0)
      await world.clock.advance(2 * DELAY_MS)
      assert.equal(wills().length, 1)
    })

    it('reaches a subscriber of the restarted node at once if it is overdue', async () => {
      await world.subscribe('neighbour', OWNER, 'w/+')
      await restartOwner(2 * DELAY_MS)
      await world.clock.advance(2000)
      assert.equal(world.receivedBy('neighbour').length, 1)
    })

    it('is not published if the client returns to the restarted node in time', async () => {
      await restartOwner(0)
      await world.connect('x', OWNER)
      await world.clock.advance(2 * DELAY_MS)
      assert.deepEqual([connections().at(-1)?.sessionPresent, wills()], [true, []])
    })

    it('is replaced by the will of a connection to another node', async () => {
      const client = await world.connect('x', OTHER, DELAYED)
      await world.clock.advance(4 * DELAY_MS)
      assert.deepEqual([connections().at(-1)?.sessionPresent, wills()], [true, []])
      client.dropConnection(false)
      await world.clock.advance(4 * DELAY_MS)
      assert.deepEqual(wills(), [connections().at(-1)?.will?.payload])
    })

    it('is not published by an old owner that crashes at the end of the migration', async () => {
      const client = world.client('x', OTHER)
      client.connect()
      await stepUntil(() => client.isConnected)
      assert(isDeparting())
      await restartOwner(2 * DELAY_MS)
      await world.clock.advance(2 * DELAY_MS)
      assert.deepEqual([connections().at(-1)?.sessionPresent, wills()], [true, []])
    })

    it('is published by a node that keeps the session after an interrupted migration', async () => {
      const client = world.client('x', OTHER)
      client.connect()
      client.disableReconnect()
      await stepUntil(isDeparting)
      world.node(OTHER).shouldRestart = false
      world.node(OTHER).crash('killed')
      await world.clock.advance(2) // until the old owner has stored that the session is migrating
      await restartOwner(0)
      await world.clock.advance(60_000)
      assert.deepEqual(
        [connections().at(-1)?.reasonCode, isDeparting(), wills().length],
        [undefined, false, 1],
      )
    })

    it('is deferred if it falls due during a migration, and published if the session stays', async () => {
      await world.clock.advance(DELAY_MS - 1000)
      const { token } = sessions().held.get('x')!
      assert.equal(
        sessions().departures.freeze('x', token, OTHER, () => undefined),
        'frozen',
      )
      await world.clock.advance(3000)
      assert.deepEqual(wills(), [])
      sessions().departures.thaw('x')
      await world.clock.advance(100)
      assert.equal(wills().length, 1)
    })
  })

  describe('a node that was declared dead', () => {
    /** Cuts the owner off from etcd and its peers, but not from its clients, and ends its lease. */
    async function isolateOwner(durationMs: number): Promise<void> {
      const { conditions, service, clock } = world
      const directions = [STORE, 'node-0', OTHER].flatMap(
        site =>
          [
            [site, OWNER],
            [OWNER, site],
          ] as const,
      )
      for (const [from, to] of directions) conditions.block(from, to)
      service.revokeLeaseOf(keys.membersOf(OWNER))
      await clock.advance(durationMs)
      for (const [from, to] of directions) conditions.unblock(from, to)
    }

    it('closes a connection whose will was published with 0x89 Server busy, and does not repeat the will', async () => {
      await world.connect('x', OWNER, { willDelaySeconds: 0 })
      await isolateOwner(25_000)
      assert.equal(wills().length, 1)
      await world.clock.advance(15_000)
      assert.equal(connections()[0]?.disconnectReason, 0x89)
      assert.deepEqual([connections().at(-1)?.sessionPresent, wills().length], [true, 1])
    })
  })
})
