import assert from 'node:assert/strict'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { clientPrefix, queuedKey } from '../../../src/storage/session-keys.ts'
import type { MqttOptions } from '../../../src/mqtt/mqtt-options.ts'
import type { MemoryClient } from '../support/memory-stream.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

const kept = { clean: false, properties: { sessionExpiryInterval: 600 } }
const WINDOW = 8
const COUNT = 200

const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, i) => from + i)

describe('the queue of a persistent session', function () {
  this.timeout(20_000)
  let harness: MqttHarness

  async function start(options: Partial<MqttOptions> = {}, entries?: Map<string, Uint8Array>): Promise<void> {
    const clock = { defer: (task: () => void) => void Promise.resolve().then(task) }
    const store = new MemoryStore({ clock, ...(entries && { entries }) })
    harness = new MqttHarness(
      { queueWindow: WINDOW, queueMessagesMax: Infinity, receiveMax: 65_535, ...options },
      store,
    )
  }
  async function publish(from: number, to: number, qos: 1 | 2 = 1): Promise<void> {
    const publisher = await harness.connect('p')
    for (const number of range(from, to)) {
      const messageId = number - from + 1
      publisher.send({
        cmd: 'publish',
        topic: 'a',
        payload: String(number),
        qos,
        dup: false,
        retain: false,
        messageId,
      })
    }
    await harness.settle()
    publisher.vanish()
  }

  async function queued(qos: 1 | 2 = 1): Promise<void> {
    const client = await harness.connect('s', kept)
    await harness.subscribe(client, 'a', qos)
    client.vanish()
    await harness.settle()
    await publish(0, COUNT, qos)
  }

  /** Acknowledges messages until `count` have arrived, for at most 500 rounds. Returns all payloads received so far, as numbers. */
  async function take(client: MemoryClient, count: number): Promise<number[]> {
    for (let seen = 0, turns = 0; seen < count && turns < 500; turns++) {
      const received = client.of('publish')
      for (const { qos, messageId = 0 } of received.slice(seen)) {
        client.send({ cmd: qos === 2 ? 'pubrec' : 'puback', messageId })
        if (qos === 2) client.send({ cmd: 'pubcomp', messageId })
      }
      seen = received.length
      await harness.settle()
    }
    return client.of('publish').map(({ payload }) => Number(payload))
  }

  const session = () => harness.broker.sessions.held.get('s') ?? assert.fail('there is no session')

  it('stores messages for its offline client on disk, not in memory, and delivers them before newer ones on reconnect', async () => {
    await start()
    await queued()
    assert.deepEqual([session().queuedCount, session().queue.storedCount], [COUNT, COUNT])
    const client = await harness.connect('s', kept)
    await publish(COUNT, COUNT + 10)
    assert.deepEqual(await take(client, COUNT + 10), range(0, COUNT + 10))
    await harness.settle()
    assert.deepEqual(harness.broker.stats.queued, { messages: 0, bytes: 0, inflightBytes: 0 })
  })

  it('delays CONNACK until its first messages have been read from disk, so that they follow it directly', async () => {
    await start()
    await queued()
    const { journal } = harness
    const readQueue = journal.readQueue.bind(journal)
    const disk = Promise.withResolvers<undefined>()
    journal.readQueue = async (...range) => disk.promise.then(() => readQueue(...range))
    const client = await harness.connect('s', kept)
    assert.equal(client.received.length, 0)
    disk.resolve(undefined)
    await harness.settle()
    assert.equal(client.received[0]?.cmd, 'connack')
    assert.ok(client.of('publish').length >= WINDOW)
  })

  it('keeps only the head of a long backlog in memory while its client is connected', async () => {
    await start({ inflightMax: 2 })
    await harness.subscribe(await harness.connect('s', kept), 'a', 1)
    await publish(0, COUNT)
    assert.deepEqual([session().queuedCount, session().queue.storedCount], [COUNT, COUNT - WINDOW - 2])
  })

  it('[MQTT-3.3.1-1] sets DUP on exactly the messages that were in flight when its client disconnected', async () => {
    await start({ inflightMax: 3 })
    const first = await harness.connect('s', kept)
    await harness.subscribe(first, 'a', 1)
    await publish(0, 6)
    first.vanish()
    await harness.settle()
    assert.equal(session().queue.storedCount, 6)
    const second = await harness.connect('s', kept)
    assert.deepEqual(await take(second, 6), range(0, 6))
    const ids = (client: MemoryClient) => client.of('publish').map(({ messageId }) => messageId)
    assert.deepEqual(ids(second).slice(0, 3), ids(first))
    assert.deepEqual(
      second.of('publish').map(({ dup }) => dup),
      [true, true, true, false, false, false],
    )
  })

  it('is delivered completely and in order at QoS 2 across repeated reconnects', async () => {
    await start()
    await queued(2)
    const all: number[] = []
    for (let times = 0; times < 3; times++) {
      const client = await harness.connect('s', kept)
      all.push(...(await take(client, 70)))
      client.vanish()
      await harness.settle()
    }
    assert.deepEqual([...new Set(all)], range(0, COUNT))
  })

  it('is restored after a restart without being loaded into memory', async () => {
    const disk = new Map<string, Uint8Array>()
    await start({}, disk)
    await queued()
    const { bytes } = harness.broker.stats.queued
    await start({}, disk)
    await harness.broker.restore()
    assert.deepEqual(harness.broker.stats.queued, { messages: COUNT, bytes, inflightBytes: 0 })
    assert.equal(session().queue.storedCount, COUNT)
    const [unclaimed] = harness.broker.sessions.unclaimed()
    harness.ownership.answer = () => ({
      status: 'claimed',
      token: { epoch: 1, revision: 9 },
      isTransferred: false,
      resumableToken: unclaimed?.token,
    })
    const client = await harness.connect('s', kept)
    assert.deepEqual(await take(client, COUNT), range(0, COUNT))
    await harness.settle()
    assert.deepEqual(harness.broker.stats.queued, { messages: 0, bytes: 0, inflightBytes: 0 })
    assert.equal([...disk.keys()].filter(key => key.includes('/2/')).length, 0)
  })

  it('drops the oldest message when full if queues.sessionDrop is "oldest"', async () => {
    await start({ queueDrop: 'oldest', queueMessagesMax: 50 })
    await queued()
    const client = await harness.connect('s', kept)
    assert.deepEqual(await take(client, 50), range(COUNT - 50, COUNT))
    assert.equal(harness.broker.stats.droppedQueueFull, COUNT - 50)
    await harness.settle()
    assert.deepEqual(harness.broker.stats.queued, { messages: 0, bytes: 0, inflightBytes: 0 })
  })

  describe('while it is being read from disk', () => {
    const disk = new Map<string, Uint8Array>()
    const storedKeys = (): string[] => [...disk.keys()].filter(key => key.startsWith(clientPrefix('s')))

    beforeEach(async () => {
      disk.clear()
      await start({}, disk)
      await queued()
    })

    afterEach(() => assert.deepEqual(harness.errors, []))

    /** Lets the next read run, but withholds its result until the returned function is called. */
    function holdNextRead(): () => Promise<void> {
      const { journal } = harness
      const readQueue = journal.readQueue.bind(journal)
      const released = Promise.withResolvers<void>()
      let heldCount = 0
      journal.readQueue = async (...range) => {
        journal.readQueue = readQueue
        const entries = await readQueue(...range)
        heldCount = entries.length
        await released.promise
        return entries
      }
      return async () => {
        assert.notEqual(heldCount, 0, 'no read was in progress')
        released.resolve()
        await harness.settle()
      }
    }

    /** Asserts that the client's session delivers new messages only, although they reuse the old queue positions. */
    async function assertStartsEmpty(client: MemoryClient): Promise<void> {
      assert.equal(client.of('connack')[0]?.sessionPresent, false)
      await harness.subscribe(client, 'a', 1)
      await publish(COUNT, 2 * COUNT)
      assert.deepEqual(await take(client, COUNT), range(COUNT, 2 * COUNT))
      assert.deepEqual(harness.broker.stats.queued, { messages: 0, bytes: 0, inflightBytes: 0 })
    }

    it('accepts new messages and delivers them after the stored ones, without duplicates', async () => {
      const release = holdNextRead()
      const client = await harness.connect('s', kept)
      await publish(COUNT, COUNT + 10)
      assert.deepEqual([client.received, session().queuedCount], [[], COUNT + 10])
      await release()
      assert.deepEqual(await take(client, COUNT + 10), range(0, COUNT + 10))
      assert.deepEqual(harness.broker.stats.queued, { messages: 0, bytes: 0, inflightBytes: 0 })
    })

    it('is deleted when the session expires, and none of it reaches the next session', async () => {
      const first = await harness.connect('s', { clean: false, properties: { sessionExpiryInterval: 1 } })
      const release = holdNextRead()
      await take(first, 3 * WINDOW)
      first.vanish()
      await harness.clock.advance(3000)
      assert.deepEqual([harness.broker.sessions.held.has('s'), storedKeys()], [false, []])
      const second = await harness.connect('s', kept)
      await release()
      await assertStartsEmpty(second)
    })

    it('is deleted when DISCONNECT ends the session, and the completed read restores nothing', async () => {
      const first = await harness.connect('s', kept)
      const release = holdNextRead()
      await take(first, 3 * WINDOW)
      first.send({ cmd: 'disconnect', reasonCode: 0, properties: { sessionExpiryInterval: 0 } })
      await harness.settle()
      await release()
      assert.deepEqual([harness.broker.sessions.held.has('s'), storedKeys()], [false, []])
      await assertStartsEmpty(await harness.connect('s', kept))
    })

    it('[MQTT-3.1.2-4] is discarded by a Clean Start that takes over a connected client', async () => {
      const first = await harness.connect('s', kept)
      const release = holdNextRead()
      await take(first, 3 * WINDOW)
      const second = await harness.connect('s', { ...kept, clean: true })
      await release()
      assert.equal(first.isClosed, true)
      await assertStartsEmpty(second)
    })

    it('[MQTT-3.1.2-4] is discarded by a Clean Start that arrives before the previous CONNECT is answered', async () => {
      const release = holdNextRead()
      const first = await harness.connect('s', kept)
      const second = await harness.connect('s', { ...kept, clean: true })
      await release()
      assert.equal(first.isClosed, true)
      await assertStartsEmpty(second)
    })
  })

  it('is reported as session.read-failed if a stored message is corrupt, while another session is served', async () => {
    const disk = new Map<string, Uint8Array>()
    await start({}, disk)
    const offline = await harness.connect('other', kept)
    await harness.subscribe(offline, 'a', 1)
    offline.vanish()
    await queued()
    const prefix = queuedKey(clientPrefix('s'), 0).replace(/\d+$/, '')
    const key = [...disk.keys()].find(stored => stored.startsWith(prefix)) ?? assert.fail('nothing is queued')
    disk.set(key, (disk.get(key) as Uint8Array).slice(0, -1))
    const damaged = await harness.connect('s', kept)
    const other = await harness.connect('other', kept)
    await publish(COUNT, COUNT + 10)
    assert.deepEqual(await take(other, COUNT + 10), range(0, COUNT + 10))
    assert.deepEqual(
      damaged.received.map(({ cmd }) => cmd),
      ['connack'],
    )
    assert.deepEqual(
      harness.errors.map(({ fields }) => [fields?.['event'], fields?.['clientId']]),
      [['session.read-failed', 's']],
    )
    assert.ok(String(harness.errors[0]?.fields?.['error']).includes(key))
  })
})
