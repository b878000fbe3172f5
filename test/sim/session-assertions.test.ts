import assert from 'node:assert/strict'
import { assertSessionInvariants } from '../../sim/chaos/session-assertions.ts'
import type { Session } from '../../src/mqtt/session/session.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'

const token = { epoch: 1, revision: 1 }

const corruptions: readonly (readonly [complaint: string, corrupt: (session: Session) => void])[] = [
  ['in order of position', ({ queue }) => void (queue.nextPosition = 0)],
  ['the bytes in flight', ({ queue }) => void (queue.inflightBytes += 1)],
  [
    'those of new messages',
    ({ history, queue }) => void (history.tails = [{ from: 'old', token, position: queue.nextPosition }]),
  ],
  [
    'while an earlier tail is awaited',
    ({ history, queue }) => {
      history.tails = [{ from: 'old', token, position: 0 }]
      queue.skipTo(2 ** 30)
    },
  ],
]

describe('The assertions about a session in a chaos run', () => {
  for (const [complaint, corrupt] of corruptions)
    it(`hold, until one about "${complaint}" is broken`, async () => {
      const world = await ClusterWorld.start(1, { nodes: 1 })
      assertSessionInvariants(world)
      const subscriber = await world.subscribe('sub', 'node-0', 't')
      subscriber.disconnect()
      const publisher = await world.connect('pub', 'node-0')
      publisher.publish('t', 1)
      await world.clock.advance(1000)
      assert.equal(world.uncaughtErrors.join(), '')

      corrupt(world.node('node-0').broker!.mqtt.sessions.held.get('sub')!)
      await world.clock.advance(1000)
      assert.equal(world.uncaughtErrors.length, 1)
      assert.ok(world.uncaughtErrors[0]!.includes(complaint), world.uncaughtErrors[0])
    })
})
