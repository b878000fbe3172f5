import assert from 'node:assert/strict'
import bloomFilters from 'bloom-filters'
import * as fc from 'fast-check'
import { bloomBitsAfter, bloomBitsFor, falsePositiveRate } from '../../gossip/bloom-sizing.ts'
import { BloomRebuild } from '../../gossip/bloom-rebuild.ts'
import { CountingBloom } from '../../gossip/counting-bloom.ts'
import { HASH_POSITIONS, positionChecksum, positionsOf, TopicHasher } from '../../core/interest-hash.ts'

const hasher = new TopicHasher('test')

function add(bloom: CountingBloom, filter: string): void {
  hasher.hash(filter)
  bloom.add(hasher.low, hasher.high)
}

function remove(bloom: CountingBloom, filter: string): number {
  hasher.hash(filter)
  return bloom.remove(hasher.low, hasher.high)
}

function positions(bloom: CountingBloom): number[] {
  const found: number[] = []
  for (let index = 0; index < bloom.checksums.length; index++) {
    bloom.segment(index).forEach((word, i) => {
      for (let bit = 0; bit < 32; bit++) if ((word >>> bit) & 1) found.push(index * 32_768 + i * 32 + bit)
    })
  }
  return found
}

function positionsOfFilters(filters: Iterable<string>, bits: number): Set<number> {
  const all = new Set<number>()
  const into = new Uint32Array(HASH_POSITIONS)
  for (const filter of filters) {
    hasher.hash(filter)
    positionsOf(hasher.low, hasher.high, 2 ** bits - 1, into)
    for (const position of into) all.add(position)
  }
  return all
}

