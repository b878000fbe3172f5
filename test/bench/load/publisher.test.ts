import assert from 'node:assert/strict'
import { SequenceLedger, SharedLedger, type Ledger } from '../../../bench/load/delivery-ledger.ts'
import type { LoadConnection } from '../../../bench/load/load-connection.ts'
import { PublishBatch } from '../../../bench/load/publish-batch.ts'
import { Publisher } from '../../../bench/load/publisher.ts'

/** A fake connection that records writes and can be marked as blocked. */
class RecordingConnection {
  receiver: unknown
  blocked = false
  readonly writes: Buffer[] = []

  write(bytes: Uint8Array): void {
    this.writes.push(Buffer.from(bytes))
  }
}

function setUp(qos: 0 | 1 | 2, window: number, ledger: Ledger = new SequenceLedger(1, 1)) {
  const connection = new RecordingConnection()
  const options = { version: 4, topic: 't', qos, payloadBytes: 16, publisher: 0, capacity: window } as const
  const batch = new PublishBatch(options)
  const publisher = new Publisher({
    index: 0,
    qos,
    batch,
    ledger,
    copies: 1,
    window,
    wake: () => {},
    connection: connection as unknown as LoadConnection,
  })
  const sentTimes = () =>
    connection.writes.flatMap(bytes =>
      Array.from({ length: bytes.length / batch.packetBytes }, (_, index) =>
        bytes.readDoubleBE((index + 1) * batch.packetBytes - 8),
      ),
    )
  return { connection, ledger, publisher, sentTimes }
}

describe('Publisher', () => {
  it('stops when its window is full, and resumes once deliveries free a quarter of it', () => {
    const { ledger, publisher } = setUp(0, 8)
    publisher.pumpClosedLoop(1)
    publisher.pumpClosedLoop(2)
    assert.equal(publisher.sent, 8)
    ledger.deliver(0, 0, 0)
    publisher.pumpClosedLoop(3)
    assert.equal(publisher.sent, 8, 'less than a quarter of the window is free')
    ledger.deliver(0, 0, 1)
    publisher.pumpClosedLoop(4)
    assert.equal(publisher.sent, 10)
  })

  it('waits for PUBACKs at QoS 1, even after the deliveries have arrived', () => {
    const { ledger, publisher } = setUp(1, 4)
    publisher.pumpClosedLoop(1)
    for (let sequence = 0; sequence < 4; sequence++) ledger.deliver(0, 0, sequence)
    publisher.pumpClosedLoop(2)
    assert.equal(publisher.sent, 4)
    assert.equal(publisher.idle, false)
    for (let id = 1; id <= 4; id++) publisher.onAcknowledgement(4, id)
    assert.equal(publisher.idle, true)
    publisher.pumpClosedLoop(3)
    assert.equal(publisher.sent, 8)
  })

  it('answers PUBREC with PUBREL and completes at PUBCOMP', () => {
    const { connection, ledger, publisher } = setUp(2, 1)
    publisher.pumpClosedLoop(1)
    ledger.deliver(0, 0, 0)
    publisher.onChunkStart()
    publisher.onAcknowledgement(5, 1)
    publisher.onChunkEnd()
    assert.equal(connection.writes.at(-1)?.toString('hex'), '62020001')
    assert.equal(publisher.idle, false)
    publisher.onAcknowledgement(7, 1)
    assert.equal(publisher.idle, true)
  })

  it('in fixed-rate mode, sends only messages that are due, stamped with their due times', () => {
    const { publisher, sentTimes } = setUp(0, 100)
    publisher.pumpFixedRate(100, 100, 10, 1000)
    assert.equal(publisher.sent, 0)
    publisher.pumpFixedRate(101, 100, 10, 1000)
    publisher.pumpFixedRate(105, 100, 10, 1000)
    assert.deepEqual(sentTimes(), [100])
    publisher.pumpFixedRate(131, 100, 10, 1000)
    assert.deepEqual(sentTimes(), [100, 110, 120, 130])
  })

  it('stamps messages delayed by a blocked connection with their original due times', () => {
    const { connection, publisher, sentTimes } = setUp(0, 100)
    connection.blocked = true
    publisher.pumpFixedRate(150, 100, 10, 1000)
    assert.equal(publisher.sent, 0)
    connection.blocked = false
    publisher.pumpFixedRate(151, 100, 10, 1000)
    assert.deepEqual(sentTimes(), [100, 110, 120, 130, 140, 150])
  })

  it('sends nothing scheduled at or after the end time', () => {
    const { publisher } = setUp(0, 100)
    publisher.pumpFixedRate(5000, 0, 10, 100)
    assert.equal(publisher.sent, 10)
  })

  it('resumes sending after it gives up on outstanding QoS 0 deliveries, which count as lost', () => {
    const { ledger, publisher } = setUp(0, 4)
    publisher.pumpClosedLoop(1)
    publisher.writeOffOutstanding()
    assert.equal(publisher.idle, true)
    publisher.pumpClosedLoop(2)
    assert.equal(publisher.sent, 8)
    assert.equal(ledger.totals(8).lost, 8)
  })

  for (const [name, createLedger] of [
    ['SequenceLedger', () => new SequenceLedger(1, 1)],
    ['SharedLedger', () => new SharedLedger(1)],
  ] as const) {
    for (const late of [0, 2, 4]) {
      it(`keeps its window size when ${late} of 4 written-off messages arrive late, with a ${name}`, () => {
        const { ledger, publisher } = setUp(0, 4, createLedger())
        publisher.pumpClosedLoop(1)
        publisher.writeOffOutstanding()
        publisher.pumpClosedLoop(2)
        for (let sequence = 0; sequence < late; sequence++) ledger.deliver(0, 0, sequence)
        ledger.deliver(0, 0, 4)
        assert.equal(publisher.idle, false)
        publisher.pumpClosedLoop(3)
        assert.equal(publisher.sent, 9)
        for (let sequence = 5; sequence < 9; sequence++) ledger.deliver(0, 0, sequence)
        assert.equal(publisher.idle, true)
        assert.deepEqual(ledger.totals(9), { delivered: 5 + late, lost: 4 - late, duplicated: 0 })
      })
    }
  }
})
