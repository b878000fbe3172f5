import assert from 'node:assert/strict'
import type { StagedOrigin, StoredSession } from '../../../core/ports/storage/session-journal.ts'
import { StagedSession } from '../../../src/mqtt/migration/staged-session.ts'

describe('A staged session (stored by its new owner before the migration is committed)', () => {
  it('is restored with 500,000 queued messages, more than the argument limit of a function call', () => {
    const token = { epoch: 1, revision: 1 }
    const stored: StoredSession = {
      session: { clientId: 'a', token, expiryIntervalSeconds: 60, disconnectedAtMs: 0 },
      queue: Array.from({ length: 500_000 }, (_, position) => ({ position, isReleased: true })),
      subscriptions: [],
      received: [],
      known: [],
      will: undefined,
    }
    assert.equal(StagedSession.restore(stored, {} as StagedOrigin, 10).queue.length, 500_000)
  })
})
