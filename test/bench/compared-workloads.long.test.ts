import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { aedes } from '../../bench/peers/aedes.ts'
import { mosquitto } from '../../bench/peers/mosquitto.ts'
import { allScenarios } from '../../bench/scenarios/all-scenarios.ts'
import type { ScenarioFlags } from '../../bench/scenarios/scenario.ts'
import { measureOnce } from './measure-once.ts'

/** Returns the metrics of Grapevine and Mosquitto. Asserts that only these two ran. */
async function measureBoth(id: string, flags: Partial<ScenarioFlags> = {}, peers = [mosquitto]) {
  const scenario = allScenarios.find(scenario => scenario.id === id) ?? assert.fail(id)
  const results = await measureOnce(scenario.flags?.apply(flags) ?? scenario, 0.2, peers)
  assert.deepEqual(
    results.map(({ label }) => label),
    ['grapevine', 'mosquitto'],
  )
  return results.map(({ median }) => median)
}

describe('workloads that the bench compares with Mosquitto', function () {
  this.timeout(300_000)

  // The test runner installs the programs that a file runs.
  before(() => spawnSync('mosquitto', ['-h']))

  for (const [id, matches] of Object.entries({ 'replay-device': 5, 'replay-any-site': 5, 'replay-site': 3 }))
    it(`${id} receives ${matches} of 1,500 retained messages per subscription`, async () => {
      for (const { messages, subscriptions = NaN } of await measureBoth(id, { topics: 1500 }))
        assert.equal(messages, matches * subscriptions)
    })

  for (const [id, subscribers] of Object.entries({ 'huge-payload': 1, 'huge-payload-fan-out': 20 }))
    it(`${id} delivers each message to every subscriber`, async () => {
      for (const { delivered, published = NaN } of await measureBoth(id))
        assert.equal(delivered, subscribers * published)
    })

  for (const id of ['devices-memory-ws', 'devices-memory-wss'])
    it(`${id} keeps its clients connected, and skips a broker without WebSocket`, () =>
      measureBoth(id, { devices: 20 }, [mosquitto, aedes]))
})
