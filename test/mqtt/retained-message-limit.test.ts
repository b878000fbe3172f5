import assert from 'node:assert/strict'
import { MqttHarness } from './support/mqtt-harness.ts'
import { retainedMessage } from './support/retained-store.ts'

describe('retained.messagesMax', () => {
  it('counts each topic once, and neither deleted messages nor $SYS statistics', () => {
    const { retained } = new MqttHarness({ retainedMessagesMax: 2 }).broker
    const publish = (topic: string, payload = 'x') => retained.publish(retainedMessage(topic, payload))
    retained.announce(retainedMessage('$SYS/broker/uptime', '1'))
    assert.deepEqual([publish('a'), publish('a'), publish('b'), publish('c')], [true, true, true, false])
    assert.deepEqual([publish('a', ''), publish('c'), publish('d')], [true, true, false])
  })
})
