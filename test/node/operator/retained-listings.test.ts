import assert from 'node:assert/strict'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { limits } from '../../../core/limits.ts'
import { OperatorMessages } from '../../../src/node/operator/operator-messages.ts'
import { MqttHarness } from '../../mqtt/support/mqtt-harness.ts'

type Context = ConstructorParameters<typeof OperatorMessages>[0]

describe('a listing of retained messages', () => {
  it('scans a limited number of topics per page, even if a filter with + matches few', () => {
    const { retained } = new MqttHarness().broker
    const message = { payload: Buffer.from('1'), qos: 0, retain: true, publisher: '' } as const
    const add = (topic: string): unknown =>
      retained.announce({ ...message, topic, properties: undefined, expiresAtMs: undefined })
    for (let i = 0; i < limits.listedPerPageMax + 5; i++) add(`site/${i}/state`)
    add('site/7/alarm')
    add('$SYS/7/alarm')
    const messages = new OperatorMessages({ retained, random: new SeededRandom(1) } as unknown as Context)

    const first = messages.retained({ filter: '+/+/alarm', text: '', limit: 50 })
    const last =
      messages.moreRetained(first.next ?? assert.fail('one page scanned all topics')) ?? assert.fail()
    const topics = [...first.items, ...last.items].map(({ topic }) => topic)
    assert.deepEqual([topics, last.next], [['site/7/alarm'], undefined])
  })
})
