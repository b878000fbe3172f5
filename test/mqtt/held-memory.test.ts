import assert from 'node:assert/strict'
import { BufferPool } from '../../src/mqtt/connection/buffer-pool.ts'
import type { ClientConnection } from '../../src/mqtt/connection/client-connection.ts'
import { OutputBuffer } from '../../src/mqtt/connection/output-buffer.ts'
import { variableByteInteger } from '../support/raw-packet.ts'
import { MemoryClient } from './support/memory-stream.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

const persistent = { clean: false, properties: { sessionExpiryInterval: 3600 } }

describe('the memory that a connection holds', () => {
  let harness: MqttHarness
  let publisher: MemoryClient

  beforeEach(async () => {
    harness = new MqttHarness({ queueBytesMax: 2 ** 24 })
    publisher = await harness.connect('publisher')
  })

  const connectionOf = (client: MemoryClient): ClientConnection =>
    [...harness.broker.sessions.connections].find(({ stream }) => stream === client.stream)!

  function heldBytes(client: MemoryClient): number {
    const { heapBytes, bufferBytes } = connectionOf(client).heldMemory
    return heapBytes + bufferBytes
  }

  async function publish(topic: string, count: number, byteCount: number, qos: 0 | 1): Promise<void> {
    for (let messageId = 1; messageId <= count; messageId++) {
      const payload = String(messageId).padEnd(byteCount)
      publisher.send({ cmd: 'publish', topic, payload, qos, messageId, dup: false, retain: false })
      await harness.settle()
    }
  }

  it('is nothing for an idle client', () => {
    assert.equal(heldBytes(publisher), 0)
  })

  it('includes unread output, and the cost of its many small writes, until it drains', async () => {
    const viewer = await harness.connect('viewer')
    await harness.subscribe(viewer, 'camera', 0)
    viewer.isStalled = true
    await publish('camera', 100, 10, 0)
    assert(heldBytes(viewer) > 10 * viewer.stream.pendingBytes)
    viewer.drain()
    assert.equal(heldBytes(viewer), 0)
  })

  it('includes the messages in flight and in the queue of a client that does not acknowledge', async () => {
    const viewer = await harness.connect('viewer')
    await harness.subscribe(viewer, 'camera')
    await publish('camera', 100, 50_000, 1)
    assert(heldBytes(viewer) >= 5_000_000 && heldBytes(viewer) < 7_000_000, String(heldBytes(viewer)))
  })

  it('includes the allocations that rare small messages keep alive', async () => {
    const viewer = await harness.connect('viewer')
    await harness.subscribe(viewer, 'rare')
    for (let index = 0; index < 10; index++) {
      await publish('rare', 1, 100, 1)
      await publish('other', 4, Buffer.poolSize / 4, 1)
    }
    assert(heldBytes(viewer) >= 9 * Buffer.poolSize)
  })

  it('includes half a packet, whose sender is shed with 0x97 Quota exceeded', () => {
    publisher.sendBytes(Buffer.concat([Buffer.of(0x30), variableByteInteger(900_000), Buffer.alloc(500_000)]))
    assert(heldBytes(publisher) >= 900_000)
    connectionOf(publisher).shed('memory is short')
    assert.deepEqual([publisher.of('disconnect')[0]?.reasonCode, publisher.isClosed], [0x97, true])
    assert.equal(harness.broker.ended.count('quota'), 1)
  })

  it('is freed without loss for a persistent session', async () => {
    const viewer = await harness.connect('viewer', persistent)
    await harness.subscribe(viewer, 'camera')
    viewer.isStalled = true
    await publish('camera', 50, 50_000, 1)
    connectionOf(viewer).shed('memory is short')
    assert.equal(harness.broker.sessions.held.get('viewer')?.queue.storedCount, 50)

    const returned = await harness.connect('viewer', persistent)
    for (let index = 0; index < 50; index++) {
      await harness.settle()
      returned.send({ cmd: 'puback', messageId: returned.of('publish')[index]?.messageId ?? 0 })
    }
    const numbers = returned.of('publish').map(({ payload }) => Number(String(payload)))
    assert.deepEqual(
      numbers,
      Array.from({ length: 50 }, (_, index) => index + 1),
    )
  })
})

describe('OutputBuffer', () => {
  it('keeps only a few buffers of a client that never catches up', () => {
    const pool = new BufferPool()
    let keptCount = 0
    pool.release = () => {
      keptCount++
    }
    const client = new MemoryClient(5)
    client.isStalled = true
    const output = new OutputBuffer(pool)
    for (let index = 0; index < 1000; index++) {
      output.append(Buffer.alloc(100))
      output.flushTo(client.stream)
    }
    client.drain()
    output.flushTo(client.stream)
    assert(keptCount > 0 && keptCount <= 32, `${keptCount} buffers were kept`)
  })
})
