import assert from 'node:assert/strict'
import { constantOf } from '../../../sim/calibrate/reading.ts'

describe('constantOf', () => {
  it('returns the median of the runs and notes their range', () => {
    const constant = constantOf({ name: 'etcd.writeMsP50', runs: [1.2345, 0.9, 30], how: '200/s' })
    assert.deepEqual(constant, { value: 1.23, origin: 'measured', how: '200/s; 3 runs, 0.9 to 30' })
  })

  it('returns undefined if the median is not a positive number', () => {
    assert.equal(constantOf({ name: 'etcd.writeMsP50', runs: [-1, -2, 3], how: '' }), undefined)
    assert.equal(constantOf({ name: 'etcd.writeMsP50', runs: [], how: '' }), undefined)
  })
})
