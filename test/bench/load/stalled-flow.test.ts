import assert from 'node:assert/strict'
import { Flow } from '../../../bench/load/flow.ts'
import { aedes } from '../../../bench/peers/aedes.ts'
import { pairs } from '../../../bench/scenarios/flow-scenario.ts'
import { withBroker } from '../../../bench/single-run.ts'

describe('A flow at a fixed rate', function () {
  this.timeout(60_000)

  it('sends every due message if the load generator stalls until the measurement ends', () =>
    withBroker(
      aedes,
      { core: null, signal: new AbortController().signal, tuneFor: 'latency' },
      async ({ port, pid }) => {
        const spec = {
          ...pairs,
          qos: 1,
          publishers: 1,
          subscribers: 1,
          window: 5,
          ratePerSecond: 500,
        } as const
        const flow = new Flow(spec, { version: 4, port, pid }, { warmupMs: 0, measureMs: 100 })
        const stall = (): void => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 110)
        const { published, delivered } = await flow.run(stall)
        assert.deepEqual([published, delivered], [50, 50])
      },
    ))
})
