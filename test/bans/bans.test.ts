import assert from 'node:assert/strict'
import { Bans, banSetting } from '../../src/bans/bans.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { SimCoordinationService } from '../../sim/ports/sim-coordination-store.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { CutOffStore } from '../coordination/support/cut-off-store.ts'

describe('Bans', () => {
  it('deletes expired bans when it adds one, except those that another node has renewed', async () => {
    const clock = new VirtualClock()
    const service = new SimCoordinationService(clock)
    const keys = coordinationKeys('test')
    const store = new CutOffStore(service.connect(), clock)
    const lagging = new Bans({ store, keys, clock, disconnect() {} })
    const other = new Bans({ store: service.connect(), keys, clock, disconnect() {} })
    lagging.load()
    const ban = async (node: Bans, value: string, untilMs?: number): Promise<void> => {
      await Promise.all([node.ban({ by: 'client', value, untilMs }), clock.advance(10)])
    }
    await ban(other, 'renewed', clock.wallNow() + 1000)
    await ban(other, 'expired', clock.wallNow() + 1000)
    store.silenceWatches()
    await ban(other, 'renewed')
    await clock.advance(2000)
    await ban(lagging, 'new')
    assert.deepEqual(
      service.state
        .range(banSetting.prefix(keys))
        .map(({ key }) => key.slice(banSetting.prefix(keys).length)),
      ['client/new', 'client/renewed'],
    )
  })
})
