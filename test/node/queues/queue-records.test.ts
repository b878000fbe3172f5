import assert from 'node:assert/strict'
import { QueueRecords } from '../../../coordination/members/queue-records.ts'
import { CoordinationKeys } from '../../../coordination/records/keys.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { SimCoordinationService } from '../../../sim/ports/sim-coordination-store.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'

describe('QueueRecords', () => {
  it('restores a known queue, instead of replacing it, when its name is declared in an emptied store', async () => {
    const clock = new VirtualClock()
    const service = new SimCoordinationService(clock)
    const keys = new CoordinationKeys('test')
    const random = new SeededRandom(1)
    const records = new QueueRecords({ store: service.connect(), keys, random, onChanged: () => undefined })
    const declare = async (partitions: number): Promise<string> => {
      const options = {
        name: 'jobs',
        filters: [],
        maxBytes: 1000,
        inflightMax: 1,
        answerMs: 1000,
        attemptsMax: 1,
      }
      const [outcome] = await Promise.all([records.declare({ ...options, partitions }), clock.advance(100)])
      return outcome
    }
    assert.equal(await declare(3), 'declared')
    const known = records.get('jobs')
    service.state.transact({
      compare: [],
      success: [{ type: 'delete', key: `${keys.queues}jobs` }],
      failure: [],
    })
    assert.equal(await declare(1), 'exists')
    assert.deepEqual(records.get('jobs'), known)
    assert.notEqual(service.state.get(`${keys.queues}jobs`), undefined)
  })
})
