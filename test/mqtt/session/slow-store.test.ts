import assert from 'node:assert/strict'
import { limits } from '../../../core/limits.ts'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { PacedStore } from '../../../src/storage/paced-store.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 600 } }
const COUNT = 100
const PAYLOAD_BYTES = 64 * 1024

describe('a store that commits more slowly than a client publishes', () => {
  for (const [qos, response] of [
    [1, 'puback'],
    [2, 'pubrec'],
  ] as const)
    it(`pauses only that client, and loses none of its QoS ${qos} messages`, async () => {
      let disk: Promise<unknown> = Promise.resolve()
      const store = new MemoryStore({ clock: { defer: task => void disk.then(task) } })
      const harness = new MqttHarness(
        { receiveMax: COUNT, queueBytesMax: Infinity, queueMessagesMax: Infinity },
        new PacedStore(store),
      )
      const offline = await harness.connect('offline', PERSISTENT)
      await harness.subscribe(offline, 'a')
      offline.vanish()
      const [bulk, device] = [await harness.connect('bulk'), await harness.connect('device')]
      const { stats } = harness.broker

      const stall = Promise.withResolvers()
      disk = stall.promise
      const packet = { cmd: 'publish', topic: 'a', qos, dup: false, retain: false } as const
      // The payloads differ, because equal ones would be stored once.
      for (let messageId = 1; messageId <= COUNT; messageId++)
        bulk.send({ ...packet, payload: Buffer.alloc(PAYLOAD_BYTES, messageId), messageId })
      await harness.settle()
      assert.equal(stats.payloadBytesReceived, limits.writeBytesMax)
      for (const messageId of [1, 2]) device.send({ ...packet, payload: 'small', messageId })
      device.send({ cmd: 'pingreq' })
      await harness.settle()
      assert.equal(device.of('pingresp').length, 1)

      stall.resolve(undefined)
      for (let round = 0; round < COUNT && bulk.of(response).length < COUNT; round++) await harness.settle()
      assert.deepEqual(
        [bulk.of(response).length, device.of(response).length, stats.queued.messages],
        [COUNT, 2, COUNT + 2],
      )
    })
})
