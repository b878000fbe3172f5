import assert from 'node:assert/strict'
import { EmbeddedCoordinationStore } from '../../coordination/embedded/embedded-coordination-store.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { readSettings } from '../../src/backup/cluster-settings.ts'
import { banSetting } from '../../src/bans/bans.ts'
import {
  NO_SETTINGS,
  seedSettings,
  updateSettings,
  type SavedSettings,
} from '../../src/managed-etcd/recovered-settings.ts'
import { ruleSetting } from '../../src/rules/rule-setting.ts'
import { MemoryStore } from '../../sim/ports/memory-store.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { SystemRandom } from '../../src/system/system-random.ts'

const keys = coordinationKeys('test')

/** A disk at `revision`, with one user and one ban that are named after it. */
function disk(revision: number, clusterId = 'former'): SavedSettings {
  const records = {
    [`${banSetting.prefix(keys)}client/${revision}`]: {},
    [ruleSetting.prefix(keys)]: { revision, rules: [] },
    [keys.directoryHead]: { id: 'id', sequence: revision, nonce: String(revision), parent: '', changes: [] },
    [`${keys.directory}users/${revision}`]: { fieldOfLaterRelease: true },
  }
  const settings = Object.entries(records).map(
    ([key, record]) => [key, Buffer.from(JSON.stringify(record))] as const,
  )
  return { clusterId, revision, settings, epoch: 1, isTrial: false }
}

const asText = (settings: SavedSettings['settings']) =>
  new Map(settings.map(([key, value]) => [key, Buffer.from(value).toString()]))

describe('the settings of a recovered etcd', () => {
  let store: EmbeddedCoordinationStore
  beforeEach(async () => {
    const clock = new SystemClock()
    store = await EmbeddedCoordinationStore.open({
      store: new MemoryStore({ clock }),
      clock,
      random: new SystemRandom(),
    })
  })
  afterEach(() => store.close())
  const stored = async () => asText(await readSettings(store, keys))

  it('come from the newest disk of the former cluster, including its deletions', async () => {
    await seedSettings(store, keys, disk(10))
    for (const other of [disk(20), disk(40), disk(30), disk(50, 'foreign')])
      await updateSettings(store, keys, other)
    assert.deepEqual(await stored(), asText(disk(40).settings))
  })

  it('come from a survivor if the founder had no data', async () => {
    await seedSettings(store, keys, NO_SETTINGS)
    assert.deepEqual(await updateSettings(store, keys, disk(10)), [])
    assert.deepEqual(await stored(), asText(disk(10).settings))
  })

  it('keep what was changed after the recovery, and gain the missing bans', async () => {
    await seedSettings(store, keys, disk(10))
    const success = disk(11).settings.map(([key, value]) => ({ type: 'put', key, value }) as const)
    await store.transact({ compare: [], success, failure: [] })
    const expected = (await stored()).set(`${banSetting.prefix(keys)}client/20`, '{}')
    assert.deepEqual(await updateSettings(store, keys, disk(20)), ['bans', 'rules', 'directory'])
    assert.deepEqual(await stored(), expected)
  })
})
