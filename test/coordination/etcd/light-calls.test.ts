import assert from 'node:assert/strict'
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { EtcdCoordinationStore } from '../../../coordination/etcd/etcd-coordination-store.ts'
import { LeaseThread } from '../../../coordination/etcd/lease-thread.ts'
import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { postponesFailover, RestartNotice } from '../../../coordination/replication/restart-notice.ts'
import { configSchema } from '../../../src/config/schema.ts'
import type { LeaseRenewal } from '../../../core/ports/lease-standby.ts'
import { writeEarlyRestartNotice } from '../../../src/node/wiring/early-restart-notice.ts'
import { SystemClock } from '../../../src/system/system-clock.ts'
import { SystemRandom } from '../../../src/system/system-random.ts'
import { FaultProxy } from '../../support/fault-proxy.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../../support/private-etcd.ts'
import { silentLogger as logger } from '../../support/silent-logger.ts'

describe('Calls to a real etcd that bypass the etcd3 client library', function () {
  this.timeout(60_000)
  const clock = new SystemClock()
  let etcd: PrivateEtcd
  let store: EtcdCoordinationStore

  before(async () => {
    etcd = await startPrivateEtcd()
    store = await EtcdCoordinationStore.connect({
      endpoints: [etcd.url],
      clock,
      random: new SystemRandom(),
      logger,
    })
  })
  after(async () => {
    await store.close()
    await etcd.close()
  })

  describe('the lease renewal thread', () => {
    const nextRenewal = (): Promise<LeaseRenewal> =>
      new Promise(resolve => store.leaseStandby.onRenewed(resolve))
    const blockEventLoop = (ms: number): unknown =>
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)

    it('renews the lease while the event loop is blocked, but only for the configured time', async () => {
      const { leaseId } = await store.grantLease(600_000)
      const cover = { leaseId, firstInMs: 0, intervalMs: 50 }
      const renewals: LeaseRenewal[] = []
      store.leaseStandby.onRenewed(renewal => renewals.push(renewal))
      store.leaseStandby.cover({ ...cover, forMs: 60_000 })
      for (let turn = 0; renewals.length === 0 && turn < 1000; turn++) {
        blockEventLoop(50)
        store.leaseStandby.poll()
      }
      assert.notEqual(renewals.length, 0)

      const other = await store.grantLease(600_000)
      store.leaseStandby.cover({ ...cover, leaseId: other.leaseId, forMs: 200 })
      const endMs = clock.now() + 200
      blockEventLoop(700)
      store.leaseStandby.poll()
      const late = renewals.filter(renewal => renewal.leaseId === other.leaseId && renewal.sentMs > endMs)
      assert.deepEqual(late, [])
    })

    it('renews over one connection, and replaces it when it breaks', async () => {
      const proxy = await FaultProxy.start(Number(new URL(etcd.url).port))
      const target = { url: `http://127.0.0.1:${proxy.port}`, tls: undefined }
      const thread = new LeaseThread({ clock, logger, target: () => target })
      const { leaseId } = await store.grantLease(600_000)
      const renew = (intervalMs: number): Promise<LeaseRenewal> =>
        new Promise(resolve => {
          thread.onRenewed(resolve)
          thread.cover({ leaseId, firstInMs: 0, intervalMs, forMs: 60_000 })
        })
      try {
        for (let count = 0; count < 3; count++) await renew(60_000)
        assert.equal(proxy.acceptedCount, 1)
        proxy.setDown(true)
        proxy.setDown(false)
        await renew(200)
        assert.ok(proxy.acceptedCount > 1)
      } finally {
        await thread.close()
        await proxy.close()
      }
    })

    it('does not report an expired lease as renewed', async () => {
      const [expired, alive] = [await store.grantLease(600_000), await store.grantLease(600_000)]
      await store.revokeLease(expired.leaseId)
      const reported: string[] = []
      store.leaseStandby.onRenewed(({ leaseId }) => reported.push(leaseId))
      store.leaseStandby.cover({ leaseId: expired.leaseId, firstInMs: 0, intervalMs: 50, forMs: 200 })
      blockEventLoop(400)
      store.leaseStandby.poll()
      assert.ok(!reported.includes(expired.leaseId))
      store.leaseStandby.cover({ leaseId: alive.leaseId, firstInMs: 0, intervalMs: 500, forMs: 60_000 })
      while ((await nextRenewal()).leaseId !== alive.leaseId);
      store.leaseStandby.cover(undefined)
    })
  })

  describe('the restart notice that a node writes early in its startup', () => {
    const keys = coordinationKeys('test')
    let dataDir: string

    beforeEach(async () => (dataDir = await mkdtemp(join(tmpdir(), 'grapevine-notice-'))))
    afterEach(() => rm(dataDir, { recursive: true }))

    async function noticeAfterStart(id: string): ReturnType<EtcdCoordinationStore['get']> {
      await writeEarlyRestartNotice(
        configSchema.parse({
          node: { id, cluster: 'test', dataDir },
          coordination: { store: 'etcd', etcd: { endpoints: [etcd.url] } },
          auth: { anonymous: true },
        }),
      )
      return store.get(keys.restarting(id))
    }

    it('postpones failover, and is not extended by further starts', async () => {
      await mkdir(join(dataDir, 'store'))
      const { entry } = await noticeAfterStart('a')
      assert.ok(postponesFailover(entry))
      assert.deepEqual((await noticeAfterStart('a')).entry, entry)
    })

    it('is not written by a node with an empty data directory', async () => {
      assert.equal((await noticeAfterStart('b')).entry, undefined)
    })

    it('is deleted later in the startup (announceStart) if no replica record names the disk of the node', async () => {
      await mkdir(join(dataDir, 'store'))
      assert.ok((await noticeAfterStart('c')).entry)
      await new RestartNotice({ store, clock, logger, keys }, 60_000).announceStart('c', 'a disk', () => 0)
      assert.equal((await store.get(keys.restarting('c'))).entry, undefined)
    })
  })
})
