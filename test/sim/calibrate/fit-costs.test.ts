import assert from 'node:assert/strict'
import { isWithin } from '../../../sim/calibrate/comparison.ts'
import { compareCpu, fittedCosts, readCpuCosts } from '../../../sim/calibrate/cpu/fit-costs.ts'
import { memberRatesOf, mixesFor } from '../../../sim/calibrate/cpu/mixes.ts'
import type { Slice } from '../../../sim/calibrate/cpu/slices.ts'
import { meshLoad, total } from '../../../sim/capacity/mesh-load.ts'
import { coresOf, operationsOf } from '../../../sim/capacity/node-cpu.ts'
import { constantsWith } from '../support/constants-with.ts'

const costs = Object.fromEntries(
  fittedCosts.flatMap((group, index) => group.map(name => [name, 20 + 10 * index])),
)
const truth = constantsWith(costs, 0)
const unknown = constantsWith({}, 0)

/** Returns one round on a machine whose costs are `truth` times `slowdown`, three quarters of them on the main thread. */
function round(slowdown: number, hasAddon = true): Slice[] {
  return mixesFor(hasAddon).map(mix => {
    const rates = memberRatesOf(mix, 1)
    const cores = slowdown * coresOf(Object.values(operationsOf(rates)), truth).all
    const { remoteWrites, siblingWrites } = total(Object.values(meshLoad(rates)))
    const etcdCores = 0.02 + 2 * rates.moves * 500e-6
    return {
      mix,
      cores,
      mainThread: 0.75 * cores,
      etcdCores,
      meshWritesPerSecond: remoteWrites + siblingWrites,
      hostedReplicas: 1,
      waiting: 0,
    }
  })
}

describe('the CPU calibration', () => {
  it('recovers every cost and its thread from rounds of different speed, without using the validation mixes', () => {
    const slices = [...round(0.8), ...round(1.2)].map(slice =>
      slice.mix.isValidation ? { ...slice, cores: 9 } : slice,
    )
    const readings = readCpuCosts(slices, unknown)
    assert.deepEqual(
      Object.fromEntries(readings.map(({ name, runs }) => [name, Math.round(runs[0] ?? NaN)])),
      {
        ...costs,
        'etcd.cpuUsPerMemberSecond': 5000,
        'etcd.cpuUsPerClaim': 500,
      },
    )
    for (const { name, mainThreadShare } of readings)
      if (name in costs) assert.equal(mainThreadShare?.toFixed(2), '0.75', name)
  })

  it('measures no cost of the native engine without the addon', () => {
    const names = readCpuCosts(round(1, false), unknown).map(({ name }) => name)
    assert.deepEqual(
      names.filter(name => name.startsWith('tls.')),
      ['tls.cpuUsPerPacket'],
    )
  })

  it('accepts a validation mix only within 30 % of the estimate', () => {
    const verdicts = [0.69, 0.71, 1.29, 1.31].map(slowdown =>
      isWithin(compareCpu(round(slowdown), truth)[0] ?? assert.fail()),
    )
    assert.deepEqual(verdicts, [false, true, true, false])
  })
})
