import assert from 'node:assert/strict'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import type { QueuedRecord, StoredQueueEntry } from '../../../core/ports/storage/session-journal.ts'
import type { Publication } from '../../../core/publication.ts'
import { DeliveryQueue } from '../../../src/mqtt/session/delivery-queue.ts'
import { QueueReader } from '../../../src/mqtt/session/queue-reader.ts'
import { silentLogger } from '../../support/silent-logger.ts'

const publication: Publication = {
  topic: 't',
  payload: Buffer.from('x'),
  qos: 1,
  publisher: 'p',
  id: undefined,
  expiresAtMs: undefined,
  properties: undefined,
  retain: false,
}

function message(position: number): QueuedRecord {
  return { position, qos: 1, retain: false, subscriptionIdentifiers: [], publication }
}

const noDamage = { recoverQueued: () => assert.fail('nothing is missing') }
const discardAt = (): never => assert.fail('nothing is lost')

describe('QueueReader', () => {
  it('reads a stored message again if earlier messages filled the in-memory window during the previous read', async () => {
    const clock = new VirtualClock()
    const queue = new DeliveryQueue({ messages: 0, bytes: 0, inflightBytes: 0 }, 2)
    queue.addStored(message(9))
    let reads = 0
    const readQueue = async (): Promise<readonly StoredQueueEntry[]> => {
      // The second read finds the message, but two that arrived by another path fill the window.
      if (++reads === 2)
        for (const position of [1, 2])
          queue.insert({ ...message(position), duplicate: false, storeSequence: 0 })
      return reads > 1 ? [message(9)] : []
    }
    const journal = { appended: 1, committed: 1, onCommitted: () => undefined, ...noDamage, readQueue }
    const reader = new QueueReader({ journal, clock, logger: silentLogger })
    const owner = { clientId: 'c', queue, discardAt, pump: () => undefined }
    reader.read(owner)
    await clock.advance(10)
    assert.deepEqual([reads, queue.storedCount, queue.isReading], [2, 1, false])
    for (let i = 0; i < 2; i++) queue.dropNext()
    reader.read(owner)
    await clock.advance(10)
    assert.equal(queue.storedCount, 0)
  })

  for (const stoppedRead of [1, 2])
    it(`reports no damage if it is stopped during read ${stoppedRead} of a message`, async () => {
      const clock = new VirtualClock()
      const queue = new DeliveryQueue({ messages: 0, bytes: 0, inflightBytes: 0 }, 2)
      queue.addStored(message(0))
      let reads = 0
      const readQueue = async (): Promise<readonly StoredQueueEntry[]> => {
        if (++reads === stoppedRead) reader.stop()
        return reads < stoppedRead ? [] : [message(0)]
      }
      const reported: number[] = []
      const recoverQueued = async (_clientId: string, position: number) => reported.push(position) === 0
      const journal = { appended: 1, committed: 1, onCommitted: () => undefined, readQueue, recoverQueued }
      const reader = new QueueReader({ journal: { ...noDamage, ...journal }, clock, logger: silentLogger })
      reader.read({ clientId: 'c', queue, discardAt, pump: () => undefined })
      await clock.advance(10)
      assert.deepEqual([reported, reads, queue.storedCount], [[], stoppedRead, 1])
    })

  it('does not call back `readBelow` if the read fails', async () => {
    const clock = new VirtualClock()
    const queue = new DeliveryQueue({ messages: 0, bytes: 0, inflightBytes: 0 }, 2)
    queue.addStored(message(1))
    const readQueue = (): Promise<never> => Promise.reject(new Error('I/O error'))
    const journal = { appended: 1, committed: 1, onCommitted: () => undefined, ...noDamage, readQueue }
    const reader = new QueueReader({ journal, clock, logger: silentLogger })
    const called: string[] = []
    reader.readBelow({ clientId: 'c', queue, discardAt, pump: () => undefined }, Infinity, () =>
      called.push('readBelow'),
    )
    await clock.advance(10)
    assert.deepEqual(called, [])
  })

  it('reloads a message that was found on a retry and then evicted from memory during a later read', async () => {
    const clock = new VirtualClock()
    const queue = new DeliveryQueue({ messages: 0, bytes: 0, inflightBytes: 0 }, 4)
    for (const position of [1, 2]) queue.addStored(message(position))
    let reads = 0
    const readQueue = async (_clientId: string, position: number): Promise<readonly StoredQueueEntry[]> => {
      // The first read finds nothing, as if the write were not yet committed. During the third, the loaded message is evicted.
      if (++reads === 3) queue.unload(0)
      return reads === 1 ? [] : [message(position)]
    }
    const journal = { appended: 1, committed: 1, onCommitted: () => undefined, ...noDamage, readQueue }
    new QueueReader({ journal, clock, logger: silentLogger }).read({
      clientId: 'c',
      discardAt,
      queue,
      pump: () => undefined,
    })
    await clock.advance(10)
    assert.deepEqual([queue.storedCount, queue.isReading], [0, false])
  })
})
