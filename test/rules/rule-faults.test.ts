import assert from 'node:assert/strict'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import type { SimNode } from '../../sim/world/sim-node.ts'
import { compileRules } from '../../src/rules/pipeline/rule-set.ts'
import { ruleSetting } from '../../src/rules/rule-setting.ts'
import { Stage } from '../sim/support/queue-stage.ts'

const RULES = [
  { name: 'move', filters: ['old/#'], rewrite: 'new/${tail(1)}' },
  { name: 'mark', filters: ['new/#'], stamp: { at: '${now}' } },
  { name: 'copy', filters: ['new/#'], republish: { topic: 'copy/${tail(1)}' } },
  { name: 'hide', filters: ['new/hidden'], drop: true },
]

describe('rules in a simulated cluster', function () {
  this.timeout(120_000)
  let stage: Stage
  let first: SimNode
  let second: SimNode

  const apply = async (rules = RULES) => {
    const outcome = second.broker?.features.rules?.apply(rules)
    await stage.pass(1)
    return outcome
  }
  const connect = async (clientId: string, node: SimNode, filter?: string) => {
    const client = stage.clientWith({ clientId, home: node.nodeId })
    if (filter !== undefined) client.subscribe({ filter, qos: 2, barrier: 'all' })
    client.connect()
    await stage.pass(1)
    return client
  }
  const payloadsOf = (clientId: string): string[] => stage.got(clientId).map(([payload]) => payload)

  beforeEach(async () => {
    stage = new Stage(1, 2)
    stage.world.compileRules = compileRules
    ;[first, second] = stage.world.nodes as [SimNode, SimNode]
    await stage.boot()
    await apply()
  })
  afterEach(() => assert.deepEqual(stage.world.uncaughtErrors, []))

  it('deliver a copy although the node is killed right after PUBACK', async () => {
    const reader = await connect('reader', first, 'copy/#')
    reader.disconnect()
    const publisher = await connect('p', first)
    publisher.publish('old/a', 1)
    while (publisher.outstanding > 0) await stage.world.clock.advance(0.05)
    first.crash('test')
    await stage.pass(15)
    reader.connect()
    await stage.pass(2)
    assert.deepEqual(payloadsOf('reader'), ['p-1'])
  })

  for (const topic of ['old/a', 'old/hidden'])
    it(`repeat a QoS 2 message to ${topic} after a crash between its commit and its forward`, async () => {
      await connect('reader', second, 'new/#')
      await connect('copies', second, 'copy/#')
      const publisher = await connect('p', first)
      const forwarder = first.broker!.forwarder
      forwarder.forward = (_nodeId, _message, acceptance) => acceptance?.expect()
      publisher.publish(topic, 2)
      await stage.pass(0.5)
      assert.deepEqual([publisher.outstanding, payloadsOf('copies')], [1, []])
      first.crash('test')
      await stage.pass(20)
      assert.equal(publisher.outstanding, 0)
      assert.deepEqual(payloadsOf('reader'), topic === 'old/a' ? ['p-1'] : [])
      assert.deepEqual(payloadsOf('copies'), ['p-1'])
    })

  for (const replacement of ['empty', 'backup'] as const)
    it(`are written back after the store is replaced (${replacement})`, async () => {
      stage.world.backUpStore()
      const latest = await apply(RULES.slice(1))
      stage.world.replaceStore(replacement)
      await stage.pass(20)
      const read = stage.world.service
        .connect()
        .get(ruleSetting.prefix(coordinationKeys(stage.world.cluster)))
      await stage.pass(1)
      assert.deepEqual(JSON.parse(new TextDecoder().decode((await read).entry?.value)), latest)
      assert.deepEqual(first.broker?.features.rules?.list, latest)
    })
})
