import assert from 'node:assert/strict'
import { FeedImage } from '../../../gossip/feeds/feed-image.ts'
import { FeedWriter } from '../../../gossip/feeds/feed-writer.ts'
import { LocalInterest } from '../../../gossip/local-interest.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { TopicHasher } from '../../../core/interest-hash.ts'
import { limits } from '../../../core/limits.ts'
import { MemoryRecords } from '../memory-records.ts'

const CLUSTER = 'test'

/** A node's local interest, and the FeedWriter that writes it to in-memory records. */
class WriterHarness {
  readonly clock = new VirtualClock()
  readonly records = new MemoryRecords(this.clock)
  readonly filters = new Set<string>()
  readonly faults: (string | undefined)[] = []
  /** The Bloom filter's checksum at the end of each batch, by sequence. */
  readonly announced = new Map<number, number>()
  readonly local: LocalInterest
  readonly writer: FeedWriter

  constructor() {
    this.local = new LocalInterest(
      {
        local: { filters: () => [...this.filters] },
        clock: this.clock,
        publish: (messages, sequence) => {
          this.announced.set(sequence, this.local.summary().exactChecksum)
          this.writer.add(messages)
        },
        appliedByAll: () => Infinity,
        onNewGeneration: () => this.writer.renew(),
        batchIntervalMs: () => 20,
      },
      CLUSTER,
    )
    this.local.start('node-a', 7)
    const { records, clock, local } = this
    this.writer = new FeedWriter({ records, clock, local, onChanged: fault => this.faults.push(fault) })
  }

  toggle(filter: string): void {
    if (this.filters.delete(filter)) this.local.change(filter, false)
    else {
      this.filters.add(filter)
      this.local.change(filter, true)
    }
  }

  image(): FeedImage | undefined {
    return FeedImage.load(this.records.all(), new TopicHasher(CLUSTER))
  }

  /** Asserts that the stored records have the sequence, generation, counts and checksums of the local summary. */
  assertComplete(): void {
    const { sequence, generation, exactCount, exactChecksum, patternCount, patternChecksum } =
      this.local.summary()
    const expected = { sequence, generation, exactCount, exactChecksum, patternCount, patternChecksum }
    assert.deepEqual(this.image()?.state, expected)
  }

  get names(): readonly string[] {
    return [...this.records.values.keys()]
  }
}

