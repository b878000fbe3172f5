import assert from 'node:assert/strict'
import { decodeTxnResponse } from '../../../coordination/etcd/txn-response.ts'

/** An encoded TxnResponse at revision 300: a nested transaction that failed and read "k", a delete, and a put. */
const answer = [
  '0a1b' + '08b298eaf1948386fccd01' + '10cdd2918bd2b881cf8e01' + '18ac02' + '2002', // header: cluster, member, revision, term
  '1001', // succeeded
  '1a27' + '2225' + '0a00' + '1000' + '1a1f' + '0a1d', // response_txn: not succeeded; response_range
  '0a00' + '1217' + '0a016b' + '1007' + '18ab02' + '2002' + '2a0176' + '30d9cbf2b8968ddda669' + '2001', // one key, count 1
  '1a06' + '1a04' + '0a00' + '1001', // response_delete_range: 1
  '1a04' + '1202' + '0a00', // response_put
]
const bytes = Buffer.from(answer.join(''), 'hex')

describe('decodeTxnResponse', () => {
  it('decodes the result of each operation and gives nested results the store revision', () => {
    const entry = {
      key: 'k',
      value: Buffer.from('v'),
      createRevision: 7,
      modRevision: 299,
      leaseId: '7587848943239472601',
    }
    assert.deepEqual(decodeTxnResponse(bytes), {
      succeeded: true,
      revision: 300,
      results: [
        {
          type: 'transaction',
          result: { succeeded: false, revision: 300, results: [{ type: 'get', entry }] },
        },
        { type: 'delete', deleted: 1 },
        { type: 'put' },
      ],
    })
  })

  it('skips unknown fields from later etcd versions', () => {
    const later = Buffer.concat([
      bytes,
      Buffer.from('f80101' + '82020161' + '8d0200000000' + '91020000000000000000', 'hex'),
    ])
    assert.deepEqual(decodeTxnResponse(later), decodeTxnResponse(bytes))
  })

  it('rejects a response that ends within a field or has no revision', () => {
    const whole = decodeTxnResponse(bytes)
    const fieldEnds = new Set([29, 31, 31 + 41, 31 + 41 + 8])
    for (let length = 0; length < bytes.length; length++) {
      const read = (): unknown => decodeTxnResponse(bytes.subarray(0, length))
      if (fieldEnds.has(length)) assert.notDeepEqual(read(), whole)
      else assert.throws(read, /an etcd response/)
    }
  })

  it('rejects an unknown operation', () => {
    const header = '0a02' + '1801'
    assert.throws(() => decodeTxnResponse(Buffer.from(`${header}1a022a00`, 'hex')), /unknown operation/)
  })
})
