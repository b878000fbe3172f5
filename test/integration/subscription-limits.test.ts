import assert from 'node:assert/strict'
import { startBroker, type TestBroker } from '../support/broker.ts'
import { RawClient } from '../support/raw-client.ts'

/** One real node with TCP clients. */
describe('a client that exceeds the subscription limit of a session', function () {
  this.timeout(30_000)
  let broker: TestBroker

  before(async () => {
    broker = await startBroker({ subscriptionsMax: 3 })
  })

  after(() => broker.stop())

  for (const { version, code } of [
    { version: 5, code: 0x97 },
    { version: 4, code: 0x80 },
  ] as const) {
    it(`gets SUBACK code 0x${code.toString(16)} for each excess subscription, while the others work (protocol version ${version})`, async () => {
      const client = await RawClient.open(broker.port, version)
      await client.connect({ clientId: `c${version}` })
      const filters = ['a', '+/b', 'c', 'd', 'e/#'].map(topic => ({ topic, qos: 0 as const }))
      assert.deepEqual((await client.subscribe(filters)).granted, [0, 0, 0, code, code])
      for (const topic of ['d', 'x/b', 'e/f', 'c']) await client.publishThrough(topic, topic, { qos: 1 })
      assert.deepEqual((await client.drainPayloads()).sort(), ['c', 'x/b'])
      await client.drop()
    })
  }
})
