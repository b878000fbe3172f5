import assert from 'node:assert/strict'
import { MqttHarness } from '../support/mqtt-harness.ts'

describe('A request for a session that awaits confirmation', () => {
  it('is forgotten once its claim must have ended', async () => {
    const harness = new MqttHarness()
    const { held } = harness.broker.sessions
    held.expectConfirmation('abandoned')
    await harness.clock.advance(590_000)
    held.expectConfirmation('recent')
    await harness.clock.advance(20_000)
    for (const clientId of ['abandoned', 'recent']) await harness.connect(clientId)
    assert.equal(held.isConfirmationOutdated('recent', undefined), true)
    assert.equal(held.isConfirmationOutdated('abandoned', undefined), false)
  })
})
