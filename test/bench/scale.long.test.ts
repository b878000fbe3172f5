import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { memoryScenario } from '../../bench/devices/memory-scenario.ts'
import { missingRmqtt } from '../../bench/peers/rmqtt.ts'
import { allScenarios } from '../../bench/scenarios/all-scenarios.ts'
import type { ScenarioFlags } from '../../bench/scenarios/scenario.ts'
import { scoped } from '../../bench/scope.ts'
import { measureOnce } from './measure-once.ts'

const tiny = { nodes: 2, sessions: 100, devices: 20, rate: 100, topics: 1234 }

async function measureTiny(id: string, flags: Partial<ScenarioFlags> = {}) {
  const scenario = allScenarios.find(scenario => scenario.id === id)
  const [{ median }] = await measureOnce(scenario?.flags?.apply({ ...tiny, ...flags }) ?? assert.fail(id))
  return median
}

describe('cluster scenarios of the bench @soak', function () {
  this.timeout(300_000)

  // The test runner installs the programs that a file runs.
  before(() => execFileSync('etcd', ['--version']))

  for (const id of [
    'cluster-qos2',
    'retained-status',
    'retained-topics',
    'retained-busy',
    'worker-share',
    'worker-soak',
    'worker-index',
    'reconnect-tls',
    'live-fleet-clean',
    'live-fleet-tls',
    'live-fleet-roam',
    'live-fleet-stop-clean',
    'live-fleet-paced',
  ])
    it(`${id} passes its checks and reports every metric`, () => measureTiny(id))

  for (const [id, failovers] of Object.entries({
    'live-fleet-kill': 1,
    'live-fleet-stop': 0,
    'live-fleet-restart': 0,
  }))
    it(`${id} passes its checks and counts ${failovers} failovers`, async () => {
      assert.partialDeepStrictEqual(await measureTiny(id, { nodes: 3 }), { failovers, disconnectedTwice: 0 })
    })

  for (const id of ['cluster-qos0-rmqtt', 'cluster-durable-rmqtt', 'live-fleet-rmqtt'])
    it(`${id} passes its checks and reports every metric, if RMQTT is installed`, async function () {
      if (missingRmqtt() !== undefined) this.skip()
      await measureTiny(id, { nodes: 3 })
    })

  it('worker-reader passes its checks and reports every metric', () =>
    measureTiny('worker-reader', { sessions: 1000, devices: 1000, rate: 1000 }))

  it('live-fleet-index-loss passes its checks, and disconnects no device twice', async () => {
    const scenario = allScenarios.find(({ id }) => id === 'live-fleet-index-loss')
    const [{ median }] = await measureOnce(scenario?.flags?.apply({ devices: 200 }) ?? assert.fail(), 3)
    assert.equal(median['disconnectedTwice'], 0)
  })

  it('devices-memory passes its checks and reports every metric', () => measureOnce(memoryScenario(100)))

  it('counts an etcd write for each client that returns to another node', async () => {
    const { etcdWritesPer1000 = 0 } = await measureTiny('reconnect-roaming')
    assert(etcdWritesPer1000 >= 1000, String(etcdWritesPer1000))
  })

  it('takes the load from mload if it is given', () =>
    scoped({ cores: null, signal: new AbortController().signal }, async ({ directory }) => {
      const mload = join(directory, 'mload')
      execFileSync('gcc', ['-O2', '-o', mload, 'bench/devices/mload.c'])
      const { lost, duplicated } = await measureTiny('cluster-durable', { mload })
      // Only the built-in generator counts duplicates.
      assert.deepEqual([lost, duplicated], [0, undefined])
    }))
})
