import assert from 'node:assert/strict'
import type { QueueRecords } from '../../src/queues/queue-records.ts'
import type { QueueDeclaration } from '../../core/ports/queues.ts'
import type { MqttBroker } from '../../src/mqtt/mqtt-broker.ts'
import { QueueResizer, type ResizerPorts } from '../../src/queues/placement/queue-resizer.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'

describe('a node that joins while a queue is being resized', () => {
  let clock: VirtualClock
  let isRouted: boolean
  let readyCalls: number
  let others: ReturnType<ResizerPorts['others']>
  let announced: number[]

  beforeEach(() => {
    clock = new VirtualClock()
    isRouted = false
    readyCalls = 0
    others = []
    announced = []
  })

  function resizerWith(open: readonly number[], kept: readonly number[], remembered = 0, ordered = false) {
    const older = { partitions: 2, resizeNumber: 1, open, kept }
    const queue = {
      name: 'q',
      id: 'id',
      partitions: 3,
      resizeNumber: 2,
      older,
      ordered,
    } as unknown as QueueDeclaration
    const mqtt = { sessions: { held: new Map() }, publications: { publish: () => undefined } }
    const ports = {
      records: { all: () => [queue].values() } as unknown as QueueRecords,
      mqtt: mqtt as unknown as MqttBroker,
      router: { resizeNumber: 0 },
      local: { hasPart: () => isRouted },
      remote: { matchParts: () => [] },
      forwarder: { whenFlushed: () => undefined },
      clock,
      others: () => others,
      announceRouted: resizeNumber => void announced.push(resizeNumber),
      onReady: () => (readyCalls += 1),
      incarnations: () => undefined,
      offlineIncarnations: () => [],
      countersOf: () => undefined,
      memory: { resizeNumber: remembered, noteResize: () => undefined },
    } satisfies ResizerPorts
    return { resizer: new QueueResizer(ports), router: ports.router }
  }

  /** Returns the resize generation that a node without routes to the new partitions switches to, or 0 if it does not switch. */
  function resizeNumberWith(open: readonly number[], kept: readonly number[], remembered = 0): number {
    const { resizer, router } = resizerWith(open, kept, remembered)
    assert.ok(resizer.isReady())
    return router.resizeNumber
  }

  it('serves publishers only after switching to the new partitions of an ordered queue, without waiting for the next periodic check', async () => {
    const { resizer, router } = resizerWith([1], [0, 1], 0, true)
    assert.equal(resizer.isReady(), false)
    await clock.advance(1000)
    assert.equal(readyCalls, 0)
    isRouted = true
    await clock.advance(50)
    assert.deepEqual([readyCalls, router.resizeNumber, resizer.isReady()], [1, 2, true])
  })

  it('announces its new routes and switches an ordered queue only once all serving members, except older releases, have them', async () => {
    isRouted = true
    others = [{ state: 'ready', routedResizeNumber: 1 }]
    const { resizer, router } = resizerWith([1], [0, 1], 0, true)
    resizer.check()
    await clock.advance(1000)
    assert.deepEqual([announced, router.resizeNumber], [[2], 0])
    others = [
      { state: 'ready', routedResizeNumber: 2 },
      { state: 'joining', routedResizeNumber: 0 },
      { state: 'ready' },
    ]
    await clock.advance(50)
    assert.deepEqual([announced, router.resizeNumber], [[2], 2])
  })

  it('serves publishers after five seconds if the routes to the new partitions of an ordered queue do not arrive', async () => {
    const { resizer, router } = resizerWith([1], [0, 1], 0, true)
    assert.equal(resizer.isReady(), false)
    await clock.advance(5050)
    assert.deepEqual([readyCalls > 0, router.resizeNumber, resizer.isReady()], [true, 0, true])
    resizer.stop()
  })

  it('uses the old partitions while one of them has messages and the node has no routes to the new ones', () => {
    assert.equal(resizeNumberWith([1], [0, 1]), 0)
  })

  it('uses the new partitions if a previous incarnation did, since publishers may resend messages that it routed there', () => {
    assert.equal(resizeNumberWith([1], [0, 1], 2), 2)
    assert.equal(resizeNumberWith([1], [0, 1], 1), 0)
  })

  it('uses the new partitions once the old ones are empty', () => {
    assert.equal(resizeNumberWith([], [0, 1]), 2)
    assert.equal(resizeNumberWith([], [1]), 2)
  })
})
