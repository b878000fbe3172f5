import assert from 'node:assert/strict'
import { BrokerFault } from '../../../bench/load/load-connection.ts'
import { ownNode } from '../../../bench/peers/grapevine.ts'
import { type Scope, scoped } from '../../../bench/scope.ts'
import { lookForEtcd } from '../../../sim/calibrate/calibrate.ts'
import { simulateCases } from '../../../sim/calibrate/convergence/compare-convergence.ts'
import { ConvergenceObserver } from '../../../sim/calibrate/convergence/observer.ts'
import { realConvergence } from '../../../sim/calibrate/convergence/real-convergence.ts'
import { openLab } from '../../../sim/calibrate/lab.ts'
import { shippedConstants } from '../../../sim/constants/constants.ts'

describe('convergence on broker processes', function () {
  this.timeout(300_000)

  const { signal } = new AbortController()
  const lab = () => openLab({ repetitions: 1, signal, progress: () => {} })
  const load = { seconds: 1, changesPerSecond: 20, samplesPerSecond: 20 }
  const standalone = (scope: Scope, id: string) =>
    ownNode(scope, { coordination: { store: 'embedded' } }, { id, on: 'unpinned' })

  it('counts a change as converged only if a probe from every other member arrives', () =>
    scoped(lab(), async scope => {
      const node = await standalone(scope, 'a')
      const observer = scope.own(new ConvergenceObserver(signal))
      await observer.connect([node, node])
      const samples = await observer.run(load)
      assert.equal(samples.length, 20)
      for (const { sentMs, arrivedMs } of samples) assert.ok(sentMs > 0 && sentMs < arrivedMs)

      await observer.connect([await standalone(scope, 'unlinked')])
      assert.deepEqual(
        await observer.run({ ...load, timeoutMs: 500 }),
        Array(20).fill({ sentMs: Infinity, arrivedMs: Infinity }),
      )
    }))

  it('fails if a broker has stopped', () =>
    scoped(lab(), async scope => {
      const node = await standalone(scope, 'a')
      const observer = scope.own(new ConvergenceObserver(signal))
      await observer.connect([node, node])
      await node.stop()
      await assert.rejects(observer.run(load), BrokerFault)
    }))

  it('uses relays in a small cluster with workers, both real and simulated', async function () {
    if ('missing' in lookForEtcd()) this.skip()
    const shape = { mode: 'gossip', machines: 2, workers: 2 } as const
    const measured = await realConvergence(lab(), shape, [
      { seconds: 5, changesPerSecond: 300, samplesPerSecond: 10 },
    ])
    const [result] = await simulateCases(lab(), shippedConstants, measured)
    assert.ok(result !== undefined && result.deltasRelayed > 0)
    assert.ok(result.sent.count > 0 && Number.isFinite(result.sent.max))
    assert.ok(result.simulatedRelayFrames > 0)
  })
})
