import assert from 'node:assert/strict'
import { limits } from '../../../core/limits.ts'
import type { StoreOperation } from '../../../core/ports/storage/store.ts'
import { FIRST_WILL_NUMBER } from '../../../core/publication.ts'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { PacedStore } from '../../../src/storage/paced-store.ts'
import { clientPrefix, queuedKey, receivedKey } from '../../../src/storage/session-keys.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 600 } }
const COPIES_PER_WRITE = 16
const DEVICES = Array.from({ length: 20 }, (_, index) => `device-${index}`)

/** Records the keys of each batch, and discards the values to save memory. */
class RecordingStore extends MemoryStore {
  readonly batches: string[][] = []

  override append(batch: readonly StoreOperation[]): number {
    this.batches.push(batch.map(({ key }) => key))
    return super.append(batch.map(({ key }) => ({ type: 'del', key })))
  }
}

describe('a message whose copies for offline clients exceed limits.atomicWriteBytesMax', () => {
  const copyKeys = DEVICES.map(device => queuedKey(clientPrefix(device), 0))
  const { atomicWriteBytesMax } = limits
  // A larger payload would be stored once for all copies.
  const payload = Buffer.alloc(limits.sharedPayloadBytesMin - 1)
  let commits: (() => void)[] | undefined
  let store: RecordingStore
  let harness: MqttHarness

  beforeEach(async () => {
    Object.assign(limits, { atomicWriteBytesMax: COPIES_PER_WRITE * payload.length })
    commits = undefined
    const defer = (task: () => void): void => {
      if (commits === undefined) queueMicrotask(task)
      else commits.push(task)
    }
    store = new RecordingStore({ clock: { defer } })
    harness = new MqttHarness({}, new PacedStore(store, { operations: Infinity, bytes: payload.length }))
    for (const device of DEVICES) {
      const client = await harness.connect(device, PERSISTENT)
      await harness.subscribe(client, 'a', 2)
      client.vanish()
    }
  })

  afterEach(() => Object.assign(limits, { atomicWriteBytesMax }))

  const writtenCopies = (): string[] => store.batches.flat().filter(key => copyKeys.includes(key))

  it('is stored for every client at QoS 2, in bounded writes, before its receipt and its PUBREC', async () => {
    const publisher = await harness.connect('publisher', PERSISTENT)
    commits = []
    publisher.send({ cmd: 'publish', topic: 'a', payload, qos: 2, dup: false, retain: false, messageId: 1 })
    await harness.settle()
    assert.equal(writtenCopies().length, COPIES_PER_WRITE + 1)
    while (commits.length > 0) {
      assert.equal(publisher.of('pubrec').length, 0)
      commits.shift()?.()
      await harness.settle()
    }
    assert.deepEqual(writtenCopies().sort(), copyKeys.toSorted())
    assert.deepEqual(store.batches.at(-1), [receivedKey(clientPrefix('publisher'), 1)])
    assert.deepEqual([publisher.of('pubrec').length, harness.broker.stats.droppedQueueFull], [1, 0])
  })

  it('is stored for every client if it is a will', async () => {
    const id = { incarnation: 1, number: FIRST_WILL_NUMBER }
    const message = { topic: 'a', payload, qos: 1, retain: false, publisher: 'gone', id } as const
    const publication = { ...message, properties: undefined, expiresAtMs: undefined }
    const will = { publication, messageExpirySeconds: undefined, delaySeconds: 0 }
    await Promise.all([harness.broker.sessions.wills.publisher.publishStored(will, 0, 0), harness.settle()])
    assert.deepEqual(writtenCopies().sort(), copyKeys.toSorted())
    assert.equal(harness.broker.stats.droppedQueueFull, 0)
  })
})
