import assert from 'node:assert/strict'
import { brokerMessage } from '../../../src/mqtt/own-publications.ts'
import { DeliveryQueue } from '../../../src/mqtt/session/delivery-queue.ts'

describe('DeliveryQueue.openFrom', () => {
  /** Inserts three messages where `openFrom` says, for the reserved range of positions 10 and 11. Returns their positions. */
  const insertThree = (queue: DeliveryQueue): number[] =>
    ['a', 'b', 'c'].map(text => {
      const position = queue.openFrom(10, 12)
      const publication = brokerMessage('t', text, 1, false)
      const flags = { retain: false, duplicate: false }
      queue.insert({ position, publication, qos: 1, subscriptionIdentifiers: [], storeSequence: 0, ...flags })
      return position
    })

  it('skips an occupied position after the reserved range is full', () => {
    const queue = new DeliveryQueue({ messages: 0, bytes: 0, inflightBytes: 0 }, 100)
    const publication = brokerMessage('t', 'x', 1, false)
    queue.addStored({ position: 12, publication, qos: 1, retain: false, subscriptionIdentifiers: [] })
    assert.deepEqual(insertThree(queue), [10, 11, 13])
  })

  it('gives each message its own position after delivery has passed the reserved range', () => {
    const queue = new DeliveryQueue({ messages: 0, bytes: 0, inflightBytes: 0 }, 100)
    queue.pass(50)
    assert.deepEqual(insertThree(queue), [51, 52, 53])
  })
})
