import assert from 'node:assert/strict'
import { EtcdCoordinationStore } from '../../../coordination/etcd/etcd-coordination-store.ts'
import { GrapevineError } from '../../../core/errors.ts'
import type { CoordinationEvent } from '../../../core/ports/coordination-store.ts'
import { SystemClock } from '../../../src/system/system-clock.ts'
import { SystemRandom } from '../../../src/system/system-random.ts'
import { until } from '../../contract/harness.ts'
import {
  startLearner,
  startPrivateEtcd,
  startPrivateEtcdCluster,
  type PrivateEtcd,
  type PrivateEtcdCluster,
} from '../../support/private-etcd.ts'
import { RecordingLogger } from '../support/recording-logger.ts'
import { polling } from '../../support/polling.ts'

const time = { advance: (ms: number) => new Promise<void>(resolve => setTimeout(resolve, ms)) }

describe('an etcd endpoint that responds but cannot serve', function () {
  this.timeout(90_000)
  let logger: RecordingLogger
  let store: EtcdCoordinationStore

  beforeEach(() => {
    logger = new RecordingLogger()
  })

  const connect = async (...members: PrivateEtcd[]): Promise<void> => {
    const [clock, random, endpoints] = [new SystemClock(), new SystemRandom(), members.map(({ url }) => url)]
    store = await EtcdCoordinationStore.connect({ endpoints, clock, random, logger, timeoutMs: 3000 })
  }
  const put = async (key: string): Promise<string> => {
    const success = [{ type: 'put' as const, key, value: Buffer.from(key) }]
    const outcome = await store.transact({ compare: [], success, failure: [] })
    return outcome.outcome === 'done' ? 'done' : `${outcome.outcome}: ${outcome.reason}`
  }
  const putAtLast = (key: string): Promise<void> =>
    polling({ timeoutMs: 20_000 }).eventually(async () => assert.equal(await put(key), 'done'))
  const refused = (pattern: RegExp) => (error: unknown) => {
    assert.ok(error instanceof GrapevineError && error.code === 'ETCD_REFUSED', String(error))
    assert.match(error.message, pattern)
    return true
  }
  const passedOver = ({ url }: PrivateEtcd): string[] =>
    logger.lines.filter(line => line.includes('skipping an etcd endpoint') && line.includes(url))

  describe('because it is a learner', () => {
    let voter: PrivateEtcd
    let learner: PrivateEtcd

    before(async () => {
      voter = await startPrivateEtcd()
      learner = await startLearner(voter)
    })
    after(async () => {
      await learner.close()
      await voter.close()
    })

    it('is skipped for writes, watches, leases and range reads, and is logged once', async () => {
      await connect(learner, voter)
      assert.equal(await put('/learner/a'), 'done')
      const events: CoordinationEvent[] = []
      let isListed = false
      store.watch('/learner/', { onReset: () => (isListed = true), onEvents: told => events.push(...told) })
      await until(time, 'the watch has begun', () => isListed)
      assert.equal(await put('/learner/b'), 'done')
      await until(time, 'the event comes', () => events.length === 1)
      const { leaseId } = await store.grantLease(10_000)
      assert.equal(await store.keepAlive(leaseId), 'alive')
      assert.equal((await store.range('/learner/')).entries.length, 2)
      assert.equal(passedOver(learner).length, 1)
      assert.match(passedOver(learner)[0] ?? '', /is a learner.*etcdctl member promote/)
      await store.close()
    })

    it('does not keep the store from returning to a voting member that has restarted', async () => {
      await connect(voter, learner)
      await voter.kill()
      assert.match(await put('/learner/c'), /^(unavailable|unknown)/)
      await voter.restart()
      await putAtLast('/learner/d')
      await store.close()
    })

    it('makes connect fail with a suggested fix if it is the only endpoint', () =>
      assert.rejects(connect(learner), refused(/is a learner.*coordination\.etcd\.endpoints/)))
  })

  describe('because it belongs to another cluster', () => {
    let cluster: PrivateEtcdCluster
    let first: PrivateEtcd
    let second: PrivateEtcd
    let stranger: PrivateEtcd

    before(async () => {
      ;[cluster, stranger] = await Promise.all([startPrivateEtcdCluster(3), startPrivateEtcd()])
      ;[first, second] = cluster.members as [PrivateEtcd, PrivateEtcd]
    })
    after(() => Promise.all([cluster.close(), stranger.close()]))

    it('is skipped when the previous endpoint fails, and receives no writes', async () => {
      await connect(first, stranger, second)
      assert.equal(await put('/stranger/a'), 'done')
      await first.kill()
      await putAtLast('/stranger/b')
      await first.restart()
      assert.equal(passedOver(stranger).length, 1)
      assert.match(passedOver(stranger)[0] ?? '', /another etcd cluster.*coordination\.etcd\.endpoints/)
      await store.close()
      await connect(stranger)
      assert.deepEqual((await store.range('/stranger/')).entries, [])
      await store.close()
    })

    it('is skipped from the start, even if listed first, when most endpoints share a cluster', async () => {
      await connect(stranger, first, second)
      assert.equal(await put('/stranger/c'), 'done')
      assert.equal((await store.range('/stranger/')).entries.length, 3)
      await store.close()
    })

    it('makes connect fail if two clusters have equally many endpoints', () =>
      assert.rejects(
        connect(first, stranger),
        refused(/different etcd clusters \(http\S+ to \d+, http\S+ to \d+\); list the members of only one/),
      ))
  })
})
