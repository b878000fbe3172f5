import assert from 'node:assert/strict'
import type { ClientProfile } from '../../sim/clients/client-profile.ts'
import { STORE } from '../../sim/world/network-conditions.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

const CLEAN = { cleanStart: true, expirySeconds: 0, willDelaySeconds: 0 }
const WILL = 'will:device:2'
const RECOVERY_MS = 40_000

describe("A clean session's will, if its node fails and the coordination store is replaced", () => {
  let world: ClusterWorld

  async function connectDevice(replicationFactor: number, profile: Partial<ClientProfile> = {}) {
    world = await ClusterWorld.start(replicationFactor)
    await world.subscribe('observer', 'node-1', '#')
    world.backUpStore()
    const device = await world.connect('device', 'node-0', { ...CLEAN, ...profile })
    device.disableReconnect()
    await world.clock.advance(15_000) // the nodes note the revision by which they detect a restore
    return device
  }

  function kill(nodeId: string): void {
    world.node(nodeId).shouldRestart = false
    world.node(nodeId).crash('killed')
  }

  /** Starts the nodes that are down, and returns the wills that the observer has received once they have recovered. */
  async function willsAfterRecovery(): Promise<string[]> {
    await world.clock.advance(5000)
    for (const node of world.nodes) if (!node.isRunning) node.boot()
    await world.clock.advance(RECOVERY_MS)
    return world.receivedBy('observer').filter(payload => payload.startsWith('will:'))
  }

  for (const replicationFactor of [1, 2])
    for (const by of ['empty', 'backup'] as const) {
      const variant = `replication factor ${replicationFactor}, ${by === 'empty' ? 'emptied' : 'restored'} store`

      it(`is published after a crash of the whole cluster (${variant})`, async () => {
        await connectDevice(replicationFactor)
        for (const { nodeId } of world.nodes) kill(nodeId)
        world.replaceStore(by)
        assert.deepEqual(await willsAfterRecovery(), [WILL])
        assert.deepEqual(world.holdersOf('device'), [])
      })

      it(`is published if the node fails before it has rewritten the will (${variant})`, async () => {
        await connectDevice(replicationFactor)
        world.replaceStore(by)
        const { epoch } = brokerOf(world.node('node-0')).coordinator
        await advanceUntil(world, () => epoch.isSettling(0), 0.1)
        world.conditions.block('node-0', STORE)
        await world.clock.advance(100)
        kill('node-0')
        world.conditions.unblock('node-0', STORE)
        assert.deepEqual(await willsAfterRecovery(), [WILL])
      })

      it(`is not repeated if the leader had published it (${variant})`, async () => {
        await connectDevice(replicationFactor)
        kill('node-0')
        await world.clock.advance(RECOVERY_MS)
        assert.deepEqual(world.receivedBy('observer'), [WILL])
        world.replaceStore(by)
        assert.deepEqual(await willsAfterRecovery(), [WILL])
      })
    }

  it('is not published after a DISCONNECT', async () => {
    const device = await connectDevice(2)
    device.disconnect()
    await world.clock.advance(1000)
    kill('node-0')
    world.replaceStore('empty')
    assert.deepEqual(await willsAfterRecovery(), [])
  })

  it('does not replace the status of a device that has reconnected to another node', async () => {
    const status = { statusTopic: 'status/device' }
    await connectDevice(1, status)
    kill('node-0')
    world.replaceStore('empty')
    await world.clock.advance(5000)
    await world.connect('device', 'node-2', { ...CLEAN, ...status })
    await willsAfterRecovery()
    await world.subscribe('latecomer', 'node-0', status.statusTopic)
    assert.doesNotMatch(world.receivedBy('observer').at(-1) ?? WILL, /^will:/)
    assert.deepEqual(world.receivedBy('latecomer'), world.receivedBy('observer').slice(-1))
  })

  it('is discarded by a restart with the same store', async () => {
    await connectDevice(1)
    kill('node-0')
    assert.deepEqual(await willsAfterRecovery(), [WILL])
    const { stats } = brokerOf(world.node('node-0')).mqtt
    assert.equal(stats.sessionsExpired, 0)
    kill('node-0')
    world.replaceStore('empty')
    await willsAfterRecovery()
    assert.equal(brokerOf(world.node('node-0')).mqtt.stats.willsPublished, 0)
  })
})
