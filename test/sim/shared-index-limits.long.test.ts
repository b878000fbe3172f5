import assert from 'node:assert/strict'
import { mock } from 'node:test'
import type { PublishHook } from '../../core/ports/publish-hook.ts'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import type { RetainedSettings } from '../../sim/world/node-options.ts'
import { brokerMessage } from '../../src/mqtt/own-publications.ts'
import { sources } from '../../src/mqtt/publish-origin.ts'
import { refusals } from '../../src/mqtt/publish-refusals.ts'
import { compileRules } from '../../src/rules/pipeline/rule-set.ts'
import { A0, B0, C0, C1, SharingStage } from './support/sharing-stage.ts'
import { withOwnIndexes } from '../support/own-indexes.ts'

const RULES = [
  { name: 'copy', filters: ['copy/#'], republish: { topic: '${tail(1)}', retain: true } },
  { name: 'move', filters: ['move/#'], rewrite: '${tail(1)}' },
  { name: 'timed', filters: ['timed'], republish: { topic: 'at/${now}', retain: true } },
]

async function startWithRules(retained: RetainedSettings = {}): Promise<SharingStage> {
  const stage = new SharingStage({ retained })
  stage.world.compileRules = compileRules
  await (await stage.boot()).untilRole('reader')
  await Promise.all([stage.broker(A0).features.rules!.apply(RULES), stage.pass(1000)])
  return stage
}

describe('a worker without a complete retained index', function () {
  this.timeout(600_000)

  describe('while all machines are low on space', () => {
    const [OLD, NEW] = ['old'.repeat(2000), 'new'.repeat(2000)]
    let stage: SharingStage
    let client: SimClient

    async function assertUpdated(topic: string): Promise<void> {
      assert(((await stage.valueOn(A0, topic)) ?? OLD) !== OLD, `${topic} was not updated`)
    }

    before(async () => {
      stage = await startWithRules()
      for (const topic of ['qos0', 'qos1', 'copied', 'moved', 'hooked', 'loading'])
        await stage.publish(B0, topic, OLD)
      await stage.pass(2500)
      client = await stage.connect(C1, 'c')
      for (const { nodeId } of stage.world.nodes) stage.world.capacityOf(nodeId).level = 'low'
      await stage.pass(5000)
    })

    it('takes updates from an in-process publisher, but no new topics', async () => {
      const publisher = stage.broker(C1).mqtt.publications.open(sources.embedded)
      const outcomes = ['qos0', 'qos1', 'unknown'].map(topic =>
        publisher.publish(brokerMessage(topic, NEW, topic === 'qos0' ? 0 : 1, true)),
      )
      await stage.pass(500)
      assert.deepEqual(await Promise.all(outcomes), [undefined, undefined, refusals.noSpace])
      for (const topic of ['qos0', 'qos1']) await assertUpdated(topic)
    })

    it('takes updates from rules, which count each message once', async () => {
      for (const topic of ['timed', 'copy/copied']) client.publish(topic, 1)
      client.publish('move/moved', 1, { retain: true })
      await stage.pass(500)
      for (const topic of ['copied', 'moved']) await assertUpdated(topic)
      for (const { applied } of stage.broker(C1).features.rules!.compiled.counters) assert.equal(applied, 1)
    })

    it('takes an update from the hook, which it calls once', async () => {
      const call = mock.fn<PublishHook['call']>((_, message) => ({ ...message, topic: 'hooked' }))
      stage.broker(C1).mqtt.ingress.hook = {
        call,
        metrics: [],
        matches: topic => topic === 'hook',
        whenWillsSettled: () => Promise.resolve(),
      }
      client.publish('hook', 1, { retain: true })
      await stage.pass(500)
      await assertUpdated('hooked')
      assert.equal(call.mock.callCount(), 1)
    })

    it('takes an update of a topic that it has no space to load', async () => {
      await withOwnIndexes(async () => {
        await stage.untilRole('loading')
        client.publish('loading', 1, { retain: true })
        await stage.pass(500)
        await assertUpdated('loading')
      })
    })
  })

  it('lets neither rules nor in-process publishers exceed a limit', async () => {
    const retainedMessagesMax = 100
    const stage = await startWithRules({ retainedMessagesMax })
    const client = await stage.connect(C1, 'c')
    for (let number = 0; number < retainedMessagesMax; number++)
      stage.broker(C0).mqtt.publications.publish(brokerMessage(`t/${number}`, 'old', 0, true))
    await stage.pass(1100)
    const publisher = stage.broker(C1).mqtt.publications.open(sources.embedded)
    for (const topic of ['embedded', 't/0']) void publisher.publish(brokerMessage(topic, 'new', 1, true))
    client.publish('copy/copied', 1)
    await stage.pass(4000)
    assert.equal(client.outstanding, 0)
    const values = []
    for (const topic of ['embedded', 'copied', 't/0']) values.push(await stage.valueOn(C0, topic))
    assert.deepEqual(values, [undefined, undefined, 'new'])
  })
})
