import assert from 'node:assert/strict'
import mqtt from 'mqtt'
import { startBroker } from '../support/broker.ts'

describe('MQTT.js with default options', function () {
  this.timeout(60_000)

  it('retries through an outage of the authentication service, over TCP and WebSocket and in MQTT 3.1.1 and 5', async () => {
    const failed = new Set<string>()
    const authenticate = ({ clientId }: { clientId: string }): boolean => {
      if (failed.has(clientId)) return true
      failed.add(clientId)
      throw new Error('the service is down')
    }
    const broker = await startBroker({ access: { authenticate } })
    try {
      const attempts = Object.values(broker.urls).flatMap(url =>
        ([4, 5] as const).map(async protocolVersion =>
          (await mqtt.connectAsync(url, { protocolVersion })).endAsync(),
        ),
      )
      await Promise.all(attempts)
      assert.equal(failed.size, 4)
    } finally {
      await broker.stop()
    }
  })
})
