import assert from 'node:assert/strict'
import { capacityPlan } from '../../../sim/capacity/capacity-plan.ts'
import { sumOf } from '../../../sim/capacity/node-load.ts'
import { requiredSettings } from '../../../sim/capacity/required-settings.ts'
import { clientsWhenFull, loadOf, retainedRateMax } from '../../../sim/capacity/resources.ts'
import { shippedConstants } from '../../../sim/constants/constants.ts'
import { parseConfig } from '../../../src/config/parse-config.ts'

const plan = (flags: Record<string, string> = {}) =>
  capacityPlan(new Map(Object.entries({ workers: '4', 'cores-per-node': '4', ...flags })))

function sticky(flags?: Record<string, string>) {
  const { memory, profiles } = loadOf(plan(flags), shippedConstants)
  return { memory, ...(profiles[0] ?? assert.fail()) }
}

describe('the capacity model of a device fleet', () => {
  it('includes TLS, QoS 1, replication and retained updates by default', () => {
    const { processor, memory, balancer } = sticky()
    for (const use of ['tls', 'kept', 'copies', 'retained'] as const) assert(processor[use] > 0, use)
    assert.equal(memory.tls + memory.clients, 125_000 * shippedConstants.values['tls.bytesPerClient'].value)
    assert.deepEqual(balancer, { cores: 0, memoryBytes: 0 })
  })

  it('charges a write for each acceptance if a worker has too many peers for frames to share one', () => {
    const ratio = sticky().processor.forwards / sticky({ 'acknowledged-share': '0' }).processor.forwards
    assert(ratio > 1.9 && ratio < 2, String(ratio))
  })

  it('charges a QoS 1 message the batched cost on a busy worker, and the full cost on a quiet one', () => {
    const { values } = shippedConstants
    const errorAt = (perMinute: number, name: 'node.cpuUsPerKept' | 'node.cpuUsPerKeptAlone') => {
      const { kept } = sticky({ 'publishes-per-minute': String(perMinute) }).processor
      return Math.abs((kept * 1e6) / ((125_000 * perMinute) / 60) / values[name].value - 1)
    }
    assert(errorAt(1000, 'node.cpuUsPerKept') < 0.01)
    assert(errorAt(0.01, 'node.cpuUsPerKeptAlone') < 0.01)
  })

  it('charges offloaded TLS to the load balancers', () => {
    const { processor, memory, balancer } = sticky({ 'tls-offload-share': '1' })
    assert.deepEqual([processor.tls, memory.tls], [0, 0])
    assert(balancer.cores > 80 * sticky().processor.tls)
    assert.equal(balancer.memoryBytes, 10e6 * (32_768 + 2 * 8192))
  })

  it('migrates the sessions of TLS clients that miss their worker', () => {
    const moves = (flags?: Record<string, string>) => Math.round(sticky(flags).coordination.movesPerSecond)
    assert.deepEqual([moves(), moves({ workers: '1' }), moves({ 'tls-offload-share': '1' })], [278, 0, 0])
  })

  it('charges etcd for each member and for each migration', () => {
    const { values } = shippedConstants
    const idle = sticky({ 'worker-miss-share': '0' }).coordination.cores
    assert.equal(idle, (80 * values['etcd.cpuUsPerMemberSecond'].value) / 1e6)
    assert.equal(
      Math.round((1e6 * (sticky().coordination.cores - idle)) / values['etcd.cpuUsPerClaim'].value),
      278,
    )
  })

  it('finds the rate of retained updates that fills each worker’s core', () => {
    const flags = { 'publishes-per-minute': '0', 'network-per-node-mbit': '100000' }
    const perHour = (retainedRateMax(plan(flags), shippedConstants) * 3600) / 10e6
    const { processor } = sticky({ ...flags, 'retained-updates-per-hour': String(perHour) })
    assert(Math.abs(sumOf(processor) - 1) < 0.01)
    assert.equal(retainedRateMax(plan({ 'publishes-per-minute': '100' }), shippedConstants), 0)
  })

  it('names the settings to raise, with their real defaults', () => {
    assert.deepEqual(
      requiredSettings(plan()).map(({ key }) => key),
      ['node.workers', 'retained.messagesMax', 'retained.bytesMax'],
    )
    const config = parseConfig({ auth: { anonymous: true } }) as unknown as Record<
      string,
      Record<string, unknown>
    >
    const settings = requiredSettings(plan({ clients: '100000000', 'queued-messages': '1000000' }))
    assert.equal(settings.length, 5)
    for (const setting of settings) {
      const [section = '', key = ''] = setting.key.split('.')
      assert.equal(setting.default, config[section]?.[key], setting.key)
    }
  })

  it('does not report false positives as exhausted while the Bloom filters can still grow', () => {
    assert((clientsWhenFull(plan(), shippedConstants).get('wasted forwards') ?? 0) > 20e6)
  })
})
