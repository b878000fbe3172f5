import assert from 'node:assert/strict'
import { generate } from 'mqtt-packet'
import { MqttHarness } from './support/mqtt-harness.ts'

describe('A sensor that publishes without awaiting CONNACK', () => {
  function report(harness: MqttHarness, payload: string, clean: boolean): void {
    const sensor = harness.open(4)
    sensor.sendBytes(
      Buffer.concat([
        generate({ cmd: 'connect', clientId: 'sensor', clean }),
        generate({ cmd: 'publish', topic: 't', payload, qos: 0, dup: false, retain: false }),
        generate({ cmd: 'disconnect' }),
      ]),
    )
  }

  for (const clean of [true, false])
    it(`loses no message when a delayed node reads several of its connections at once (clean: ${clean})`, async () => {
      const harness = new MqttHarness()
      const backend = await harness.connect('backend')
      await harness.subscribe(backend, 't')
      for (const payload of ['1', '2', '3']) report(harness, payload, clean)
      const latest = await harness.connect('sensor', { clean }, 4)
      await harness.clock.advance(100)
      assert.deepEqual(
        backend.of('publish').map(({ payload }) => String(payload)),
        ['1', '2', '3'],
      )
      assert.deepEqual([latest.of('connack').length, latest.isClosed], [1, false])
    })

  it('connects again if the connection before it is cancelled', async () => {
    const harness = new MqttHarness()
    report(harness, '1', false)
    await harness.settle()
    report(harness, '2', false)
    const latest = harness.open(4)
    latest.send({ cmd: 'connect', clientId: 'sensor', clean: false })
    harness.broker.sessions.held.cancelConnect('sensor')
    await harness.settle()
    assert.equal(latest.of('connack').length, 1)
  })
})
