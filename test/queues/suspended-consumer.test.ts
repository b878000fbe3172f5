import assert from 'node:assert/strict'
import type { MessageRef } from '../../core/ports/queues.ts'
import { brokerMessage } from '../../src/mqtt/own-publications.ts'
import { SessionDeliveries } from '../../src/queues/clients/session-deliveries.ts'
import { MqttHarness } from '../mqtt/support/mqtt-harness.ts'

describe('A queue message that reaches its consumer’s node during a suspension', () => {
  it('is sent afterwards, unless the consumer has lost its access meanwhile', async () => {
    const harness = new MqttHarness()
    const client = await harness.connect('c')
    const { sessions } = harness.broker
    const session = sessions.held.get('c')!
    const deliveries = (session.queueDeliveries = new SessionDeliveries(session))
    harness.ownership.mayAct = false
    sessions.setSuspended(true)
    for (const topic of ['revoked', 'allowed']) {
      const owner = { subscriptionIdentifiers: [], answered: () => undefined }
      const publication = brokerMessage(topic, 'x', 1, false)
      deliveries.deliver({ owner, delivery: {} as MessageRef, publication, messageId: undefined })
      if (topic === 'revoked') deliveries.end(owner)
    }
    await harness.settle()
    harness.ownership.mayAct = true
    sessions.setSuspended(false)
    await harness.settle()
    assert.deepEqual(
      client.of('publish').map(({ topic }) => topic),
      ['allowed'],
    )
  })
})
