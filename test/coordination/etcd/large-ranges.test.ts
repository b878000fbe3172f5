import assert from 'node:assert/strict'
import { EtcdCoordinationStore } from '../../../coordination/etcd/etcd-coordination-store.ts'
import type { CoordinationEntry, CoordinationOperation } from '../../../core/ports/coordination-store.ts'
import { SystemClock } from '../../../src/system/system-clock.ts'
import { SystemRandom } from '../../../src/system/system-random.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../../support/private-etcd.ts'
import { RecordingLogger } from '../support/recording-logger.ts'

describe('a large etcd range', function () {
  this.timeout(90_000)
  let etcd: PrivateEtcd
  let store: EtcdCoordinationStore

  before(async () => {
    etcd = await startPrivateEtcd({ flags: ['--unsafe-no-fsync'] })
    const [clock, random, logger] = [new SystemClock(), new SystemRandom(), new RecordingLogger()]
    store = await EtcdCoordinationStore.connect({ endpoints: [etcd.url], clock, random, logger })
  })
  after(async () => {
    await store.close()
    await etcd.close()
  })

  const write = async (...success: CoordinationOperation[]): Promise<void> => {
    const outcome = await store.transact({ compare: [], success, failure: [] })
    assert.ok(outcome.outcome === 'done', JSON.stringify(outcome))
  }
  async function fill(prefix: string, count: number, value: Uint8Array): Promise<void> {
    for (let i = 0; i < count; i += 100) {
      const keys = Array.from({ length: Math.min(100, count - i) }, (_, at) => keyOf(prefix, i + at))
      await write(...keys.map(key => ({ type: 'put' as const, key, value })))
    }
  }
  const keyOf = (prefix: string, i: number): string => prefix + String(i).padStart(6, '0')
  const assertWhole = (entries: readonly CoordinationEntry[], prefix: string, count: number): void => {
    assert.equal(entries.length, count)
    entries.forEach(({ key }, i) => assert.equal(key, keyOf(prefix, i)))
  }

  it('is read in full when it exceeds the message size limit: 17,000 wills of 4 KiB', async () => {
    const value = new Uint8Array(4096).fill(7)
    await fill('/wills/', 17_000, value)
    const { entries } = await store.range('/wills/')
    assertWhole(entries, '/wills/', 17_000)
    assert.deepEqual(new Uint8Array(entries.at(-1)?.value ?? []), value)
  })

  it('is delivered in full as the initial state of a watch', async () => {
    const entries = await new Promise<readonly CoordinationEntry[]>(resolve => {
      const watch = store.watch('/wills/', {
        onReset: listed => {
          watch.close()
          resolve(listed)
        },
        onEvents: () => {},
      })
    })
    assertWhole(entries, '/wills/', 17_000)
  })

  it('is read at one revision despite concurrent writes: 30,000 keys', async () => {
    await fill('/keys/', 30_000, new Uint8Array([1]))
    // One key keeps moving between the two ends of the range, so a read across revisions could see it twice or not at all.
    const [first, last] = ['/keys/!', '/keys/~']
    await write({ type: 'put', key: first, value: new Uint8Array() })
    let isReading = true
    const wandering = (async () => {
      for (let at = first; isReading; at = at === first ? last : first) {
        const to = at === first ? last : first
        await write({ type: 'delete', key: at }, { type: 'put', key: to, value: new Uint8Array() })
      }
    })()
    for (let i = 0; i < 5; i++) {
      const { entries, revision } = await store.range('/keys/')
      assert.equal(entries.length, 30_001)
      const [wanderer] = entries.filter(({ key }) => key === first || key === last)
      assert.equal(wanderer?.modRevision, revision)
    }
    isReading = false
    await wandering
  })

  it('is read in full while the history is compacted concurrently', async () => {
    let isReading = true
    const forgetting = (async () => {
      for (let i = 0; isReading; i++) {
        if (i < 2) {
          await write({ type: 'put', key: '/other', value: new Uint8Array() })
          await store.compact((await store.get('/other')).revision)
        } else await store.get('/other')
      }
    })()
    const { entries } = await store.range('/keys/')
    isReading = false
    await forgetting
    assert.equal(entries.length, 30_001)
  })
})
