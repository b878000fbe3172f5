import assert from 'node:assert/strict'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import type { LogFields } from '../../core/ports/logger.ts'
import { QueueReaders } from '../../src/queues/partition/queue-readers.ts'

describe('a stream reader whose partition cannot be read', () => {
  let clock: VirtualClock
  let readCount: number
  let errors: LogFields[]
  let readers: QueueReaders

  beforeEach(() => {
    clock = new VirtualClock()
    readCount = 0
    errors = []
    const journal = {
      readQueue(): Promise<never> {
        readCount++
        return Promise.reject(new Error('corrupt row'))
      },
    }
    const logger = { error: (_message: string, fields: LogFields) => void errors.push(fields) }
    const session = {
      services: { journal, logger },
      times: { isFuture: () => false },
      queue: { firstFrom: () => 0, holdFrom: Infinity },
      isCommitted: () => true,
    }
    const declaration = (): never => ({ name: 'jobs' }) as never
    readers = new QueueReaders(session as never, { clock, mayAcknowledge: () => true, declaration })
    readers.add({ clientId: 'reader', credit: 1, canAccept: () => true } as never, { sinceMs: 0 })
  })

  it('retries the read, and logs queue.read-failed only for the first failure', async () => {
    await clock.advance(1)
    readers.wake()
    await clock.advance(1)
    assert.equal(readCount, 2)
    assert.deepEqual(errors, [
      { event: 'queue.read-failed', queue: 'jobs', clientId: 'reader', error: 'corrupt row' },
    ])
  })

  it('logs nothing if the partition was closed during the read', async () => {
    readers.clear()
    await clock.advance(1)
    assert.deepEqual([readCount, errors], [1, []])
  })
})
