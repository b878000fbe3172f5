import assert from 'node:assert/strict'
import { etcdFault } from '../../../coordination/etcd/etcd-faults.ts'

describe('etcdFault', () => {
  const cases: readonly (readonly [message: string, kind: string, name: string])[] = [
    ['8 RESOURCE_EXHAUSTED: etcdserver: mvcc: database space exceeded', 'refused', 'no-space'],
    ['8 RESOURCE_EXHAUSTED: etcdserver: too many requests', 'notSent', 'overloaded'],
    ['14 UNAVAILABLE: etcdserver: request timed out', 'unknown', 'overloaded'],
    ['14 UNAVAILABLE: etcdserver: no leader', 'notSent', 'no-leader'],
    ['2 UNKNOWN: raft proposal dropped', 'notSent', 'no-leader'],
    ['14 UNAVAILABLE: etcdserver: rpc not supported for learner', 'notSent', 'learner'],
    ['9 FAILED_PRECONDITION: etcdserver: rpc not supported for learner', 'notSent', 'learner'],
    ['14 UNAVAILABLE: etcdserver: leader changed', 'unknown', 'no-leader'],
    ['7 PERMISSION_DENIED: etcdserver: permission denied', 'refused', 'forbidden'],
    ['15 DATA_LOSS: etcdserver: corrupt cluster', 'unknown', 'corrupt'],
    ['4 DEADLINE_EXCEEDED: Deadline exceeded after 3.0s,remote_addr=127.0.0.1:2379', 'unknown', 'late'],
    ['4 DEADLINE_EXCEEDED: Deadline exceeded after 3.0s,Waiting for LB pick', 'notSent', 'no-connection'],
    [
      '14 UNAVAILABLE: No connection established. Last error: Error: connect ECONNREFUSED 127.0.0.1:2379. Resolution note: ',
      'notSent',
      'no-connection',
    ],
    [
      '14 UNAVAILABLE: No connection established. Last error: Error: certificate has expired. Resolution note: ',
      'notSent',
      'certificate-outdated',
    ],
    ['14 UNAVAILABLE: Connection dropped', 'unknown', 'other'],
    [
      '14 UNAVAILABLE: No connection established. Last error: null. Resolution note: ',
      'notSent',
      'no-connection',
    ],
  ]
  for (const [message, kind, name] of cases) {
    it(`classifies "${message.slice(0, 70)}" as ${kind}, ${name}`, () => {
      const fault = etcdFault(new Error(message))
      assert.deepEqual([fault.kind, fault.name], [kind, name])
      assert.match(fault.reason, /^[^\n]+$/)
      assert.doesNotMatch(fault.reason, /UNAVAILABLE:|Resolution note|null/)
    })
  }

  it('classifies a permission error that may come from a proxy as unknown, not as refused', () => {
    assert.equal(etcdFault(new Error('7 PERMISSION_DENIED: blocked by policy')).kind, 'unknown')
  })
})
