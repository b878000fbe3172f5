import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { Devices } from '../../bench/devices/devices.ts'
import { productionScenario } from '../../bench/devices/production-scenario.ts'
import { tlsScenario } from '../../bench/devices/tls-scenario.ts'
import { workerCountsScenario } from '../../bench/devices/worker-counts-scenario.ts'
import { grapevine } from '../../bench/peers/grapevine.ts'
import { withBroker } from '../../bench/single-run.ts'
import { loadAddon } from '../../src/listeners/native/addon.ts'
import { measureOnce } from './measure-once.ts'

describe('device workloads of the bench', function () {
  this.timeout(300_000)
  const { signal } = new AbortController()

  it('lose and duplicate nothing over TLS in the pairs, fan-in, broadcast and keep-alive workloads', async () => {
    const start = { core: null, signal, tuneFor: 'latency', isTls: true } as const
    await withBroker(grapevine, start, async ({ tlsPort = 0, pid }, certFile) => {
      for (const shape of ['pairs', 'fan-in', 'broadcast', 'keep-alive'] as const) {
        const spec = { shape, devices: 20, qos: 1, topicsPerDevice: 3, ratePerSecond: 200 } as const
        const devices = new Devices(spec, { port: tlsPort, pid, certFile, version: 5 })
        const { lost, duplicated, latency } = await devices.run({ warmupMs: 100, measureMs: 1000 })
        assert.deepEqual([shape, lost, duplicated], [shape, 0, 0])
        assert(latency.count > 0, shape)
      }
    })
  })

  it('measure each available TLS engine', async () => {
    const results = await measureOnce(tlsScenario.flags?.apply({ devices: 30 }) ?? assert.fail())
    const engines = typeof loadAddon() === 'string' ? ['node'] : ['native', 'node']
    assert.deepEqual(
      results.map(({ label }) => label),
      engines.map(engine => `grapevine, ${engine}`),
    )
  })

  it('measure a node with 1, 2 and 8 workers, and its primary alone', async () => {
    const results = await measureOnce(
      workerCountsScenario.flags?.apply({ devices: 120 }) ?? assert.fail(),
      0.6,
    )
    assert.deepEqual(
      results.map(({ label, median }) => [label, median['messages']]),
      ['1 worker', '2 workers', '8 workers'].map(workers => [`grapevine, ${workers}`, 2]),
    )
    for (const { label, median } of results.slice(1))
      assert((median['primaryConnectUs'] ?? NaN) < (median['connectUs'] ?? NaN), label)
  })

  it('keep the anonymous TLS listener on loopback', async () => {
    await withBroker(
      grapevine,
      { core: null, signal, tuneFor: 'latency', isTls: true },
      async ({ tlsPort = 0 }) => {
        const listening = new RegExp(`(\\w{8}):0*${tlsPort.toString(16)} 0{8}:0000 0A`, 'i')
        assert.equal(listening.exec(readFileSync('/proc/net/tcp', 'utf8'))?.[1], '0100007F')
      },
    )
  })

  it('lose no message while clients reconnect in the production scenario', async () => {
    const [{ median }] = await measureOnce(productionScenario, 10)
    assert.equal(median['lost'], 0)
    assert((median['reconnects'] ?? 0) > 0)
  })
})
