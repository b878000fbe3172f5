import assert from 'node:assert/strict'
import type { Publication } from '../../core/publication.ts'
import { EnqueueTimes } from '../../src/queues/partition/enqueue-times.ts'
import { metadataOf, withMetadata } from '../../src/queues/partition/message-metadata.ts'

/** A queued message as stored by a release without enqueue times. */
const legacy: Publication = {
  topic: 't',
  payload: new Uint8Array(),
  qos: 1,
  retain: false,
  properties: undefined,
  expiresAtMs: undefined,
  publisher: '123,4,1',
}

describe('enqueue times', () => {
  it('keep increasing when the wall clock does not advance or is set back, also across a restart', () => {
    let wallMs = 5000
    const clock = { wallNow: () => wallMs }
    const times = new EnqueueTimes(clock)
    assert.deepEqual([times.next(), times.next()], [5_000_000, 5_000_001])
    wallMs = 1000
    const last = withMetadata(legacy, { enqueuedUs: times.next() })
    const restarted = new EnqueueTimes(clock)
    restarted.restore(last)
    assert.equal(restarted.next(), 5_000_003)
  })

  it('stay as they are for a migrated message whose successors are on disk only', () => {
    const times = new EnqueueTimes({ wallNow: () => 5000 })
    times.next()
    const publication = withMetadata(legacy, { enqueuedUs: 1_000_000 })
    const record = { position: 0, qos: 1, retain: false, subscriptionIdentifiers: [], publication } as const
    assert.equal(metadataOf(times.place(record, undefined, false).publication).enqueuedUs, 1_000_000)
    assert.equal(metadataOf(times.place(record, undefined, true).publication).enqueuedUs, 5_000_000)
  })

  it('exceed the lower bound that watermark() returned earlier, even if the wall clock was set back since', () => {
    let wallMs = 5000
    const times = new EnqueueTimes({ wallNow: () => wallMs })
    const watermarkUs = times.watermark()
    wallMs = 1000
    assert(times.next() > watermarkUs)
  })

  it('are not parsed from an older release’s message, even if the publisher’s client id looks like queue metadata', () => {
    assert.deepEqual(metadataOf(legacy), { enqueuedUs: 0, deliveries: 0, isRedriven: false })
  })

  it('are estimated from stored (time, position) samples for messages that an older release stored without one', () => {
    const times = new EnqueueTimes({ wallNow: () => 9000 })
    times.samples = [[1000, 10], [2000, 20]] // prettier-ignore
    assert.deepEqual([5, 15, 20].map(position => times.of(position, legacy)), [undefined, 1_000_000, 2_000_000]) // prettier-ignore
    assert.deepEqual([999_999, 1_000_000, 3_000_000].map(us => times.sampledPosition(us)), [0, 10, 20]) // prettier-ignore
  })
})
