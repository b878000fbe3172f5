import assert from 'node:assert/strict'
import { decodePublish, encodePublish, stampPublish } from '../../routing/wire/forward-codec.ts'
import type { RetainedEntry } from '../../core/ports/retained.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { MemoryStore } from '../../sim/ports/memory-store.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

/** Returns the entry as another node receives it. */
function travelled(entry: RetainedEntry): RetainedEntry {
  const frame = encodePublish(entry)
  stampPublish(frame, entry.qos === 0 ? 0 : 1, 0)
  const publication = decodePublish(frame, 0)?.publication
  return publication?.stamp === undefined
    ? assert.fail('no stamp')
    : { ...publication, stamp: publication.stamp }
}

describe('No Local for retained messages [MQTT-3.8.3-3]', () => {
  /** Returns the topics of the retained messages that the client receives with No Local. */
  async function receivedBy(harness: MqttHarness, clientId: string): Promise<string[]> {
    const client = await harness.connect(clientId)
    const subscription = { topic: '#', qos: 1, nl: true, rap: false, rh: 0 } as const
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [subscription] })
    await harness.settle()
    return client.of('publish').map(({ topic }) => topic)
  }

  async function publish(harness: MqttHarness, clientId: string, topic: string): Promise<RetainedEntry> {
    const client = await harness.connect(clientId)
    const flags = { cmd: 'publish', dup: false, retain: true } as const
    client.send({ ...flags, topic, payload: 'kept', qos: 1, messageId: 1 })
    await harness.settle()
    return wholeEntry(harness, topic)
  }

  function wholeEntry(harness: MqttHarness, topic: string): RetainedEntry {
    return harness.broker.retained.entryOf(topic)?.whole ?? assert.fail('it is not kept')
  }

  it('applies on other nodes, whichever node relayed the message', async () => {
    const nodes = [new MqttHarness(), new MqttHarness(), new MqttHarness()] as const
    const entries = [await publish(nodes[0], 'a', 'of/a'), await publish(nodes[0], 'b', 'of/b')]
    for (const entry of entries) {
      assert(nodes[1].broker.retained.apply(travelled(entry)))
      assert(nodes[2].broker.retained.apply(travelled(wholeEntry(nodes[1], entry.topic))))
    }
    for (const node of nodes) {
      assert.deepEqual(await receivedBy(node, 'a'), ['of/b'])
      assert.deepEqual(await receivedBy(node, 'b'), ['of/a'])
    }
  })

  it('applies after a restart', async () => {
    const clock = new VirtualClock()
    const store = new MemoryStore({ clock })
    const before = new MqttHarness({}, store)
    await publish(before, 'a', 'of/a')
    await publish(before, 'b', 'of/b')
    await clock.advance(5)
    const after = new MqttHarness({}, store)
    await after.broker.restore()
    assert.deepEqual(await receivedBy(after, 'a'), ['of/b'])
  })

  it('does not apply to a message whose stamp does not identify the publisher', async () => {
    const harness = new MqttHarness()
    const entry = await publish(harness, 'a', 'of/a')
    const stamp = { time: entry.stamp.time + 1, origin: 2 ** 51 }
    assert(harness.broker.retained.apply({ ...entry, stamp }))
    assert.deepEqual(await receivedBy(harness, 'a'), ['of/a'])
  })
})
