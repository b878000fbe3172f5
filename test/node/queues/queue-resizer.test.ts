import assert from 'node:assert/strict'
import type { QueueRecords } from '../../../coordination/members/queue-records.ts'
import type { QueueDeclaration } from '../../../src/core/ports/queues.ts'
import type { MqttBroker } from '../../../src/mqtt/mqtt-broker.ts'
import { QueueResizer, type ResizerPorts } from '../../../src/node/queues/queue-resizer.ts'

describe('a node that joins while a queue is being resized', () => {
  /** Returns the partition generation that the node publishes to while it has no route to the new partitions. */
  function growthWith(open: readonly number[], kept: readonly number[], remembered = 0): number {
    const older = { partitions: 2, growth: 1, open, kept }
    const queue = { name: 'q', id: 'id', partitions: 3, growth: 2, older } as unknown as QueueDeclaration
    const ports = {
      router: { growth: 0 },
      local: { hasPart: () => false },
      remote: { matchParts: () => [] },
      forwarder: { whenFlushed: () => undefined },
      clock: { now: () => 0 },
      incarnations: () => undefined,
      offlineIncarnations: () => [],
      countersOf: () => undefined,
      memory: { growth: remembered, noteGrowth: () => undefined },
    } satisfies ResizerPorts
    const records = { all: () => [queue].values() } as unknown as QueueRecords
    const mqtt = { sessions: { sessions: new Map() }, publications: { publish: () => undefined } }
    new QueueResizer(ports, records, mqtt as unknown as MqttBroker).check()
    return ports.router.growth
  }

  it('uses the old partitions while one of them has messages', () => {
    assert.equal(growthWith([1], [0, 1]), 0)
  })

  it('uses the new partitions if a previous incarnation did, since publishers may resend messages that it routed there', () => {
    assert.equal(growthWith([1], [0, 1], 2), 2)
    assert.equal(growthWith([1], [0, 1], 1), 0)
  })

  it('uses the new partitions once the old ones are empty', () => {
    assert.equal(growthWith([], [0, 1]), 2)
    assert.equal(growthWith([], [1]), 2)
  })
})
