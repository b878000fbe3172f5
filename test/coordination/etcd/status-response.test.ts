import assert from 'node:assert/strict'
import { decodeStatusResponse } from '../../../coordination/etcd/status-response.ts'

/**
 * An encoded StatusResponse: version "3.6.1", a 4096-byte database with 2048 bytes in use, leader and Raft fields, and
 * NOSPACE alarms from two members.
 */
const told = [
  '0a06' + '08b29801' + '1801', // header
  '1205332e362e31' + '188020' + '2001' + '2805' + '3002' + '3805',
  '4219' + Buffer.from('memberID:1 alarm:NOSPACE ').toString('hex'),
  '4218' + Buffer.from('memberID:2 alarm:NOSPACE').toString('hex'),
  '488010',
].join('')
const decode = (more = '', quotaBytes?: number) =>
  decodeStatusResponse(Buffer.from(told + more, 'hex'), quotaBytes)
const GIB = 1024 ** 3

describe('decodeStatusResponse', () => {
  it('reads version, sizes and alarms', () => {
    const expected = { version: '3.6.1', sizeBytes: 4096, sizeInUseBytes: 2048, alarm: 'NOSPACE' }
    assert.deepEqual(decode(), { ...expected, quotaBytes: 2 * GIB, quotaSource: 'assumed' })
  })

  it('prefers the configured quota, then the reported one, then the etcd default', () => {
    const sixMiB = '60808080' + '03' + '6a020801'
    assert.equal(decode(sixMiB).quotaBytes, 6 * 1024 ** 2)
    assert.equal(decode(sixMiB, 5000).quotaBytes, 5000)
    assert.deepEqual(
      [decode(sixMiB).quotaSource, decode(sixMiB, 5000).quotaSource],
      ['reported', 'configured'],
    )
    assert.equal(decode(sixMiB, 0).quotaBytes, undefined)
    assert.equal(decode('', 0).quotaBytes, undefined)
    assert.equal(decode('6000').quotaBytes, 2 * GIB)
  })

  it('treats a negative quota as no quota', () => {
    assert.equal(decode('60' + 'ff'.repeat(9) + '01').quotaBytes, undefined)
  })
})
