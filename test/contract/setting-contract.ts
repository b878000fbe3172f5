import assert from 'node:assert/strict'
import type { CoordinationContext } from '../../coordination/coordination-context.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import type { StorePage } from '../../core/ports/storage/store.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { SimCoordinationService } from '../../sim/ports/sim-coordination-store.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { importSettings, readSettings } from '../../src/backup/cluster-settings.ts'
import { seedSettings, updateSettings } from '../../src/managed-etcd/recovered-settings.ts'
import { CutOffStore } from '../coordination/support/cut-off-store.ts'
import { silentLogger } from '../support/silent-logger.ts'

/** One node's view of a kind of setting, as a set of named items. */
interface SettingNode {
  add(name: string): Promise<unknown>
  remove(name: string): Promise<unknown>
  names(): readonly string[]
  close(): void
}

type StartSetting = (context: CoordinationContext) => SettingNode | Promise<SettingNode>

/** The behaviour of every kind of cluster setting that nodes cache and repair. */
export function settingContract(kind: string, start: StartSetting): void {
  describe(`the cluster setting "${kind}"`, () => {
    const keys = coordinationKeys('test')
    let clock: VirtualClock
    let random: SeededRandom
    let service: SimCoordinationService
    let first: SettingNode & { readonly store: CutOffStore }
    let second: typeof first

    const settled = async <T>(work: T | Promise<T>): Promise<T> =>
      (await Promise.all([work, clock.advance(5000)]))[0]
    const put = (page: StorePage) => {
      const success = page.map(([key, value]) => ({ type: 'put', key, value }) as const)
      return settled(service.connect().transact({ compare: [], success, failure: [] }))
    }
    const setEpoch = (epoch: number) => put([[keys.epoch, Buffer.from(String(epoch))]])
    const backUp = () => settled(readSettings(service.connect(), keys))
    const restore = (settings: StorePage) => importSettings(service.connect(), keys, settings)

    async function startNode(): Promise<typeof first> {
      const store = new CutOffStore(service.connect(), clock)
      return {
        store,
        ...(await settled(start({ store, keys, clock, random, logger: silentLogger, nodeId: 'node' }))),
      }
    }

    async function replaceStore(settings: StorePage): Promise<void> {
      service = new SimCoordinationService(clock)
      await put(settings)
      for (const { store } of [first, second]) store.moveTo(service.connect())
    }

    /** Returns the items that a starting node finds. */
    async function stored(): Promise<string[]> {
      const node = await startNode()
      node.close()
      return node.names().toSorted()
    }

    function assertCached(...names: string[]): void {
      for (const node of [first, second]) assert.deepEqual(node.names().toSorted(), names)
    }

    async function assertEverywhere(...names: string[]): Promise<void> {
      assert.deepEqual(await stored(), names)
      assertCached(...names)
    }

    beforeEach(async () => {
      clock = new VirtualClock()
      random = new SeededRandom(1)
      service = new SimCoordinationService(clock)
      await setEpoch(1)
      first = await startNode()
      second = await startNode()
      await settled(first.add('a'))
    })

    it('propagates additions and removals', async () => {
      await assertEverywhere('a')
      await settled(second.add('b'))
      await settled(second.remove('a'))
      await assertEverywhere('b')
    })

    it('applies a write on its own node without waiting for the watch', async () => {
      first.store.silenceWatches()
      await settled(first.add('b'))
      await settled(first.remove('a'))
      assertCached('b')
    })

    it('loses no write of concurrent writers', async () => {
      await settled(Promise.all([first.add('b'), second.add('c'), first.add('d'), second.remove('a')]))
      await assertEverywhere('b', 'c', 'd')
    })

    it('catches up after a broken watch, and does not undo a removal that it missed', async () => {
      second.store.setContact('cut')
      await settled(first.add('b'))
      await settled(first.remove('a'))
      second.store.setContact('open')
      await assertEverywhere('b')
    })

    it('stays in effect while the store is empty, and is written back without removed items', async () => {
      await settled(first.add('b'))
      await settled(first.remove('b'))
      await replaceStore([])
      await clock.advance(5000)
      assertCached('a')
      await setEpoch(2)
      await assertEverywhere('a')
    })

    it('is written back if the node reads the new epoch before its watch has reached the new store', async () => {
      second.close()
      const get = first.store.get.bind(first.store)
      first.store.get = key => (key === keys.epoch ? Promise.reject(new Error('no leader')) : get(key))
      await settled(first.add('b'))
      service = new SimCoordinationService(clock)
      const replacement = service.connect()
      await setEpoch(2)
      const watch = first.store.watch.bind(first.store)
      first.store.get = key => replacement.get(key)
      first.store.watch = (prefix, watcher) => {
        first.store.moveTo(replacement)
        return watch(prefix, watcher)
      }
      await clock.advance(1000)
      first.store.watch = watch
      first.store.moveTo(service.connect())
      assert.deepEqual(await stored(), ['a', 'b'])
    })

    it('is written back after all keys were deleted under a running watch', async () => {
      const success = service.state.range('/').map(({ key }) => ({ type: 'delete', key }) as const)
      await settled(service.connect().transact({ compare: [], success, failure: [] }))
      await setEpoch(2)
      await assertEverywhere('a')
    })

    it('is written back to a store that was restored from an older snapshot', async () => {
      const snapshot = await backUp()
      await settled(first.add('b'))
      await replaceStore([...snapshot, [keys.epoch, Buffer.from('1')]])
      await clock.advance(5000)
      assertCached('a', 'b')
      await setEpoch(2)
      await assertEverywhere('a', 'b')
    })

    for (const isClosed of [false, true])
      it(isClosed ? 'stops repairing when it is closed' : 'retries a repair that failed', async () => {
        second.close()
        const transact = first.store.transact.bind(first.store)
        first.store.transact = () => Promise.resolve({ outcome: 'unavailable', reason: 'no leader' })
        await replaceStore([])
        await setEpoch(2)
        assert.deepEqual(await stored(), [])
        if (isClosed) first.close()
        first.store.transact = transact
        assert.deepEqual(await stored(), isClosed ? [] : ['a'])
      })

    it('stays in effect and writable if its records are corrupted', async () => {
      await put((await backUp()).map(([key]) => [key, Buffer.from('{corrupt')]))
      assertCached('a')
      await settled(second.add('b'))
      assertCached('a', 'b')
    })

    it('is restored from a backup byte for byte', async () => {
      const backup = await backUp()
      service = new SimCoordinationService(clock)
      await settled(restore(backup))
      const asText = (page: StorePage) => page.map(([key, value]) => [key, Buffer.from(value).toString()])
      assert.deepEqual(asText(await backUp()), asText(backup))
      assert.deepEqual(await stored(), ['a'])
    })

    it('is not rolled back by restoring an older backup', async () => {
      const backup = await backUp()
      await settled(first.add('b'))
      const { revision } = service.state
      await settled(restore(backup))
      assert.equal(service.state.revision, revision)
    })

    it('comes from the newest disk in a forced recovery of etcd', async () => {
      const disk = async () => ({
        settings: await backUp(),
        revision: service.state.revision,
        epoch: 1,
        isTrial: false,
      })
      const older = await disk()
      await settled(first.add('b'))
      await settled(first.remove('a'))
      const newer = await disk()
      service = new SimCoordinationService(clock)
      await settled(seedSettings(service.connect(), keys, older))
      assert.deepEqual(await stored(), ['a'])
      assert.deepEqual(await settled(updateSettings(service.connect(), keys, newer)), [])
      assert.deepEqual(await stored(), ['b'])
    })
  })
}
