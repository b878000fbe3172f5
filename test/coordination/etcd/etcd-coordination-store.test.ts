import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { setTimeout as delay } from 'node:timers/promises'
import { promisify } from 'node:util'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { EtcdCoordinationStore } from '../../../coordination/etcd/etcd-coordination-store.ts'
import { EtcdEndpoints } from '../../../coordination/etcd/etcd-endpoints.ts'
import { BrokenWatches } from '../../../coordination/etcd/broken-watches.ts'
import { EtcdWatch } from '../../../coordination/etcd/etcd-watch.ts'
import { GrapevineError } from '../../../core/errors.ts'
import type { CoordinationEvent, CoordinationOutcome } from '../../../core/ports/coordination-store.ts'
import { SystemClock } from '../../../src/system/system-clock.ts'
import { SystemRandom } from '../../../src/system/system-random.ts'
import { coordinationStoreContract } from '../../contract/coordination-store-contract.ts'
import { FaultProxy } from '../../support/fault-proxy.ts'
import { until } from '../../support/polling.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../../support/private-etcd.ts'
import { refusingPort, type RefusingPort } from '../../support/refusing-port.ts'
import { RecordingLogger } from '../support/recording-logger.ts'

describe('EtcdCoordinationStore on a real etcd', function () {
  this.timeout(60_000)
  let etcd: PrivateEtcd
  let down: [RefusingPort, RefusingPort]

  before(async () => {
    etcd = await startPrivateEtcd()
    down = [await refusingPort(), await refusingPort()]
  })
  after(() => etcd.close())
  after(() => down.forEach(port => port.close()))

  const connect = (
    timeoutMs = 3000,
    endpoints = [etcd.url],
    logger = new RecordingLogger(),
  ): Promise<EtcdCoordinationStore> =>
    EtcdCoordinationStore.connect({
      endpoints,
      clock: new SystemClock(),
      random: new SystemRandom(),
      logger,
      timeoutMs,
    })
  const sleep = (ms: number): Promise<void> => new Promise(resolve => setTimeout(resolve, ms))
  const put = (store: EtcdCoordinationStore, key: string): Promise<CoordinationOutcome> =>
    store.transact({ compare: [], success: [{ type: 'put', key, value: new Uint8Array([1]) }], failure: [] })

  coordinationStoreContract('EtcdCoordinationStore', async () => {
    const subject = await connect()
    const { entries } = await subject.range('/contract/')
    for (let i = 0; i < entries.length; i += 100) {
      const success = entries.slice(i, i + 100).map(({ key }) => ({ type: 'delete' as const, key }))
      await subject.transact({ compare: [], success, failure: [] })
    }
    return { subject, advance: sleep, close: () => subject.close() }
  })

  it('keeps no reference to a response after returning it', async () => {
    const store = await connect()
    const responses: WeakRef<object>[] = []
    for (let i = 0; i < 20; i++) {
      const outcome = await put(store, '/retained/a')
      assert.equal(outcome.outcome, 'done')
      responses.push(new WeakRef(outcome.result))
    }
    await store.get('/retained/a')
    setFlagsFromString('--expose-gc')
    ;(runInNewContext('gc') as () => void)()
    // The last response may still be referenced by this function's stack frame.
    assert.equal(responses.slice(0, -1).filter(response => response.deref() !== undefined).length, 0)
    await store.close()
  })

  it('reports etcd’s own quota, unless a lower one is configured or 0 disables it', async () => {
    const quota = 64 * 1024 ** 2
    const small = await startPrivateEtcd({ flags: ['--quota-backend-bytes', String(quota)] })
    const [clock, random, logger] = [new SystemClock(), new SystemRandom(), new RecordingLogger()]
    for (const [quotaBytes, expected] of [
      [undefined, quota],
      [1000, 1000],
      [2 * quota, quota],
      [0, undefined],
    ]) {
      const options = { endpoints: [small.url], clock, random, logger, quotaBytes }
      const store = await EtcdCoordinationStore.connect(options)
      const status = await store.status()
      assert.equal(status.quotaBytes, expected)
      await store.close()
    }
    await small.close()
  })

  it('names the endpoints it tried when none responds', async () => {
    const endpoints = down.map(({ port }) => `http://127.0.0.1:${port}`)
    await assert.rejects(connect(500, endpoints), (error: unknown) => {
      assert.ok(error instanceof GrapevineError)
      assert.equal(error.code, 'ETCD_UNREACHABLE')
      assert.ok(endpoints.every(endpoint => error.message.includes(endpoint)))
      assert.ok(!error.message.includes('\n'))
      return true
    })
  })

  it('tries the endpoints in turn until one responds', async () => {
    const store = await connect(3000, [`http://127.0.0.1:${down[0].port}`, etcd.url])
    assert.equal((await put(store, '/endpoints')).outcome, 'done')
    await store.close()
  })

  it('resets its watches after an etcd restart and loses no change', async () => {
    const store = await connect(2000)
    const resets: string[][] = []
    const events: CoordinationEvent[] = []
    const heard = new Heard()
    store.watch('/restart/', {
      onReset: entries => {
        resets.push(entries.map(entry => entry.key))
        heard.tell()
      },
      onEvents: told => {
        events.push(...told)
        heard.tell()
      },
    })
    await heard.until(() => resets.length === 1)
    await put(store, '/restart/a')
    await heard.until(() => events.length === 1)
    await etcd.kill()
    // The first write may be sent before the connection loss is noticed; the second is never sent.
    assert.notEqual((await put(store, '/restart/b')).outcome, 'done')
    assert.equal((await put(store, '/restart/b')).outcome, 'unavailable')
    await assert.rejects(
      store.get('/restart/a'),
      (error: unknown) => error instanceof GrapevineError && error.code === 'COORDINATION_UNAVAILABLE',
    )
    await etcd.restart()
    await heard.until(() => resets.length === 2)
    assert.deepEqual(resets[1], ['/restart/a'])
    assert.equal((await put(store, '/restart/c')).outcome, 'done')
    await heard.until(() => events.length === 2)
    await store.close()
  })

  it('logs once when its watches break and once when all have recovered', async () => {
    const logger = new RecordingLogger()
    const store = await connect(2000, [etcd.url], logger)
    const heard = new Heard()
    const resets = ['/a/', '/b/', '/c/'].map(prefix => {
      const count = { value: 0 }
      const onReset = (): void => {
        count.value++
        heard.tell()
      }
      store.watch(prefix, { onReset, onEvents: () => {} })
      return count
    })
    const isSaid = (text: string): boolean => logger.lines.some(line => line.includes(text))
    await heard.until(() => resets.every(({ value }) => value === 1))
    await etcd.kill()
    await until(() => isSaid('watch failed'))
    await etcd.restart()
    await until(() => isSaid('watch recovered'))
    assert.ok(resets.every(({ value }) => value > 1))
    assert.deepEqual(
      logger.lines.map(line => line.replace(/ \{.*/, '')).filter(line => line.includes('watch')),
      ['warn etcd watch failed; listing the keys again', 'info etcd watch recovered'],
    )
    await store.close()
  })

  it('returns unknown for a write that was sent to etcd but not answered in time', async () => {
    const store = await connect(1000)
    assert.equal((await put(store, '/paused')).outcome, 'done')
    await etcd.pause()
    const startMs = performance.now()
    const [outcome] = await Promise.all([put(store, '/paused'), assert.rejects(store.keepAlive('123'))])
    assert.equal(outcome.outcome, 'unknown')
    assert.ok(performance.now() - startMs < 3000)
    etcd.resume()
    const { entry } = await store.get('/paused')
    assert.ok(entry !== undefined)
    await store.close()
  })

  it('renews a lease on one stream, and replaces that stream after a timeout', async () => {
    const streamCount = async (): Promise<number> => {
      const metrics = await (await fetch(`${etcd.url}/metrics`)).text()
      return Number(/^grpc_server_started_total{grpc_method="LeaseKeepAlive".* (\d+)$/m.exec(metrics)?.[1])
    }
    const store = await connect(2000)
    const { leaseId } = await store.grantLease(60_000)
    for (let i = 0; i < 2; i++) await store.keepAlive(leaseId)
    const before = await streamCount()
    for (let i = 0; i < 5; i++) assert.equal(await store.keepAlive(leaseId), 'alive')
    assert.equal(await streamCount(), before)

    await etcd.pause()
    await assert.rejects(store.keepAlive(leaseId), /timed out/).finally(() => etcd.resume())
    // The late response to that request must not answer the next ones.
    for (let i = 0; i < 3; i++) assert.equal(await store.keepAlive('123'), 'expired')
    await store.close()
  })

  it('replaces its connection after a timeout only if etcd has not responded for a while', async () => {
    const proxy = await FaultProxy.start(Number(new URL(etcd.url).port))
    let nowMs = 0
    const endpoints = new EtcdEndpoints([`http://127.0.0.1:${proxy.port}`], {}, { now: () => nowMs })
    const read = async (key: string, timeoutMs: number): Promise<void> => {
      await delay(20) // gRPC would reuse a connection that was closed in the same turn
      await endpoints.current.client.kv.range({ key: Buffer.from(key) }, { deadline: Date.now() + timeoutMs })
    }
    try {
      await read('/answered', 30_000)
      proxy.faults.set('/unanswered', 'hang')
      for (let count = 0; count < 3; count++) await assert.rejects(read('/unanswered', 300))
      assert.equal(proxy.acceptedCount, 1)
      nowMs += 5000
      await assert.rejects(read('/unanswered', 300))
      await read('/answered', 30_000)
      assert.equal(proxy.acceptedCount, 2)
    } finally {
      endpoints.close()
      await proxy.close()
    }
  })

  it('lists the keys again when the revision to watch from was compacted', async () => {
    const store = await connect()
    const { revision: listedRevision } = await store.get('/compacted/a')
    for (let i = 0; i < 3; i++) await put(store, '/compacted/a')
    const { revision } = await store.get('/compacted/a')
    const endpoints = new EtcdEndpoints([etcd.url])
    await endpoints.current.client.kv.compact({ revision: String(revision) })

    const resets: number[] = []
    const heard = new Heard()
    const logger = new RecordingLogger()
    const watch = new EtcdWatch(
      {
        endpoints,
        clock: new SystemClock(),
        random: new SystemRandom(),
        broken: new BrokenWatches(logger),
        // Simulate a first listing that was answered before the compaction.
        range: prefix =>
          resets.length === 0
            ? Promise.resolve({ entries: [], revision: listedRevision })
            : store.range(prefix),
      },
      '/compacted/',
      {
        onReset: (_, resetRevision) => {
          resets.push(resetRevision)
          heard.tell()
        },
        onEvents: () => assert.fail('events of a compacted history'),
      },
    )
    await heard.until(() => resets.length === 2)
    assert.deepEqual(resets, [listedRevision, revision])
    assert.match(logger.lines[0] ?? '', /compacted/)
    watch.close()
    endpoints.close()
    await store.close()
  })

  it('lets the process exit after close', async () => {
    const script = `
      import { EtcdCoordinationStore } from './coordination/etcd/etcd-coordination-store.ts'
      import { SystemClock } from './src/system/system-clock.ts'
      import { SystemRandom } from './src/system/system-random.ts'
      const silent = { debug() {}, info() {}, warn() {}, error() {}, child() { return silent } }
      const store = await EtcdCoordinationStore.connect({
        endpoints: ['${etcd.url}'], clock: new SystemClock(), random: new SystemRandom(), logger: silent,
      })
      await new Promise(resolve => store.watch('/', { onReset: resolve, onEvents() {} }))
      const { leaseId } = await store.grantLease(5000)
      for (let i = 0; i < 3; i++) await store.keepAlive(leaseId)
      await store.close()
      console.log('closed')
    `
    const { stdout, stderr } = await promisify(execFile)(
      process.execPath,
      ['--input-type=module-typescript', '-e', script],
      {
        timeout: 10_000,
      },
    )
    assert.equal(stdout, 'closed\n')
    assert.equal(stderr, '')
  })
})

/** Lets a test wait for a condition that a callback makes true. */
class Heard {
  #wake: () => void = () => {}

  tell(): void {
    this.#wake()
  }

  async until(condition: () => boolean): Promise<void> {
    while (!condition()) await new Promise<void>(resolve => (this.#wake = resolve))
  }
}
