import assert from 'node:assert/strict'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { upgradeJournal } from '../../../src/node/replication/journal-upgrade.ts'
import { createLogger } from '../../../src/observability/logger.ts'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { encodeSubscription } from '../../../src/storage/session-record-codec.ts'
import { loaded, session, subscription } from '../../contract/session-journal-contract.ts'
import { sessionJournal } from '../../storage/harnesses.ts'

const SESSIONS = 250

describe('upgradeJournal', () => {
  it('converts the subscription rows of release 0.2.0 to lists, in slices and after a delay', async () => {
    const clock = new VirtualClock()
    const store = new MemoryStore({ clock })
    const listsAfter = async (ms: number): Promise<number> => {
      await clock.advance(ms)
      return (await store.page('session/', 'session0', 1000)).filter(([key]) => key.endsWith('##')).length
    }
    const earlier = sessionJournal(store)
    for (let i = 0; i < SESSIONS; i++) {
      earlier.putSession(session(`c${i}`))
      const key = `session/c${i}/1/t`
      store.append([{ type: 'put', key, value: encodeSubscription(key, subscription('t')) }])
    }
    await clock.advance(1)
    const journal = sessionJournal(store)
    await loaded(journal)
    const logger = createLogger({ level: 'error', format: 'json' })
    upgradeJournal({ clock, logger, journal }, { convertWatermarks: () => [].values() })
    assert.deepEqual(
      [await listsAfter(9990), await listsAfter(20), await listsAfter(100)],
      [0, 100, SESSIONS],
    )
  })
})
