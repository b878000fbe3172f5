import assert from 'node:assert/strict'
import { generate, type Packet } from 'mqtt-packet'
import { STORE } from '../../sim/world/network-conditions.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { brokerOf } from './support.ts'

for (const isIndexShared of [false, true])
  describe(`A retained QoS 0 write to a suspended ${isIndexShared ? 'worker without' : 'node with'} an index`, () => {
    const pausedId = isIndexShared ? 'node-0.w1' : 'node-0'
    let world: ClusterWorld

    /** Connects a client that neither pings nor gives up. Returns a function that writes to the topic. */
    async function connect(clientId: string, nodeId: string) {
      const socket = world.node(nodeId).dial({ onData() {}, onClose() {} })
      const send = (packet: Packet): void => socket?.send(generate(packet))
      send({ cmd: 'connect', clientId, clean: true, keepalive: 0 })
      await world.clock.advance(2000)
      return async (payload: string, qos: 0 | 1 = 0): Promise<void> => {
        send({ cmd: 'publish', topic: 'light', payload, qos, messageId: 1, dup: false, retain: true })
        await world.clock.advance(100)
      }
    }

    async function duringPause(act: () => Promise<void>, isSystemSuspend = false): Promise<void> {
      world.node(pausedId).stop()
      await world.clock.advance(30_000)
      await act()
      await world.clock.advance(3000)
      world.node(pausedId).continue(isSystemSuspend)
    }

    async function assertStored(payload: string): Promise<void> {
      await world.clock.advance(30_000)
      for (const nodeId of ['node-0', 'node-1', 'node-2', pausedId]) {
        const clientId = `late-${world.history.deliveries.length}`
        await world.subscribe(clientId, nodeId, 'light')
        assert.deepEqual(world.receivedBy(clientId), payload === '' ? [] : [payload], nodeId)
      }
      assert.equal(world.receivedBy('watcher').at(-1), payload)
    }

    beforeEach(async () => {
      world = await ClusterWorld.start(1, {
        retained: { isIndexShared },
        ...(isIndexShared && { workers: 2 }),
      })
      await world.clock.advance(20_000)
      await world.subscribe('watcher', 'node-2', 'light')
    })

    for (const isSystemSuspend of [false, true])
      for (const [stale, newer] of [
        ['old', 'new'],
        ['', 'new'],
        ['old', ''],
      ] as const)
        it(`loses if "${stale}" waited during a ${isSystemSuspend ? 'system suspend' : 'pause'} and "${newer}" followed elsewhere`, async () => {
          const write = await connect('writer', pausedId)
          await write('first')
          await duringPause(async () => {
            await write(stale)
            const writeElsewhere = await connect('writer', 'node-1')
            await writeElsewhere(newer, 1)
          }, isSystemSuspend)
          await assertStored(newer)
        })

    it('replaces the writes from before the pause, and keeps the order of its connection', async () => {
      const [write, writeElsewhere] = [await connect('writer', pausedId), await connect('other', 'node-1')]
      await writeElsewhere('first', 1)
      await duringPause(async () => {
        for (const payload of ['a', '', 'b', 'last']) await write(payload)
      })
      await assertStored('last')
    })

    for (const wasPaused of [false, true])
      it(`wins during a partition ${wasPaused ? 'some time after' : 'without'} a pause`, async () => {
        const [write, writeElsewhere] = [await connect('writer', pausedId), await connect('other', 'node-1')]
        const setLinks = (change: 'block' | 'unblock'): void => {
          for (const otherId of [...world.nodes.map(({ nodeId }) => nodeId), STORE]) {
            world.conditions[change](pausedId, otherId)
            world.conditions[change](otherId, pausedId)
          }
        }
        setLinks('block')
        await world.clock.advance(30_000)
        if (wasPaused) await duringPause(() => writeElsewhere('first', 1))
        await world.clock.advance(4000)
        await writeElsewhere('old', 1)
        assert(!brokerOf(world.node(pausedId)).coordinator.mayAcknowledge())
        await write('last')
        setLinks('unblock')
        await assertStored('last')
      })
  })
