import assert from 'node:assert/strict'
import { MemoryStore } from '../../sim/ports/memory-store.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { detachFromRevisions } from '../../src/data-tools/stored-sessions.ts'
import { JournalWriter } from '../../src/storage/journal-writer.ts'
import { CLEAN_WILLS_PREFIX, storeCleanWillJournal } from '../../src/storage/store-clean-will-journal.ts'

describe('The journal of clean sessions’ wills', () => {
  let clock: VirtualClock
  let store: MemoryStore

  /** Returns the client id, user name and will topic of each row that `clear` finds. */
  async function clear(): Promise<string[]> {
    const found: string[] = []
    await clock.advance(1)
    await storeCleanWillJournal(new JournalWriter(store)).clear(({ clientId, username }, { publication }) =>
      found.push(`${clientId} ${username} ${publication.topic}`),
    )
    return found
  }

  beforeEach(() => {
    clock = new VirtualClock()
    store = new MemoryStore({ clock, entries: new Map() })
    const journal = storeCleanWillJournal(new JournalWriter(store))
    for (const clientId of ['a', 'gone', 'ü/b']) {
      const token = { epoch: 1, revision: 7 }
      const publication = {
        topic: `w/${clientId}`,
        payload: Buffer.from('offline'),
        qos: 1 as const,
        retain: false,
        properties: undefined,
        expiresAtMs: undefined,
        publisher: clientId,
        id: undefined,
      }
      journal.put(
        { clientId, token, expiryIntervalSeconds: 0, disconnectedAtMs: undefined, username: 'fleet' },
        { publication, messageExpirySeconds: undefined, delaySeconds: 0 },
      )
    }
    journal.delete('gone')
  })

  it('returns each will once, with its identity', async () => {
    assert.deepEqual(await clear(), ['a fleet w/a', 'ü/b fleet w/ü/b'])
    assert.deepEqual(await clear(), [])
  })

  it('skips a damaged row', async () => {
    store.append([{ type: 'put', key: `${CLEAN_WILLS_PREFIX}a`, value: Uint8Array.of(1, 2) }])
    assert.deepEqual(await clear(), ['ü/b fleet w/ü/b'])
  })

  it('is emptied by an import into another cluster, where its tokens could outrank valid ones', async () => {
    await clock.advance(1)
    await Promise.all([detachFromRevisions(store), clock.advance(100)])
    assert.deepEqual(await clear(), [])
  })
})
