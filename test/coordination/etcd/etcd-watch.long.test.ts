import assert from 'node:assert/strict'
import { EtcdCoordinationStore } from '../../../coordination/etcd/etcd-coordination-store.ts'
import { SystemClock } from '../../../src/system/system-clock.ts'
import { SystemRandom } from '../../../src/system/system-random.ts'
import { startPrivateEtcd } from '../../support/private-etcd.ts'
import { silentLogger } from '../../support/silent-logger.ts'

describe('an etcd watch', function () {
  this.timeout(120_000)

  it('is not broken by the failure of a watch on an earlier connection', async () => {
    const etcd = await startPrivateEtcd()
    const ports = { clock: new SystemClock(), random: new SystemRandom(), logger: silentLogger }
    const store = await EtcdCoordinationStore.connect({ endpoints: [etcd.url], ...ports })
    /** Watches a key until its lease has expired, and returns how often the watch was started. */
    const startsUntilExpiry = async (key: string, ttlMs: number): Promise<number> => {
      const { leaseId } = await store.grantLease(ttlMs)
      await store.transact({
        compare: [],
        success: [{ type: 'put', key, value: Buffer.of(), leaseId }],
        failure: [],
      })
      let starts = 0
      await new Promise<void>(resolve =>
        store.watch(key, {
          onEvents: () => resolve(),
          onReset: entries => {
            starts++
            if (entries.length === 0) resolve()
          },
        }),
      )
      return starts
    }
    try {
      await startsUntilExpiry('/first', 2000)
      // The second timeout makes etcd3 replace its connection. The first watch stays on the old one until the next keepalive ping.
      await etcd.pause()
      for (let count = 0; count < 2; count++) await assert.rejects(store.get('/key'))
      etcd.resume()
      assert.equal(await startsUntilExpiry('/second', 25_000), 1)
    } finally {
      await store.close()
      await etcd.close()
    }
  })
})
