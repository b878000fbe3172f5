import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { brokerOf } from './support.ts'

describe('A repeat whose write is replaced while its payload is being fetched', () => {
  for (const [kind, payload, more] of [
    ['message', 'other-2', {}],
    ['deletion', '', { isEmpty: true }],
  ] as const)
    it(`delivers the new ${kind} if another older write has followed that`, async () => {
      const world = await ClusterWorld.start(1, { workers: 2, retained: { isIndexShared: true } })
      await world.clock.advance(20_000)
      await world.subscribe('watcher', 'node-0.w1', 'light')
      const writer = await world.connect('writer', 'node-1')
      const slowWriter = await world.connect('slow', 'node-2')
      const other = await world.connect('other', 'node-0')
      const sharing = brokerOf(world.node('node-0.w1')).mqtt.retained.sharing ?? assert.fail()
      const complete = sharing.complete.bind(sharing)
      const fetches = mock.method(sharing, 'complete', () => undefined)
      const setLink = async (change: 'block' | 'unblock', nodeId: string): Promise<void> => {
        world.conditions[change](nodeId, 'node-0.w1')
        await world.clock.advance(change === 'block' ? 100 : 5000)
      }

      await setLink('block', 'node-1')
      writer.publish('light', 1, { retain: true })
      await setLink('block', 'node-2')
      slowWriter.publish('light', 1, { retain: true })
      await world.clock.advance(100)
      other.publish('light', 1, { retain: true, isLarge: true })
      await world.clock.advance(100)
      await setLink('unblock', 'node-1')
      const [entry, done] =
        fetches.mock.calls[0]?.arguments ??
        assert.fail(`no repeat after ${world.receivedBy('watcher').join()}`)
      fetches.mock.restore()
      // The holders supply the payload now, but their response is delayed.
      const fetched = mock.fn<Parameters<typeof complete>[1]>()
      complete(entry ?? assert.fail(), fetched)
      await world.clock.advance(100)
      const whole = fetched.mock.calls[0]?.arguments[0] ?? assert.fail('no payload')

      other.publish('light', 1, { retain: true, ...more })
      await world.clock.advance(100)
      await setLink('unblock', 'node-2')
      done?.(whole)
      await world.clock.advance(20_000)
      assert.deepEqual(world.receivedBy('watcher'), ['other-1', 'writer-1', payload, 'slow-1', payload])
    })
})
