import assert from 'node:assert/strict'
import { listScenarios, planBench, type BenchArguments } from '../../bench/bench-command.ts'
import { allScenarios } from '../../bench/scenarios/all-scenarios.ts'

const given: BenchArguments = {
  scenarios: [],
  seconds: '3',
  repeat: '3',
  against: 'mosquitto,aedes',
  mqtt: '3.1.1',
  flags: {},
  json: undefined,
  html: undefined,
  command: 'grapevine bench',
}

function mistakeOf(changes: Partial<BenchArguments>): string {
  const plan = planBench({ ...given, ...changes })
  return 'mistake' in plan ? plan.mistake : ''
}

describe('planBench', () => {
  it('selects every scenario when none is named', () => {
    const plan = planBench(given)
    assert(!('mistake' in plan))
    assert.equal(plan.scenarios.length, listScenarios().split('\n').length)
    assert.deepEqual(
      plan.peers.map(({ name }) => name),
      ['mosquitto', 'aedes'],
    )
  })

  it('selects the named scenarios, the brokers to compare against and the MQTT version', () => {
    const plan = planBench({ ...given, scenarios: ['qos2', 'fan-out'], against: 'aedes', mqtt: '5.0' })
    assert(!('mistake' in plan))
    assert.deepEqual(
      plan.scenarios.map(({ id }) => id),
      ['fan-out', 'qos2'],
    )
    assert.deepEqual(
      plan.peers.map(({ name }) => name),
      ['aedes'],
    )
    assert.equal(plan.version, 5)
  })

  it('refuses a report in a missing directory before anything runs', () => {
    assert.match(mistakeOf({ html: 'missing/report.html' }), /--html .* no such directory/)
    assert.match(mistakeOf({ json: 'missing/report.json' }), /--json .* no such directory/)
    assert.equal(mistakeOf({ json: '-', html: 'report.html' }), '')
  })

  it('refuses MQTT 5 if only live fleets are selected', () => {
    assert.match(mistakeOf({ scenarios: ['live-fleet-tls'], mqtt: '5.0' }), /only MQTT 3\.1\.1/)
    assert.equal(mistakeOf({ mqtt: '5.0' }), '')
  })

  it('includes NATS when requested', () => {
    const plan = planBench({ ...given, against: 'mosquitto,nats' })
    assert(!('mistake' in plan))
    assert.deepEqual(
      plan.peers.map(({ name }) => name),
      ['mosquitto', 'nats'],
    )
  })

  it('selects a group of scenarios by the name of the group', () => {
    const plan = planBench({ ...given, scenarios: ['mesh'] })
    assert(!('mistake' in plan))
    const ids = plan.scenarios.map(({ id }) => id)
    assert(ids.includes('mesh-forward') && ids.includes('mesh-spread'), ids.join())
    assert(ids.includes('mesh-match') && ids.includes('mesh-remote-match'), ids.join())
    assert(ids.includes('mesh-remote-changes'), ids.join())
    assert(ids.every(id => id.startsWith('mesh-')))
  })

  it('resizes only the scenarios that take a flag', () => {
    const plan = planBench({ ...given, scenarios: ['cluster-qos0', 'qos1'], flags: { nodes: 5, rate: 70 } })
    assert(!('mistake' in plan))
    const [cluster, flow] = plan.scenarios
    assert.match(cluster?.description ?? '', /^999 devices, .* of 5 nodes; 256 B; 70 per second/)
    assert(flow !== undefined && allScenarios.includes(flow))
  })

  it('returns an error for each invalid argument', () => {
    assert.match(mistakeOf({ scenarios: ['fan-sideways'] }), /no scenario fan-sideways; .*--list/)
    assert.match(mistakeOf({ against: 'emqx' }), /--against emqx: .*mosquitto, aedes/)
    assert.match(mistakeOf({ seconds: 'long' }), /--seconds/)
    assert.match(mistakeOf({ repeat: '1.5' }), /--repeat/)
    assert.match(mistakeOf({ mqtt: '4' }), /--mqtt/)
    assert.match(mistakeOf({ scenarios: ['qos1'], flags: { nodes: 5 } }), /--nodes applies to none/)
    assert.match(mistakeOf({ scenarios: ['devices-tls'], flags: { mload: 'x' } }), /--mload applies to none/)
    assert.match(mistakeOf({ flags: { mload: 'absent' } }), /--mload absent: no such file/)
    assert.match(mistakeOf({ flags: { mload: 'x' }, mqtt: '5.0' }), /only MQTT 3.1.1/)
  })
})
