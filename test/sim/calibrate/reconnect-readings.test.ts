import assert from 'node:assert/strict'
import { withValue } from '../../../sim/calibrate/fit.ts'
import { readReconnects } from '../../../sim/calibrate/reconnect-readings.ts'
import { shippedConstants, type ConstantName, type Constants } from '../../../sim/constants/constants.ts'

describe('readReconnects', () => {
  const overheads: ConstantName[] = [
    'node.cpuUsPerWake',
    'node.cpuUsIdlePerSecond',
    'node.cpuUsPerAppliedChange',
    'node.cpuUsPerForwardOut',
    'node.cpuUsPerForwardIn',
    'stream.cpuUsPerFrame',
  ]
  const withoutOverhead = overheads.reduce((all, name) => withValue(all, name, 0), shippedConstants)

  /** Each variant has 300 reconnects per second. Of the roaming ones, 200 migrate. */
  function costsWith(constants: Constants): Record<string, number> {
    const usage = (nodeCores: number, etcdCores = 0.015) => ({ seconds: 10, nodeCores, etcdCores })
    const run = { count: 3000, idle: usage(0), tcp: usage(0.3), tls: usage(0.9), roaming: usage(0.9, 0.115) }
    return Object.fromEntries(
      readReconnects(constants, [run]).map(({ name, runs }) => [name, Math.round(runs[0] ?? NaN)]),
    )
  }

  it('separates a handshake, a migration and a claim from the plain reconnects', () => {
    assert.deepEqual(costsWith(withoutOverhead), {
      'node.cpuUsPerReconnect': 1000,
      'tls.cpuUsPerHandshake': 2000,
      'node.cpuUsPerMove': 4000,
      'etcd.cpuUsPerClaim': 500,
      'etcd.cpuUsPerMemberSecond': 5000,
    })
  })

  it('leaves out CPU time that the model counts elsewhere', () => {
    const costs = costsWith(withValue(withoutOverhead, 'node.cpuUsIdlePerSecond', 10_000))
    assert.deepEqual([costs['node.cpuUsPerReconnect'], costs['tls.cpuUsPerHandshake']], [900, 2000])
  })
})
