import assert from 'node:assert/strict'
import { TopicTreeRetainedIndex } from '../../../routing/retained/retained-index.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import { StoredPayloads } from '../../../src/mqtt/retained/stored-payloads.ts'
import { JournalWriter } from '../../../src/storage/journal-writer.ts'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { StoreRetainedJournal } from '../../../src/storage/store-retained-journal.ts'
import { silentLogger } from '../../support/silent-logger.ts'

const BYTES_MAX = 10_000

describe('StoredPayloads (retained-message payloads on disk, with a cache in memory)', () => {
  let clock: VirtualClock
  let journal: StoreRetainedJournal
  let payloads: StoredPayloads

  beforeEach(() => {
    clock = new VirtualClock()
    const writer = new JournalWriter(new MemoryStore({ clock }))
    journal = new StoreRetainedJournal(writer)
    payloads = new StoredPayloads(
      {
        index: new TopicTreeRetainedIndex(),
        retainedJournal: journal,
        journal: writer,
        logger: silentLogger,
        onChanged: () => undefined,
      },
      BYTES_MAX,
    )
  })

  function message(topic: string, text = `of ${topic}`): RetainedEntry {
    const others = {
      qos: 1,
      retain: true,
      properties: undefined,
      expiresAtMs: undefined,
      publisher: '',
    } as const
    return {
      topic,
      payload: Buffer.from(text.padEnd(500)),
      ...others,
      stamp: { time: text.length, origin: 1 },
    }
  }

  const keep = (entry: RetainedEntry): RetainedEntry => payloads.keep(entry, journal.put(entry))

  async function read(entry: RetainedEntry): Promise<string | undefined> {
    const whole = await new Promise<RetainedEntry | undefined>(resolve => payloads.read(entry, resolve))
    return whole && String(whole.payload).trim()
  }

  it('gives one buffer to the subscribers that wait for the same topic', async () => {
    const image = message('firmware')
    const entry = payloads.keep(image, journal.put(image), true)
    await clock.advance(5)
    const reads = [1, 2, 3].map(
      () => new Promise<RetainedEntry | undefined>(done => payloads.read(entry, done)),
    )
    assert.deepEqual([...new Set((await Promise.all(reads)).map(whole => whole?.payload))], [image.payload])
  })

  it('counts long topics and properties towards its memory limit', async () => {
    const properties = Buffer.alloc(2000)
    const kept = Array.from({ length: 5 }, (_, i) =>
      keep({ ...message(`${i}`.padEnd(1500, 't'), 'x'), properties }),
    )
    await clock.advance(5)
    assert.equal(kept.filter(({ whole }) => whole !== undefined).length, 2)
  })

  for (const [cause, mayBypass] of [
    ['write', false],
    ['read', true],
  ] as const)
    it(`copies the properties out of a pooled slab when a ${cause} caches the message`, async () => {
      const contentType = [0x03, 0, 1, 0x61]
      const slab = new Uint8Array(64 * 1024)
      slab.set(contentType)
      const written = { ...message('a'), properties: slab.subarray(0, contentType.length) }
      const entry = payloads.keep(written, journal.put(written), mayBypass)
      await clock.advance(5)
      assert.equal(await read(entry), 'of a')
      for (const properties of [entry.properties, entry.whole?.properties]) {
        assert.equal(properties?.buffer.byteLength, contentType.length)
        assert.deepEqual([...properties], contentType)
      }
    })

  it('stays within its memory limit once the journal has committed, and reads the rest from disk', async () => {
    const kept = Array.from({ length: 50 }, (_, i) => keep(message(`t/${i}`)))
    assert(
      kept.every(({ whole }) => whole !== undefined),
      'the journal cannot answer yet',
    )
    await clock.advance(5)
    const inMemory = kept.filter(({ whole }) => whole !== undefined).length
    assert(inMemory > 0 && inMemory * 500 < BYTES_MAX, `${inMemory} are in memory`)
    assert.deepEqual(
      await Promise.all(kept.map(read)),
      kept.map(({ topic }) => `of ${topic}`),
    )
    assert(kept.filter(({ whole }) => whole !== undefined).length <= inMemory)
  })

  it('caches the payload read last, but not that of a bulk read while the cache is full', async () => {
    const [first, second] = Array.from({ length: 50 }, (_, i) => keep(message(`t/${i}`)))
    await clock.advance(5)
    assert(first !== undefined && second !== undefined)
    await read(first)
    assert.equal(String(first.whole?.payload).trim(), 'of t/0')
    await new Promise(resolve => payloads.read(second, resolve, true))
    assert.equal(second.whole, undefined)
  })

  it('reads a payload that bypassed the cache once it is committed, and caches only that topic’s writes until then', async () => {
    const bypass = (entry: RetainedEntry): RetainedEntry => payloads.keep(entry, journal.put(entry), true)
    const first = bypass(message('a'))
    assert.equal(first.whole, undefined)
    const reading = read(first)
    assert.equal(bypass(message('b')).whole, undefined)
    assert.notEqual(bypass(message('a')).whole, undefined)
    await clock.advance(5)
    assert.equal(await reading, 'of a')
    assert.equal(bypass(message('a')).whole, undefined)
  })

  it('finishes such a read although other writes are always uncommitted', async () => {
    const writes = {
      committed: 0,
      onCommitted: (listener: (upTo: number) => void) => (onCommitted = listener),
    }
    let onCommitted = (_upTo: number): void => undefined
    const entry = message('a')
    const retainedJournal = { read: async () => [writes.committed > 0 ? entry : undefined] }
    payloads = new StoredPayloads({
      index: new TopicTreeRetainedIndex(),
      retainedJournal,
      journal: writes,
      logger: silentLogger,
      onChanged() {},
    })
    let found: RetainedEntry | undefined
    payloads.read(payloads.keep(entry, 1, true), whole => (found = whole))
    await clock.advance(1)
    payloads.keep(message('b'), 2, true)
    writes.committed = 1
    onCommitted(1)
    await clock.advance(1)
    assert.equal(found, entry)
  })

  it('returns nothing for a message that was replaced on disk', async () => {
    const [first] = Array.from({ length: 50 }, (_, i) => keep(message(`t/${i}`)))
    await clock.advance(5)
    assert(first !== undefined && first.whole === undefined)
    const next = keep(message('t/0', 'another one'))
    await clock.advance(5)
    assert.equal(await read(first), undefined)
    assert.equal(await read(next), 'another one')
  })

  it('keeps the payload of an unchanged topic cached while another topic is replaced repeatedly', async () => {
    const steady = keep(message('steady'))
    let changing = keep(message('changing'))
    for (let i = 0; i < 5000; i++) {
      payloads.forget(changing)
      changing = keep(message('changing', `value ${i}`))
      if (i % 100 === 0) await clock.advance(5)
    }
    assert(steady.whole !== undefined)
    assert.equal(await read(changing), 'value 4999')
  })
})
