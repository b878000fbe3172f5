import assert from 'node:assert/strict'
import { QueueRecords } from '../../src/queues/queue-records.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { SimCoordinationService } from '../../sim/ports/sim-coordination-store.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { limits } from '../../core/limits.ts'
import { queueSetting } from '../../src/queues/queue-setting.ts'

describe('QueueRecords', () => {
  const keys = coordinationKeys('test')
  let clock: VirtualClock
  let service: SimCoordinationService
  let records: QueueRecords

  beforeEach(() => {
    clock = new VirtualClock()
    service = new SimCoordinationService(clock)
    const random = new SeededRandom(1)
    records = new QueueRecords({ store: service.connect(), keys, clock, random, onChanged: () => undefined })
  })

  const settled = async <T>(call: Promise<T>): Promise<T> =>
    (await Promise.all([call, clock.advance(100)]))[0]
  const options = { filters: [], maxBytes: 1000, inflightMax: 1, ackTimeoutMs: 1000, attemptsMax: 1 }
  const declare = (partitions: number, name = 'jobs'): Promise<string> =>
    settled(records.declare({ ...options, name, partitions }))

  it('keeps the tombstones of only the latest `limits.queuesMax` deleted queues', async () => {
    records.start([])
    for (let index = 0; index < limits.queuesMax + 3; index++) {
      await declare(1, `queue-${index}`)
      await settled(records.delete(`queue-${index}`))
    }
    assert.equal(service.state.range(queueSetting.prefix(keys)).length, limits.queuesMax)
    assert.equal(service.state.get(`${queueSetting.prefix(keys)}queue-2`), undefined)
  })

  for (const restored of ['declaration', 'tombstone'])
    it(`rewrites the record of a deleted and redeclared queue if a backup restores the old ${restored}`, async () => {
      const key = `${queueSetting.prefix(keys)}jobs`
      records.start([])
      await declare(1)
      const declaration = service.state.get(key)
      await settled(records.delete('jobs'))
      const backup = restored === 'tombstone' ? service.state.get(key) : declaration
      await declare(3)
      const known = records.get('jobs')
      assert.ok(backup !== undefined && known !== undefined)
      const success = [{ type: 'put', key, value: backup.value } as const]
      await settled(service.connect().transact({ compare: [], success, failure: [] }))
      assert.deepEqual(records.get('jobs'), known)
      assert.ok(Buffer.from(service.state.get(key)?.value ?? []).includes(known.id))
    })

  it('restores a known queue, instead of replacing it, when its name is declared in an emptied store', async () => {
    assert.equal(await declare(3), 'declared')
    const known = records.get('jobs')
    service.state.transact({
      compare: [],
      success: [{ type: 'delete', key: `${queueSetting.prefix(keys)}jobs` }],
      failure: [],
    })
    assert.equal(await declare(1), 'exists')
    assert.deepEqual(records.get('jobs'), known)
    assert.notEqual(service.state.get(`${queueSetting.prefix(keys)}jobs`), undefined)
  })

  describe('before it has repaired a restored store', () => {
    const key = `${queueSetting.prefix(keys)}jobs`
    const stored = () => queueSetting.decode(service.state.get(key)?.value ?? new Uint8Array(), 'jobs')

    /** Runs `change`, then undoes it in the store. No watch is running, so nothing repairs the record. */
    async function lose(change: () => Promise<unknown>): Promise<void> {
      const backup = service.state.get(key)
      assert.ok(backup !== undefined)
      await change()
      const success = [{ type: 'put', key, value: backup.value } as const]
      service.state.transact({ compare: [], success, failure: [] })
    }

    beforeEach(() => declare(2))

    it('does not start a resize during one that the store has lost', async () => {
      await lose(() => settled(records.resize('jobs', 3)))
      assert.equal(await settled(records.resize('jobs', 4)), 'busy')
    })

    it('applies an update to the cached declaration', async () => {
      await lose(() => settled(records.resize('jobs', 3)))
      await settled(records.update('jobs', current => ({ ...current, ackTimeoutMs: 5, revision: 1 })))
      assert.deepEqual([records.get('jobs')?.partitions, records.get('jobs')?.ackTimeoutMs], [3, 5])
    })

    it('deletes the cached queue, not its predecessor', async () => {
      await lose(() => settled(records.delete('jobs')).then(() => declare(3)))
      const id = records.get('jobs')?.id
      await settled(records.delete('jobs'))
      assert.equal(stored()?.former?.at(-1), id)
    })

    it('does not replace the cached queue if the store has the tombstone of its predecessor', async () => {
      await settled(records.delete('jobs'))
      await lose(() => declare(3))
      assert.equal(await declare(1), 'exists')
    })
  })
})
