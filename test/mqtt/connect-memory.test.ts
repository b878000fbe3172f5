import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import { connectFrame, field } from '../support/raw-packet.ts'
import { MqttHarness } from './support/mqtt-harness.ts'
import type { MemoryClient } from './support/memory-stream.ts'

describe('ConnectMemory', () => {
  const large = connectFrame({
    version: 5,
    flags: 0x82,
    payload: [field('large'), field('x'.repeat(65_535))],
  })
  const sendsMost = (harness: MqttHarness): MemoryClient => {
    const client = harness.open()
    client.sendBytes(large.subarray(0, 65_000))
    return client
  }

  it('refuses large CONNECTs with 0x89 while incomplete ones fill its limit, still accepts small ones, and recovers', async () => {
    const harness = new MqttHarness({ connectionsMax: 2000 })
    const waiting: MemoryClient[] = []
    for (let held = 65_000; held <= limits.connectBytesTotalMax; held += 65_000)
      waiting.push(sendsMost(harness))
    assert(waiting.every(({ isClosed }) => !isClosed))
    for (const late of [sendsMost(harness), harness.open()]) {
      if (!late.isClosed) late.sendBytes(large)
      assert.equal(late.of('connack')[0]?.reasonCode, 0x89)
      assert(late.isClosed)
    }
    assert.equal((await harness.connect('ordinary')).of('connack')[0]?.reasonCode, 0)

    const [finishes, ...leave] = waiting
    finishes?.sendBytes(large.subarray(65_000))
    await harness.settle()
    assert.equal(finishes?.of('connack')[0]?.reasonCode, 0)
    assert(!sendsMost(harness).isClosed, 'the place of the one that was let in')
    assert(sendsMost(harness).isClosed)
    leave[0]?.vanish()
    assert(!sendsMost(harness).isClosed, 'the place of the one that left')
  })

  it('frees the memory of a CONNECT that is incomplete after ten seconds', async () => {
    const harness = new MqttHarness({ connectionsMax: 2000 })
    for (let held = 65_000; held <= limits.connectBytesTotalMax; held += 65_000) sendsMost(harness)
    assert(sendsMost(harness).isClosed)
    await harness.clock.advance(limits.connectTimeoutMs + 2000)
    assert(!sendsMost(harness).isClosed)
  })
})
