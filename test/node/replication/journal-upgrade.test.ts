import assert from 'node:assert/strict'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { JOURNAL_VERSION } from '../../../core/ports/membership.ts'
import { JournalUpgrade } from '../../../src/node/replication/journal-upgrade.ts'
import { createLogger } from '../../../src/observability/logger.ts'
import { MemoryStore } from '../../../src/storage/memory-store.ts'
import { session, subscription } from '../../contract/session-journal-contract.ts'
import { sessionJournal } from '../../storage/harnesses.ts'

const SESSIONS = 250
const SELF = { nodeId: 'a', journalVersion: JOURNAL_VERSION }
const OLD = { nodeId: 'b' }
const UPGRADED = { ...OLD, journalVersion: JOURNAL_VERSION }

describe('JournalUpgrade', () => {
  it('converts to lists only when the last older member has upgraded, not while it is offline', async () => {
    const { upgrade, listsAfter, replication } = start([SELF, OLD])
    assert.deepEqual(replication.withheld, [])
    upgrade.update([SELF], [])
    assert.equal(await listsAfter(60_000), 0)
    upgrade.update([SELF, UPGRADED], [])
    assert.equal(await listsAfter(60_000), SESSIONS)
  })

  it('converts to lists when the last older member is retired', async () => {
    const { upgrade, listsAfter } = start([SELF, OLD])
    upgrade.update([SELF], ['b'])
    assert.equal(await listsAfter(60_000), SESSIONS)
  })

  it('withholds the replica from an older member that joins, until no list is left', async () => {
    const { upgrade, listsAfter, replication } = start([SELF])
    assert.equal(await listsAfter(1), SESSIONS)
    upgrade.update([SELF, OLD], [])
    for (let ms = 0; ms < 1000 && (await listsAfter(1)) > 0; ms++)
      assert.deepEqual(replication.withheld, ['b'])
    assert.equal(await listsAfter(100), 0)
    assert.deepEqual(replication.withheld, [])
  })

  it('does not withhold a replica that commits require', () => {
    const { upgrade, replication } = start([SELF])
    replication.isRequired = true
    upgrade.update([SELF, OLD], [])
    assert.deepEqual(replication.withheld, [])
  })
})

/** Starts with these members, then stores the sessions. */
function start(members: Parameters<JournalUpgrade['update']>[0]) {
  const clock = new VirtualClock()
  const store = new MemoryStore({ clock })
  const journal = sessionJournal(store)
  const replication = {
    isRequired: false,
    withheld: [] as readonly string[],
    withholdFrom(nodeIds: readonly string[]) {
      this.withheld = nodeIds
    },
  }
  const logger = createLogger({ level: 'error', format: 'json' })
  const upgrade = new JournalUpgrade(
    { clock, logger, journal, replication },
    { convertWatermarks: () => [].values() },
    false,
  )
  upgrade.update(members, [])
  for (let i = 0; i < SESSIONS; i++) {
    journal.putSession(session(`c${i}`))
    journal.putSubscription(`c${i}`, subscription('t'))
  }
  const listsAfter = async (ms: number): Promise<number> => {
    await clock.advance(ms)
    return (await store.page('session/', 'session0', 1000)).filter(([key]) => key.endsWith('##')).length
  }
  return { upgrade, listsAfter, replication }
}
