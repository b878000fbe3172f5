import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fittedCosts } from '../../../sim/calibrate/cpu/fit-costs.ts'
import { loadAddon } from '../../../src/listeners/native/addon.ts'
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
/** If set, the calibration runs at full size, and its constants and raw measurements are kept in this directory. */
const outputDirectory = process.env['CALIBRATION_DIR']

describe('calibrate @soak', function () {
  this.timeout(1_800_000)

  const fullLab = () => openLab({ repetitions: 1, signal: new AbortController().signal, progress: () => {} })
  const smallLab = () => ({ ...fullLab(), windowMs: 1000, size: 0.2 })

  it('measures every constant with real nodes and etcd, and produces a document that parses back', async function () {
    if ('missing' in lookForEtcd()) this.skip()
    const calibration = await calibrate(outputDirectory === undefined ? smallLab() : fullLab(), {
      parts: calibrationParts,
      today: new Date().toISOString().slice(0, 10),
    })
    const { constants, comparisons, unmeasured } = calibration
    if (outputDirectory !== undefined) {
      mkdirSync(outputDirectory, { recursive: true })
      for (const [name, document] of Object.entries({ constants, calibration }))
        writeFileSync(join(outputDirectory, `${name}.json`), `${JSON.stringify(document, undefined, 2)}\n`)
    }
    for (const name of names) {
      const { value, origin } = constants.values[name]
      // At a small size, noise can exceed these differences.
      if (/PerLevel|SharedLookup|LoggedClaim|ClientSecond/.test(name) && unmeasured.includes(name)) continue
      // These need the addon, and are small enough to be lost in the steps in which a heap grows.
      if (/Native|bytesPerWill/.test(name) && (typeof loadAddon() === 'string' || unmeasured.includes(name)))
        continue
      assert.equal(origin, 'measured', name)
      // A fit may attribute a small cost wholly to another operation.
      if (fittedCosts.flat().includes(name) || name === 'gossip.cpuUsPerChange') continue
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
