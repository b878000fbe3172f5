import assert from 'node:assert/strict'
import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { FaultInjector } from '../../../sim/chaos/fault-injector.ts'
import { ClusterWorld } from '../support/cluster-world.ts'

describe('The clone of a running machine', function () {
  this.timeout(120_000)

  for (const [state, cutOff] of [
    ['renews its lease', []],
    ['runs on peer leases', ['node-0']],
    ['and all other nodes run on peer leases', ['node-0', 'node-1', 'node-2']],
  ] as const)
    it(`is refused while the original ${state}`, async () => {
      const world = await ClusterWorld.start(2)
      const { broker } = world.node('node-0')
      new FaultInjector(world, [
        ...cutOff.map(node => ({ kind: 'store-cut' as const, node, atMs: 0, durationMs: 21_000 })),
        { kind: 'machine', name: 'clone', node: 'node-0', atMs: 5000, durationMs: 15_000 },
      ])
      await world.clock.advance(20_000)
      const registered = world.service.state.range(coordinationKeys('sim').members)
      assert.equal(registered.length, 3 - cutOff.length)
      assert.match(world.trace.lines.join('\n'), /clone of node-0.*failed to start: another live process/)
      assert.equal(broker?.coordinator.mayAcknowledge(), true)
      assert.deepEqual(world.uncaughtErrors, [])
    })
})
