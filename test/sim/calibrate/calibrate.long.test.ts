import assert from 'node:assert/strict'
import {
  calibrate,
  calibrationParts,
  lookForEtcd,
  partsWithoutEtcd,
} from '../../../sim/calibrate/calibrate.ts'
import { constantMeanings, shippedConstants, type ConstantName } from '../../../sim/constants/constants.ts'
import { parseConstants } from '../../../sim/constants/parse-constants.ts'
import { openLab } from '../../../sim/calibrate/lab.ts'

const names = Object.keys(constantMeanings) as ConstantName[]
/** Largest plausible ratio between a measured constant and its shipped value, on any machine. */
const FACTOR = 200

describe('calibrate @soak', function () {
  this.timeout(1_200_000)

  function smallLab() {
    const told = { repetitions: 1, signal: new AbortController().signal, progress: () => {} }
    return { ...openLab(told), windowMs: 1000, size: 0.2 }
  }

  it('measures every constant with real nodes and etcd, and produces a document that parses back', async function () {
    if ('missing' in lookForEtcd()) this.skip()
    const { constants, comparisons } = await calibrate(smallLab(), {
      parts: calibrationParts,
      today: '2026-11-27',
    })
    for (const name of names) {
      const { value, origin } = constants.values[name]
      assert.equal(origin, 'measured', name)
      const shipped = shippedConstants.values[name].value
      assert.ok(value > shipped / FACTOR && value < shipped * FACTOR, `${name}: ${value}, shipped ${shipped}`)
    }
    assert.deepEqual(parseConstants(JSON.stringify(constants), 'the calibration'), constants)
    for (const { what, model, real } of comparisons)
      assert.ok(model > 0 && real > 0, `${what}: model ${model}, real ${real}`)
  })

  it('keeps the shipped value of an etcd constant, marked as assumed, when the etcd measurements are skipped', async () => {
    const { constants } = await calibrate(smallLab(), { parts: partsWithoutEtcd, today: '2026-11-27' })
    assert.equal(constants.values['gossip.cpuUsPerSend'].origin, 'measured')
    const { value, origin, how } = constants.values['etcd.writeMsP50']
    assert.equal(value, shippedConstants.values['etcd.writeMsP50'].value)
    assert.equal(origin, 'assumed')
    assert.match(how, /^not measured here: /)
  })
})
