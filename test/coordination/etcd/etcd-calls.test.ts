import assert from 'node:assert/strict'
import { EtcdCalls } from '../../../coordination/etcd/etcd-calls.ts'
import { EtcdEndpoints } from '../../../coordination/etcd/etcd-endpoints.ts'
import { OneCluster } from '../../../coordination/etcd/one-cluster.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { SystemRandom } from '../../../src/system/system-random.ts'
import { silentLogger } from '../../support/silent-logger.ts'

const LEARNER = '14 UNAVAILABLE: etcdserver: rpc not supported for learner'

/** Returns the fault that is reported when attempts fail with `errors` in turn, the last one until the deadline. */
async function faultAfter(...errors: string[]): Promise<string | undefined> {
  const clock = new VirtualClock()
  // The calls never use the client, so nothing connects to this address.
  const endpoints = new EtcdEndpoints(['http://127.0.0.1:1'])
  const ports = { clock, random: new SystemRandom(), logger: silentLogger }
  const calls = new EtcdCalls(endpoints, new OneCluster(endpoints, Buffer.from('key')), 3000, ports)
  const pending = calls.repeat(() =>
    Promise.reject(new Error(errors.length > 1 ? errors.shift() : errors[0])),
  )
  await clock.advance(4000)
  const answer = await pending
  endpoints.close()
  return 'fault' in answer ? answer.fault.name : undefined
}

describe('EtcdCalls', () => {
  it('reports that the endpoint is a learner although a later attempt timed out', async () => {
    assert.equal(await faultAfter(LEARNER, '4 DEADLINE_EXCEEDED: Deadline exceeded'), 'learner')
  })

  it('reports an unknown host name although the last attempt ran out of time', async () => {
    const errors = ['14 UNAVAILABLE: Name resolution failed', '4 DEADLINE_EXCEEDED: Deadline exceeded']
    assert.equal(await faultAfter(...errors), 'name-unknown')
  })

  it('reports a failed connection although the last attempt ran out of time', async () => {
    const errors = ['14 UNAVAILABLE: Failed to connect', '4 DEADLINE_EXCEEDED: Deadline exceeded']
    assert.equal(await faultAfter(...errors), 'no-connection')
  })

  it('reports that the endpoint is a learner although it had no leader at first', async () => {
    assert.equal(await faultAfter('14 UNAVAILABLE: etcdserver: no leader', LEARNER), 'learner')
  })
})
