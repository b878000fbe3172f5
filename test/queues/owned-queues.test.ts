import assert from 'node:assert/strict'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { OwnedQueues, type OwnedQueuesPorts } from '../../src/queues/placement/owned-queues.ts'

describe('OwnedQueues', () => {
  for (const failing of ['owner lookup', 'claim'] as const)
    it(`retries after a failed ${failing} for a partition that it owns but has not stored, although another node is preferred`, async () => {
      let lookups = 0
      const claims: boolean[] = []
      const claimUnattended = (): Promise<boolean> => {
        const isClaimed = failing !== 'claim' || claims.length > 0
        claims.push(isClaimed)
        return Promise.resolve(isClaimed)
      }
      const ports = {
        nodeId: 'a',
        queues: { isKnown: true, parts: new Map([['q', { name: 'q' }]]) },
        // Rendezvous hashing ranks `b` first for `q`.
        candidates: () => ['a', 'b'],
        canOwn: () => true,
        sessions: { isServing: true, held: new Map(), establisher: { claimUnattended } },
        services: { ownership: { mayAcknowledge: () => true } },
        ownerOf: () =>
          ++lookups === 1 && failing === 'owner lookup'
            ? Promise.reject(new Error('store unavailable'))
            : Promise.resolve('a'),
      }
      const owned = new OwnedQueues(ports as unknown as OwnedQueuesPorts)
      for (let round = 0; round < 4; round++) {
        owned.reconcile()
        await nextTurn()
      }
      assert.deepEqual([lookups, claims], [2, failing === 'claim' ? [false, true] : [true]])
    })

  it('forgets that it has looked up the owner of a queue that is deleted', async () => {
    let lookups = 0
    const parts = new Map<string, object>()
    const ports = {
      nodeId: 'a',
      queues: { isKnown: true, parts },
      candidates: () => ['a', 'b'],
      canOwn: () => true,
      sessions: { isServing: true, held: new Map() },
      services: { ownership: { mayAcknowledge: () => true } },
      ownerOf: () => Promise.resolve(++lookups && 'b'),
    }
    const owned = new OwnedQueues(ports as unknown as OwnedQueuesPorts)
    for (const isDeclared of [true, true, false, true, true]) {
      if (isDeclared) parts.set('q', { name: 'q' })
      else parts.clear()
      owned.reconcile()
      await nextTurn()
    }
    assert.equal(lookups, 2)
  })
})