describe('FeedWriter, which writes the interest of a node to the coordination store', () => {
  it('writes a snapshot and then deltas, which together equal the announced interest', async () => {
    const node = new WriterHarness()
    for (let i = 0; i < 100; i++) node.toggle(`before/${i}`)
    node.toggle('wild/+')
    await node.clock.advance(100)
    assert.equal(node.records.writes.length, 0)
    node.writer.start()
    await node.clock.advance(100)
    assert.equal(node.writer.isWritten, true)
    node.assertComplete()
    for (let i = 50; i < 150; i++) node.toggle(`before/${i}`)
    node.toggle('wild/+')
    node.toggle('more/#')
    await node.clock.advance(200)
    node.assertComplete()
  })

  it('batches 100 changes made within a second into at most 22 writes of under 1,000 bytes each', async () => {
    const node = new WriterHarness()
    for (let i = 0; i < 20_000; i++) node.toggle(`site/${i}`)
    node.writer.start()
    await node.clock.advance(2000)
    node.assertComplete()
    const before = node.records.writes.length
    for (let i = 0; i < 100; i++) {
      node.toggle(`site/${i}`)
      await node.clock.advance(10)
    }
    const writes = node.records.writes.slice(before)
    assert.ok(writes.length <= 22, `${writes.length} writes`)
    assert.ok(Math.max(...writes.map(({ bytes }) => bytes)) < 1000)
    await node.clock.advance(200)
    node.assertComplete()
  })

  it('bounds its delta log by writing snapshots, and its records stay readable meanwhile', async () => {
    const node = new WriterHarness()
    for (let i = 0; i < 3000; i++) node.toggle(`site/${i}`)
    for (let i = 0; i < 500; i++) node.toggle(`wild/${i}/+`)
    node.writer.start()
    await node.clock.advance(1000)
    let unreadable = 0
    let logValues = 0
    for (let round = 0; round < 400; round++) {
      for (let i = 0; i < 50; i++) node.toggle(`site/${(round * 37 + i * 61) % 6000}`)
      if (round % 10 === 0) node.toggle(`wild/${round}/+`)
      await node.clock.advance(25)
      if (node.image() === undefined) unreadable++
      logValues = Math.max(logValues, node.records.all('d/').length)
    }
    assert.equal(unreadable, 0)
    await node.clock.advance(500)
    node.assertComplete()
    const bytes = node.records.writes.reduce((sum, write) => sum + write.bytes, 0)
    const changes = 400 * 51
    assert.ok(
      logValues < 300 && bytes / changes < 40,
      `${logValues} values, ${bytes / changes} bytes a change`,
    )
    assert.ok(node.records.all('d/').length < 200)
    assert.equal(new Set(node.records.all('p/').map(({ name }) => name.split('/')[1])).size, 1)
  }).timeout(30_000)

  it('stores no Bloom filter segment that is newer than the end of its log when it replaces a snapshot', async () => {
    const node = new WriterHarness()
    node.writer.start()
    await node.clock.advance(100)
    const wrongAt: (number | undefined)[] = []
    let segmentWrites = 0
    node.records.watch('node-a', 7, 's/', {
      onReset: () => {},
      onPut: () => {
        segmentWrites++
        const state = node.image()?.state
        if (state === undefined || state.exactChecksum !== node.announced.get(state.sequence))
          wrongAt.push(state?.sequence)
      },
    })
    for (let i = 0; i < 20_000; i++) {
      node.toggle(`site/${i}`)
      if (i >= 500) node.toggle(`site/${i - 500}`)
      if (i % 20 === 0) await node.clock.advance(2)
    }
    assert.ok(segmentWrites > 1, `${segmentWrites} writes of segments`)
    assert.deepEqual(wrongAt, [])
  }).timeout(30_000)

  it('writes a new snapshot when the Bloom filter is resized (a new generation), and deletes the old segments', async () => {
    const node = new WriterHarness()
    node.writer.start()
    for (let i = 0; i < 30_000; i++) {
      node.toggle(`site/${i}`)
      if (i % 1000 === 0) await node.clock.advance(5)
    }
    await node.clock.advance(3000)
    assert.ok(node.local.summary().generation > 1)
    node.assertComplete()
    const generations = new Set(node.records.all('s/').map(({ name }) => name.split('/')[1]))
    assert.deepEqual([...generations], [String(node.local.summary().generation)])
  }).timeout(30_000)

  it('completes a snapshot on a slow store while subscriptions keep changing', async () => {
    const node = new WriterHarness()
    node.records.delayMs = 200
    node.writer.start()
    for (let i = 0; i < 200; i++) {
      node.toggle(`site/${i}`)
      await node.clock.advance(10)
    }
    assert.equal(node.writer.isWritten, true)
    await node.clock.advance(1000)
    node.assertComplete()
  })

  it('lets the log of a large interest grow longer before it rewrites the snapshot', async () => {
    const node = new WriterHarness()
    for (let i = 0; i < 300_000; i++) node.toggle(`site/${i}`)
    await node.clock.advance(1000)
    node.writer.start()
    await node.clock.advance(1000)
    let longest = 0
    for (let i = 0; i < 1100; i++) {
      node.toggle(`site/${i}`)
      await node.clock.advance(60)
      if (i === 999) longest = node.records.all('d/').length
    }
    assert.equal(longest, 1000)
    assert.ok(node.records.all('d/').length < 100)
    node.assertComplete()
  }).timeout(30_000)

  it('cleans up the pattern records of an abandoned snapshot', async () => {
    const node = new WriterHarness()
    for (let i = 0; i < 20_000; i++) node.toggle(`${'y'.repeat(50)}/${i}/+`)
    for (let i = 0; i < 100_000; i++) node.toggle(`site/${i}`)
    node.writer.start()
    while (node.records.all('p/').length === 0) await node.clock.advance(0.5)
    assert.equal(node.writer.isWritten, false)
    node.writer.renew()
    for (let i = 1000; i < 20_000; i++) node.toggle(`${'y'.repeat(50)}/${i}/+`)
    await node.clock.advance(3000)
    node.assertComplete()
    assert.equal(new Set(node.records.all('p/').map(({ name }) => name.split('/')[1])).size, 1)
  }).timeout(30_000)

  it('keeps every write within the size limits, even for very long filters', async () => {
    const node = new WriterHarness()
    node.toggle(`${'x'.repeat(65_000)}/+`)
    for (let i = 0; i < 2000; i++) node.toggle(`${'y'.repeat(300)}/${i}/+`)
    node.writer.start()
    await node.clock.advance(1000)
    node.toggle(`${'z'.repeat(65_000)}/+`)
    await node.clock.advance(500)
    node.assertComplete()
    for (const value of node.records.values.values()) assert.ok(value.length <= limits.routeValueBytesMax)
    for (const { changes, bytes } of node.records.writes) {
      assert.ok(changes <= limits.routeWriteChangesMax && bytes <= limits.routeWriteBytesMax)
    }
  })

  it('rewrites all its records after the coordination store has lost them', async () => {
    const node = new WriterHarness()
    for (let i = 0; i < 100; i++) node.toggle(`site/${i}`)
    node.writer.start()
    await node.clock.advance(200)
    node.records.next = 'lost'
    node.records.values.clear()
    await node.clock.advance(10_000) // nothing changes, so the writer detects the loss with its periodic check
    assert.equal(node.records.clears, 2)
    assert.equal(node.writer.isWritten, true)
    node.assertComplete()
  })

  it('reports a full coordination store and retries', async () => {
    const node = new WriterHarness()
    node.toggle('a')
    node.records.next = 'full'
    node.writer.start()
    await node.clock.advance(100)
    assert.deepEqual(node.faults, ['full'])
    node.toggle('b') // must not cause an earlier retry
    await node.clock.advance(1000)
    assert.equal(node.writer.isWritten, false)
    await node.clock.advance(10_000)
    assert.equal(node.writer.isWritten, true)
    node.assertComplete()
  })

  it('deletes its records when erase() is called after stop(), and can be restarted', async () => {
    const node = new WriterHarness()
    node.toggle('a')
    node.writer.start()
    await node.clock.advance(200)
    node.writer.stop()
    node.writer.erase()
    node.toggle('b')
    await node.clock.advance(200)
    assert.deepEqual(node.names, [])
    node.writer.start()
    await node.clock.advance(200)
    node.assertComplete()
  })
})
