import assert from 'node:assert/strict'
import { setImmediate } from 'node:timers/promises'
import type { QueueDeclaration } from '../../../src/core/ports/queues.ts'
import { queueClientId } from '../../../src/core/queue-names.ts'
import { partitionRoute, partsOf } from '../../../src/core/queue-partitions.ts'
import { whenQueuesExist } from '../../../src/node/wiring/when-queues-exist.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'

type Broker = Parameters<typeof whenQueuesExist>[0]

describe('whenQueuesExist', () => {
  it('waits until every partition is either on this node or known to be on another node', async () => {
    const clock = new VirtualClock()
    const queue = { name: 'q', id: 'id', maxBytes: 3000, partitions: 3 } as QueueDeclaration
    const routes = partsOf(queue).map(part => ({ group: partitionRoute(part) }))
    let remote = routes.slice(1, 2)
    const localId = queueClientId(partsOf(queue)[0]?.name ?? '')
    const broker = {
      whenServing: (listener: () => void) => listener(),
      queues: { records: new Map([['q', queue]]) },
      mqtt: {
        sessions: { sessions: new Map([[localId, { subscriptions: new Map([['$queue/q/#', {}]]) }]]) },
      },
      remoteIndex: { match: () => [], matchParts: () => remote, unknownNodes: [] },
    }
    let isResolved = false
    void whenQueuesExist(broker as unknown as Broker, [queue], clock).then(() => (isResolved = true))
    await setImmediate()
    assert.equal(isResolved, false)
    remote = routes.slice(1)
    await clock.advance(100)
    await setImmediate()
    assert.equal(isResolved, true)
  })
})
