import assert from 'node:assert/strict'
import { Bans, banSetting } from '../../src/bans/bans.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { SimCoordinationService } from '../../sim/ports/sim-coordination-store.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import type { CoordinationOperation } from '../../core/ports/coordination-store.ts'
import { CutOffStore } from '../coordination/support/cut-off-store.ts'

describe('bans in a replaced coordination store', () => {
  const keys = coordinationKeys('test')
  let clock: VirtualClock
  let service: SimCoordinationService
  let nodes: { readonly store: CutOffStore; readonly bans: Bans }[]

  const settled = (work: Promise<unknown>): Promise<unknown> => Promise.all([work, clock.advance(2000)])
  const write = (...success: CoordinationOperation[]) =>
    settled(service.connect().transact({ compare: [], success, failure: [] }))
  const put = (key: string, text: string) => write({ type: 'put', key, value: Buffer.from(text) })
  const ban = (value: string, untilMs?: number) =>
    settled(nodes[0]!.bans.ban({ by: 'client', value, untilMs }))
  const lift = (value: string) => settled(nodes[0]!.bans.lift({ by: 'client', value }))
  const stored = () =>
    service.state
      .range(banSetting.prefix(keys))
      .map(({ key }) => key.slice(`${banSetting.prefix(keys)}client/`.length))
  const enforced = () =>
    nodes.map(({ bans }) =>
      bans
        .bans()
        .map(({ value }) => value)
        .sort(),
    )
  const reconnect = async (): Promise<void> => {
    for (const { store } of nodes) {
      store.moveTo(service.connect())
      store.setContact('open')
    }
    await clock.advance(2000)
  }

  beforeEach(async () => {
    clock = new VirtualClock()
    service = new SimCoordinationService(clock)
    await put(keys.epoch, '1')
    nodes = [0, 1].map(() => {
      const store = new CutOffStore(service.connect(), clock)
      const bans = new Bans({ store, keys, clock, disconnect() {} })
      bans.load()
      return { store, bans }
    })
    await ban('kept')
    await ban('lifted')
    await ban('expired', clock.wallNow() + 1000)
  })

  it('stay in force while the store is empty, and are written again in its new epoch', async () => {
    await lift('lifted')
    service = new SimCoordinationService(clock)
    await reconnect()
    assert.deepEqual([stored(), enforced()], [[], [['kept'], ['kept']]])
    await put(keys.epoch, '2')
    assert.deepEqual([stored(), enforced()], [['kept'], [['kept'], ['kept']]])
  })

  it('are written again in several transactions, and after a failed one', async () => {
    await settled(
      Promise.all(
        Array.from({ length: 200 }, (_, index) =>
          nodes[0]!.bans.ban({ by: 'client', value: `c${index}`, untilMs: undefined }),
        ),
      ),
    )
    service = new SimCoordinationService(clock)
    await reconnect()
    for (const { store } of nodes) store.setContact('cut')
    await put(keys.epoch, '2')
    await reconnect()
    assert.equal(stored().length, 202)
  })

  it('replace the shorter ban of a restored snapshot', async () => {
    service = new SimCoordinationService(clock)
    await put(keys.epoch, '1')
    await put(`${banSetting.prefix(keys)}client/kept`, '{"untilMs":1}')
    await reconnect()
    assert.deepEqual(enforced()[1], ['kept', 'lifted'])
    await put(keys.epoch, '2')
    assert.deepEqual(
      service.state.range(banSetting.prefix(keys)).map(({ value }) => Buffer.from(value).toString()),
      ['{"untilMs":null}', '{"untilMs":null}'],
    )
  })

  it('are written again after all keys of the cluster were deleted', async () => {
    await write(...service.state.range('/').map(({ key }) => ({ type: 'delete', key }) as const))
    await put(keys.epoch, '2')
    assert.deepEqual(stored(), ['kept', 'lifted'])
  })

  it('do not return if they were lifted while a watch was down, in the first epoch or a later one', async () => {
    for (const [value, left] of [
      ['lifted', ['kept']],
      ['kept', []],
    ] as const) {
      nodes[1]!.store.setContact('cut')
      await lift(value)
      await reconnect()
      assert.deepEqual(enforced(), [left, left])
      service = new SimCoordinationService(clock)
      await put(keys.epoch, value === 'lifted' ? '2' : '3')
      await reconnect()
      assert.deepEqual(stored(), left)
    }
  })

  it('do not return if they were lifted just before the store was lost', async () => {
    nodes[1]!.store.answerDelayMs = 900
    await Promise.all([nodes[0]!.bans.lift({ by: 'client', value: 'lifted' }), clock.advance(10)])
    service = new SimCoordinationService(clock)
    for (const { store } of nodes) store.moveTo(service.connect())
    await put(keys.epoch, '2')
    await clock.advance(5000)
    assert.deepEqual(stored(), ['kept'])
  })
})
