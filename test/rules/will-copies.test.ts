import assert from 'node:assert/strict'
import { statusOf } from '../../sim/checkers/device-status.ts'
import { willRecord } from '../../src/mqtt/wills/will.ts'
import { compileRules } from '../../src/rules/pipeline/rule-set.ts'
import { ClusterWorld, READY_MS } from '../node/support/cluster-world.ts'

const DEVICE = { willDelaySeconds: 0, statusTopic: 'status' }
const CLEAN = { ...DEVICE, cleanStart: true, expirySeconds: 0 }
const TOPICS = ['first', 'second']
const RULES = TOPICS.map(topic => ({ name: topic, filters: ['status'], republish: { topic, retain: true } }))
const HIDE = { name: 'hide', filters: ['status'], drop: true }

describe('A rule’s copy of a will', () => {
  let world: ClusterWorld

  function assertReceived(statuses: readonly string[]): void {
    for (const topic of TOPICS) assert.deepEqual(world.receivedBy(topic).map(statusOf), statuses)
  }

  beforeEach(async () => {
    world = await ClusterWorld.start(1)
    world.compileRules = compileRules
    for (const node of world.nodes) node.crash('restarted with rules')
    await world.clock.advance(2 * READY_MS)
    void world.node('node-0').broker?.features.rules?.apply(RULES)
    await world.clock.advance(1000)
    for (const topic of TOPICS) await world.subscribe(topic, 'node-0', topic)
  })

  it('is delivered once if both the leader and the restarted node publish the will', async () => {
    const device = await world.connect('device', 'node-1', DEVICE)
    device.disableReconnect()
    world.node('node-1').shouldRestart = false
    world.node('node-1').crash('killed')
    await world.clock.advance(30_000)
    world.node('node-1').boot()
    await world.clock.advance(15_000)
    assertReceived(['online', 'offline'])
  })

  it('is withheld if it is late, and only copies of the status are retained', async () => {
    void world.node('node-0').broker?.features.rules?.apply([...RULES, HIDE])
    await world.clock.advance(1000)
    const device = await world.connect('device', 'node-1', CLEAN)
    const { publisher } = world.node('node-0').broker?.mqtt.sessions.wills ?? assert.fail()
    const will = world.node('node-1').broker?.mqtt.sessions.held.get('device')?.will ?? assert.fail()
    device.disconnect()
    await world.connect('device', 'node-2', CLEAN)
    void publisher.publishStored(willRecord(will), 0, 0)
    await world.clock.advance(1000)
    assertReceived(['online', 'online'])
  })

  it('is withheld if the copy of its client’s next status has overtaken it', async () => {
    const device = await world.connect('device', 'node-1', CLEAN)
    world.conditions.block('node-1', 'node-0')
    device.dropConnection(false)
    await world.clock.advance(2000)
    await world.connect('device', 'node-2', CLEAN)
    world.conditions.unblock('node-1', 'node-0')
    await world.clock.advance(5000)
    assertReceived(['online', 'online'])
  })
})
