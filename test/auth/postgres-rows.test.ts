import assert from 'node:assert/strict'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { DatabaseUser } from '../../src/auth/directory/listed-user.ts'
import { UserListeners } from '../../src/auth/directory/user-listeners.ts'
import { RowCache } from '../../src/auth/postgres/row-cache.ts'
import { silentLogger as logger } from '../support/silent-logger.ts'

describe('RowCache', () => {
  let clock: VirtualClock
  let queries: (readonly string[])[]
  let changed: string[]
  let rows: RowCache

  beforeEach(() => {
    clock = new VirtualClock()
    queries = []
    changed = []
    const find = async (names: readonly string[]): Promise<never[]> => {
      queries.push(names)
      return []
    }
    const listeners = new UserListeners()
    listeners.add({
      usernames: () => ['user-0'],
      onUsersChanged: async change => void changed.push(String(change.changed)),
    })
    const openLookup = async () => ({ find, close: () => undefined })
    rows = new RowCache({ clock, logger, random: new SeededRandom(1), openLookup }, listeners, 300_000)
  })

  it('batches a storm of logins ahead of background reads, and evicts only unused rows', async () => {
    const background = rows.reader.readEventually('background')
    const logins = Array.from({ length: 20_000 }, (_, i) => rows.reader.readNow(`user-${i}`))
    await Promise.all([background, ...logins, clock.advance(1)])
    assert.deepEqual([queries.length, queries.at(-1)], [41, ['background']])
    assert.deepEqual(
      ['user-0', 'user-1', 'user-19999'].map(name => rows.get(name) !== undefined),
      [true, false, true],
    )
  })

  it('rereads a row that was cached before a session migrated here', async () => {
    await Promise.all([rows.reader.readNow('ann'), clock.advance(1000)])
    await clock.advance(1000)
    const migrated = new DatabaseUser()
    assert.equal(rows.forSession('ann', migrated), undefined)
    await clock.advance(1000)
    assert.notEqual(rows.forSession('ann', migrated), undefined)
    assert.deepEqual([queries.length, changed], [2, ['ann']])
  })
})
