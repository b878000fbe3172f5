import assert from 'node:assert/strict'
import { deleteRetained } from '../../src/admin/retained-deletion.ts'
import type { MessageControl, PublishOutcome } from '../../src/schemas/admin/message-control.ts'

describe('deleting an endless retained subtree', () => {
  const message = { topic: 'a/b', qos: 1, bytes: 1, publishedAtMs: 0, expiresAtMs: undefined } as const
  const page = () => ({ items: [message, message], next: 'more' })
  const deleteWith = (publish: MessageControl['publish']) =>
    deleteRetained(
      { publish, retained: page, moreRetained: page, retainedAt: () => Promise.resolve(undefined) },
      { filter: 'a/#', dryRun: false },
    )

  it('publishes one batch per event loop turn, and responds with a cursor', async () => {
    let inTurn = 0
    const progress = await deleteWith((_message, isDeletion) => {
      assert.ok(isDeletion, 'a rule could redirect the deletion to another topic')
      assert.ok(++inTurn <= 2)
      setImmediate(() => (inTurn = 0))
      return Promise.resolve('accepted')
    })
    assert.partialDeepStrictEqual(progress, { next: 'more', outcome: 'accepted' })
  })

  for (const [outcome, count] of [
    ['under-way', 2],
    ['not-serving', 0],
  ] satisfies [PublishOutcome, number][])
    it(`stops after a batch that is ${outcome}`, async () => {
      assert.deepEqual(await deleteWith(() => Promise.resolve(outcome)), { count, next: 'more', outcome })
    })
})