describe('CountingBloom', () => {
  it('has the same state after `addAll` as after `add` for each hash, saturated counters included', () => {
    const hashes = Array.from(
      { length: 3000 },
      (_, i) => [Math.imul(Math.max(i, 20), 0x9e3779b1), Math.imul(Math.max(i, 20), 0x85ebca77)] as const,
    )
    const [single, bulk] = [new CountingBloom(16), new CountingBloom(16)]
    for (const hash of hashes) single.add(...hash)
    bulk.addAll(Int32Array.from(hashes.flat()))
    const stateOf = (bloom: CountingBloom) => [bloom.checksum, bloom.checksums, bloom.segments([0, 1])]
    assert.deepEqual(stateOf(bulk), stateOf(single))
    for (const hash of hashes) assert.equal(bulk.remove(...hash), single.remove(...hash))
  })

  it('shares one copy of its bitmap between large repairs, which later changes do not affect', () => {
    const bloom = new CountingBloom(22)
    const all = [...bloom.checksums.keys()]
    const [first, second] = [bloom.segments(all), bloom.segments(all)]
    assert.equal(new Set([...first, ...second].map(({ words }) => words.buffer)).size, 1)
    add(bloom, 'later')
    assert.ok(first.every(({ words }) => words.every(word => word === 0)))
    assert.deepEqual(
      bloom.segments(all),
      all.map(index => ({ index, words: bloom.segment(index) })),
    )
  })

  it('sets exactly the positions of its topic filters, with correct checksums, after random additions and removals', async () => {
    const change = fc.record({ name: fc.nat(30), isAdd: fc.boolean() })
    await fc.assert(
      fc.property(fc.array(change, { maxLength: 200 }), changes => {
        const bloom = new CountingBloom(16)
        const model = new Set<string>()
        for (const { name, isAdd } of changes) {
          const filter = `filter/${name}`
          if (isAdd === model.has(filter)) continue
          if (isAdd) {
            model.add(filter)
            add(bloom, filter)
          } else {
            model.delete(filter)
            const before = positionsOfFilters([filter], 16)
            const after = positionsOfFilters(model, 16)
            const fallen = [...before].filter(position => !after.has(position)).length
            assert.equal(bitCount(remove(bloom, filter)), fallen)
          }
        }
        const held = positions(bloom)
        assert.deepEqual(new Set(held), positionsOfFilters(model, 16))
        assert.equal(
          bloom.checksum,
          held.reduce((sum, at) => (sum + positionChecksum(at)) >>> 0, 0),
        )
        assert.equal(
          bloom.checksum,
          bloom.checksums.reduce((sum, of) => (sum + of) >>> 0, 0),
        )
      }),
    )
  })

  it('never clears a position whose counter is saturated', () => {
    const bloom = new CountingBloom(15)
    for (let i = 0; i < 20; i++) add(bloom, 'often')
    for (let i = 0; i < 20; i++) assert.equal(remove(bloom, 'often'), 0)
    assert.deepEqual(new Set(positions(bloom)), positionsOfFilters(['often'], 15))
  })

  it('has a false-positive rate not much above that of a `bloom-filters` filter of the same size', () => {
    const count = 20_000
    const bloom = new CountingBloom(bloomBitsFor(count, 1))
    const oracle = new bloomFilters.BloomFilter(2 ** bloom.bits, HASH_POSITIONS)
    for (let i = 0; i < count; i++) {
      add(bloom, `site/${i}/state`)
      oracle.add(`site/${i}/state`)
    }
    const held = new Set(positions(bloom))
    let own = 0
    let oracles = 0
    for (let i = 0; i < 20_000; i++) {
      const topic = `elsewhere/${i}`
      if ([...positionsOfFilters([topic], bloom.bits)].every(position => held.has(position))) own++
      if (oracle.has(topic)) oracles++
    }
    for (let i = 0; i < count; i += 97) {
      for (const position of positionsOfFilters([`site/${i}/state`], bloom.bits))
        assert.ok(held.has(position))
    }
    assert.ok(own <= oracles * 1.5 + 20, `${own} false answers, ${oracles} of the oracle`)
  }).timeout(60_000)

  it('has the size of `BloomFilter.create`, rounded up to a power of two', () => {
    for (const count of [4340, 4350, 69_000, 70_000, 4_000_000]) {
      const { size } = bloomFilters.BloomFilter.create(count, 1 / 1400)
      assert.equal(bloomBitsFor(count, 1), Math.ceil(Math.log2(size)))
    }
  })

  it('is sized by its number of topic filters, up to 2^26 positions, and resizes with hysteresis', () => {
    assert.deepEqual([bloomBitsFor(0, 1), bloomBitsFor(500_000, 1), bloomBitsFor(5_000_000, 1)], [15, 23, 26])
    assert.equal(bloomBitsFor(100_000_000, 1), 26)
    assert.equal(bloomBitsAfter(23, 500_000, 1), 23)
    assert.equal(bloomBitsAfter(23, 1_000_000, 1), 24)
    assert.equal(bloomBitsAfter(23, 100_000, 1), 23)
    assert.equal(bloomBitsAfter(23, 1_000, 1), 15)
  })

  it('has an expected rate of at most 0.1 false forwards per message to 79 peers with up to 4.4 million filters each', () => {
    for (let count = 1000; count < 4_400_000; count = Math.ceil(count * 1.01))
      assert.ok(79 * falsePositiveRate(count, bloomBitsFor(count, 79)) <= 0.1, `${count} filters`)
  })
})

describe('BloomRebuild', () => {
  it('includes the changes made during the rebuild', () => {
    const filters = Array.from({ length: 12_000 }, (_, i) => `site/${i}`)
    const present = new Set(filters)
    const rebuild = new BloomRebuild(18, [...filters, 'verbatim/#'], new Set(['verbatim/#']), hasher)
    for (let turn = 0; !rebuild.step(); turn++) {
      for (const [filter, isAdd] of [
        [`site/${turn}`, false],
        [`site/${11_000 + turn}`, false],
        [`new/${turn}`, true],
      ] as const) {
        if (isAdd) present.add(filter)
        else present.delete(filter)
        hasher.hash(filter)
        rebuild.changed(hasher.low, hasher.high, isAdd)
      }
    }
    assert.deepEqual(new Set(positions(rebuild.bloom)), positionsOfFilters(present, 18))
  })
})

function bitCount(mask: number): number {
  return mask.toString(2).replaceAll('0', '').length
}
