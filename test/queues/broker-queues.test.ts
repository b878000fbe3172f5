import assert from 'node:assert/strict'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { SimCoordinationService } from '../../sim/ports/sim-coordination-store.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { limits } from '../../core/limits.ts'
import type { LogFields } from '../../core/ports/logger.ts'
import { BrokerQueues } from '../../src/queues/broker-queues.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'

describe('BrokerQueues', () => {
  it('logs queue.limit-reached for a configured queue that is not created because `limits.queuesMax` queues exist', async () => {
    const clock = new VirtualClock()
    const errors: LogFields[] = []
    const options = { filters: [], maxBytes: 1000, inflightMax: 1, ackTimeoutMs: 1000, attemptsMax: 1 }
    const queues = new BrokerQueues({
      configured: ['queue-0', 'extra'].map(name => ({ ...options, name })),
      mqtt: () => ({ sessions: { held: { loaded: new Map() } } }),
      nodeId: 'a',
      keys: coordinationKeys('test'),
      clock,
      random: new SeededRandom(1),
      logger: { error: (_message: string, fields: LogFields) => void errors.push(fields) },
      store: new SimCoordinationService(clock).connect(),
      transport: { addPeerListener: () => undefined },
      coordinator: {
        channel: { onBytes: () => undefined },
        members: [],
        addListener: () => undefined,
        ownership: { awaitedOwners: () => [] },
      },
    } as never)
    for (let index = 0; index < limits.queuesMax; index++)
      void queues.records.declare({ ...options, name: `queue-${index}` })
    await clock.advance(100)

    queues.start(() => undefined)
    await clock.advance(100)
    assert.equal(queues.declared().length, limits.queuesMax)
    assert.deepEqual(errors, [{ event: 'queue.limit-reached', queue: 'extra' }])
  })
})
