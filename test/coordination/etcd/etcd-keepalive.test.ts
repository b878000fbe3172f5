import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { mock } from 'node:test'
import { EtcdEndpoint } from '../../../coordination/etcd/etcd-endpoints.ts'
import { FaultProxy } from '../../support/fault-proxy.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../../support/private-etcd.ts'

const TICK_MS = 100

/** Runs gRPC's timers without reading from any socket. */
function stall(durationMs: number): void {
  for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += TICK_MS) mock.timers.tick(TICK_MS)
}

describe('gRPC keepalive on a connection to a real etcd', function () {
  this.timeout(60_000)
  let etcd: PrivateEtcd
  let proxy: FaultProxy
  let endpoint: EtcdEndpoint
  /** Adds a watch to the open stream. Resolves when etcd confirms it, and rejects if the stream fails. */
  let watch: (key: string) => Promise<unknown>

  before(async () => {
    etcd = await startPrivateEtcd()
  })
  after(() => etcd.close())

  beforeEach(async () => {
    proxy = await FaultProxy.start(Number(new URL(etcd.url).port))
    mock.timers.enable({ apis: ['setTimeout'] })
    endpoint = new EtcdEndpoint(`http://127.0.0.1:${proxy.port}`, {})
    const stream = await endpoint.client.watchClient.watch()
    assert(stream instanceof EventEmitter)
    watch = key => {
      stream.write({ create_request: { key: Buffer.from(key) } })
      return once(stream, 'data')
    }
    await watch('/first')
  })
  afterEach(async () => {
    endpoint.client.close()
    mock.timers.reset()
    await proxy.close()
  })

  it('keeps a watch if a ping is unanswered for almost 7 s', async () => {
    // The stalls begin at every second of the ping interval.
    for (let offsetMs = 0; offsetMs < 6000; offsetMs += 1000) {
      for (const durationMs of [offsetMs, 6900]) {
        stall(durationMs)
        // The first response may precede that to the ping.
        for (let count = 0; count < 2; count++) await watch('/answered')
      }
    }
  })

  it('ends a watch within 13 s if etcd no longer responds', async () => {
    proxy.faults.set('/unanswered', 'hang')
    const unanswered = watch('/unanswered')
    stall(13_000)
    await assert.rejects(unanswered, /Connection dropped/)
  })
})
