import assert from 'node:assert/strict'
import type { DelayOutcome } from '../../sim/support/delay-scenario.ts'
import { sharedSimulator } from '../../sim/support/test-simulations.ts'

const SEEDS = Number(process.env['SEEDS'] ?? 6)
const FROM = Number(process.env['FROM'] ?? 1)

describe('Delayed messages in a simulated cluster under faults', function () {
  this.timeout(0)
  const simulate = sharedSimulator()

  for (let seed = FROM; seed < FROM + SEEDS; seed++)
    it(`arrive if they were acknowledged, and are not early, with seed ${seed}`, async () => {
      const workers = 1 + (seed % 2)
      const options = {
        seed,
        nodes: 3,
        workers,
        replicationFactor: 2,
        minutes: 1,
        isRoaming: true,
        isOperated: true,
      }
      const { acknowledged, findings } = await simulate<DelayOutcome>({ kind: 'delays', options })
      assert.deepEqual(findings, [])
      assert.notEqual(acknowledged, 0)
    })
})
