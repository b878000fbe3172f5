import assert from 'node:assert/strict'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import type { Delivery, QueueConsumer, QueueDeclaration } from '../../core/ports/queues.ts'
import { ConsumerAttachment } from '../../src/queues/consumers/consumer-attachment.ts'

describe('ConsumerAttachment', () => {
  for (const credit of [1, 10])
    for (const how of ['acknowledged', 'timed out'] as const)
      it(`grants revoked credit to the priority partition once messages using that credit are ${how} (credit ${credit})`, async () => {
        const clock = new VirtualClock()
        const shares = new Map<string, QueueConsumer>()
        const connect = (name: string, share: QueueConsumer): object => {
          shares.set(name, share)
          return { settle: () => undefined, creditChanged: () => share.creditConfirmed?.() }
        }
        const attachment = new ConsumerAttachment(
          { credit, deliver: () => true } as never,
          { clock, partitions: { connect } } as never,
        )
        const options = { inflightMax: 100, ackTopics: how === 'timed out', ackTimeoutMs: 2000 }
        attachment.setPartitions(
          ['remote', 'local'].map(id => ({ id, name: id, ...options }) as QueueDeclaration),
        )
        const remote = shares.get('remote') as QueueConsumer
        const local = shares.get('local') as QueueConsumer
        const fill = (queueId: string, share: QueueConsumer): Delivery[] =>
          Array.from({ length: share.credit }, (_, position) => {
            const delivery = { queueId, position } as Delivery
            share.deliver(delivery)
            return delivery
          })

        const held = fill('remote', remote)
        fill('local', local)
        remote.requestCredit?.(false)
        local.requestCredit?.(true)
        await clock.advance(1900)
        assert.deepEqual([remote.credit, local.credit], [0, credit - held.length])

        if (how === 'acknowledged') for (const delivery of held) attachment.settle(delivery, 'done')
        await clock.advance(250)
        assert.deepEqual([remote.credit, local.credit], [0, credit])
      })

  it('withholds the credit of messages from a removed partition until they are settled', () => {
    const shares = new Map<string, QueueConsumer>()
    const connect = (name: string, share: QueueConsumer): object => {
      shares.set(name, share)
      return { close: () => undefined, creditChanged: () => share.creditConfirmed?.() }
    }
    const attachment = new ConsumerAttachment(
      { credit: 10, deliver: () => true } as never,
      { clock: new VirtualClock(), partitions: { connect } } as never,
    )
    const delivery = { queueId: 'old', position: 0 } as Delivery
    attachment.setPartitions([{ id: 'old', name: 'old', inflightMax: 3 } as QueueDeclaration])
    shares.get('old')?.deliver(delivery)
    attachment.setPartitions([{ id: 'new', name: 'new', inflightMax: 3 } as QueueDeclaration])
    assert.equal(shares.get('new')?.credit, 2)
    attachment.settle(delivery, 'done')
    assert.equal(shares.get('new')?.credit, 3)
  })

  it('withholds the credit of messages from an earlier attachment until they time out (ackTopics)', async () => {
    const clock = new VirtualClock()
    let share = {} as QueueConsumer
    const connect = (_name: string, connected: QueueConsumer): object => {
      share = connected
      return { creditChanged: () => share.creditConfirmed?.() }
    }
    const attachment = new ConsumerAttachment(
      { credit: 10, deliver: () => true } as never,
      { clock, partitions: { connect } } as never,
    )
    attachment.setPartitions([
      { id: 'q', inflightMax: 3, ackTopics: true, ackTimeoutMs: 2000 } as QueueDeclaration,
    ])
    for (const position of [0, 1]) share.deliver({ queueId: 'q', position, needsTopicAck: true } as Delivery)
    share.detached?.()
    await clock.advance(1900)
    assert.equal(share.credit, 1)
    await clock.advance(400)
    assert.equal(share.credit, 3)
  })
})
