import assert from 'node:assert/strict'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { session } from '../../contract/session-journal-contract.ts'
import { sessionJournal } from '../../storage/harnesses.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

describe('Sessions that are loaded ahead of a promotion', () => {
  it('count expiry and the wait for a migration tail from the promotion', async () => {
    const clock = new VirtualClock()
    const store = new MemoryStore({ clock })
    const journal = sessionJournal(store)
    const tails = [{ from: 'old', token: { epoch: 1, revision: 1 }, position: 0 }]
    journal.putSession({ ...session('connected'), disconnectedAtMs: undefined })
    journal.putSession({ ...session('offline'), disconnectedAtMs: 5 })
    journal.putSession({ ...session('migrated'), disconnectedAtMs: undefined, tails })
    await clock.advance(1)

    const harness = new MqttHarness({}, store)
    const { broker } = harness
    const { held } = broker.sessions
    let offlineSinceMs: number | undefined
    await broker.restore(async () => {
      offlineSinceMs = held.get('offline')?.disconnectedAtMs
      await harness.clock.advance(5000)
    })
    assert.equal(offlineSinceMs, 5)
    assert.equal(held.get('connected')?.disconnectedAtMs, broker.timeline.now())
    assert.deepEqual(held.get('migrated')?.tails, tails)
    assert.equal(broker.stats.tailsLate, 0)
  })
})
