import assert from 'node:assert/strict'
import { EtcdCoordinationStore } from '../../../coordination/etcd/etcd-coordination-store.ts'
import { QuotaGuard } from '../../../coordination/mode/quota-guard.ts'
import { StoreSize } from '../../../coordination/store/store-size.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { SystemClock } from '../../../src/system/system-clock.ts'
import { SystemRandom } from '../../../src/system/system-random.ts'
import { eventually } from '../../support/polling.ts'
import { startPrivateEtcd } from '../../support/private-etcd.ts'
import { silentLogger as logger } from '../../support/silent-logger.ts'

describe('QuotaGuard on etcd', () => {
  it('resumes after a compaction although nothing else writes', async () => {
    const etcd = await startPrivateEtcd()
    const random = new SystemRandom()
    const options = {
      endpoints: [etcd.url],
      clock: new SystemClock(),
      random,
      logger,
      quotaBytes: 4 * 2 ** 20,
    }
    const store = await EtcdCoordinationStore.connect(options)
    const clock = new VirtualClock()
    const storeSize = new StoreSize(store, { clock, random, logger })
    const member = { memberCount: () => 1, forecastBytes: () => 0, onChanged() {} }
    const guard = new QuotaGuard({ store, clock, logger, storeSize, ...member })
    const untilPaused = (isPaused: boolean) =>
      eventually(async () => {
        await storeSize.refresh()
        await clock.advance(10_000)
        assert.equal(guard.pauseReason !== undefined, isPaused)
      })
    try {
      guard.start()
      const success = [{ type: 'put', key: '/history', value: new Uint8Array(30_000) }] as const
      for (let count = 0; count < 100; count++) await store.transact({ compare: [], success, failure: [] })
      await untilPaused(true)
      await store.compact((await store.get('/history')).revision)
      await untilPaused(false)
    } finally {
      await store.close()
      await etcd.close()
    }
  })
})
