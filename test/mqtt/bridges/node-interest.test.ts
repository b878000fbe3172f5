import assert from 'node:assert/strict'
import type { QueueDeclaration } from '../../../core/ports/queues.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { NodeInterest } from '../../../src/mqtt/bridges/node-interest.ts'

describe('the interest summary for linked clusters', () => {
  it("discloses no filter of a tenant's subscriptions or queues", () => {
    const queues: Partial<QueueDeclaration>[] = [
      { name: 'orders', filters: ['orders/#'] },
      { name: 'acme:orders', filters: ['private/#'] },
    ]
    const interest = new NodeInterest(
      {
        clock: new VirtualClock(),
        index: { filters: () => ['$tenant/acme/own'], groups: () => [], hasSubscriber: () => false },
        queues: () => queues as QueueDeclaration[],
        isClusterComplete: () => true,
      },
      undefined,
    )
    assert.equal(interest.encoded, '["orders/#"]')
  })
})
