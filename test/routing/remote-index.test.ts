import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { CountingBloom } from '../../gossip/counting-bloom.ts'
import { groupPatterns } from '../../gossip/wire/pattern-codec.ts'
import { bloomTableBytes } from '../../routing/index/bloom-table.ts'
import { HashedRemoteIndex } from '../../routing/index/remote-index.ts'
import { TopicHasher } from '../../core/interest-hash.ts'
import { limits } from '../../core/limits.ts'
import type { RemoteNodeInterest } from '../../core/ports/remote-node-interest.ts'
import { hasWildcard, topicMatches } from '../../core/topic.ts'

const hasher = new TopicHasher('test')

/** A simulated peer that mirrors its filters and counting Bloom filter into the index under test. */
class Origin {
  readonly filters = new Set<string>()
  readonly groups = new Map<string, number>()
  readonly #node: RemoteNodeInterest
  #bloom: CountingBloom

  constructor(node: RemoteNodeInterest, bits: number) {
    this.#node = node
    this.#bloom = new CountingBloom(bits)
    this.resize(bits)
  }

  /** Rebuilds the Bloom filter with 2^`bits` positions and writes every segment to the index. */
  resize(bits: number): void {
    this.#bloom = new CountingBloom(bits)
    for (const filter of this.filters) {
      if (hasWildcard(filter)) continue
      hasher.hash(filter)
      this.#bloom.add(hasher.low, hasher.high)
    }
    this.#node.begin(bits)
    for (let i = 0; i < this.#bloom.checksums.length; i++) this.#node.writeSegment(i, this.#bloom.segment(i))
    this.#node.setKnown(true)
  }

  toggle(filter: string): void {
    const isAdd = !this.filters.delete(filter)
    if (isAdd) this.filters.add(filter)
    if (hasWildcard(filter)) return void this.#node.setPattern('', filter, isAdd ? 1 : 0)
    hasher.hash(filter)
    const { low, high } = hasher
    if (isAdd) {
      this.#bloom.add(low, high)
      this.#node.addExact(low, high)
    } else this.#node.removeExact(low, high, this.#bloom.remove(low, high))
  }

  share(group: string, filter: string, members: number): void {
    const before = this.#node.setPattern(group, filter, members)
    assert.equal(before, this.groups.get(`${group}/${filter}`) ?? 0)
    if (members > 0) this.groups.set(`${group}/${filter}`, members)
    else this.groups.delete(`${group}/${filter}`)
  }

  wants(topic: string): boolean {
    return [...this.filters].some(filter => topicMatches(filter, topic))
  }

  assertSegments(): void {
    for (const i of this.#bloom.checksums.keys())
      assert.deepEqual(this.#node.segment(i), this.#bloom.segment(i))
  }

  assertChecksums(): void {
    assert.deepEqual(this.#node.checksums, this.#bloom.checksums)
    assert.equal(this.#node.checksum, this.#bloom.checksum)
  }
}

const filters = ['a', 'a/b', 'x/1', 'x/2', '', '+', '#', 'a/+', '+/b', 'x/#', '$SYS/#', '__proto__', 'a//b']
const topics = ['a', 'a/b', 'x/1', 'x/2', 'x/3', '$SYS/x', '__proto__', 'a//b', 'constructor', 'q/b']
const names = ['n0', 'n1', 'n2']

describe('HashedRemoteIndex', () => {
  it('matches subscribed nodes, and nodes whose filters are unknown, after random sequences of changes', async () => {
    const node = fc.nat(2)
    const change = fc.oneof(
      {
        weight: 5,
        arbitrary: fc.record({ what: fc.constant('toggle'), node, at: fc.nat(filters.length - 1) }),
      },
      { weight: 2, arbitrary: fc.record({ what: fc.constant('share'), node, at: fc.nat(3) }) },
      { weight: 1, arbitrary: fc.record({ what: fc.constant('resize'), node, at: fc.nat(3) }) },
      { weight: 1, arbitrary: fc.record({ what: fc.constantFrom('clear', 'forget'), node, at: fc.nat(0) }) },
    )
    await fc.assert(
      fc.property(fc.array(change, { maxLength: 40 }), changes => {
        const index = new HashedRemoteIndex('test')
        const origins = new Map<string, Origin>()
        const unknown = new Set<string>()
        for (const { what, node, at } of changes) {
          const name = names[node] as string
          let origin = origins.get(name)
          if (origin === undefined || unknown.delete(name)) {
            index.clear(name)
            origin = new Origin(index.node(name), 15 + (node === 2 ? 1 : 0))
            origins.set(name, origin)
          }
          if (what === 'toggle') origin.toggle(filters[at] as string)
          else if (what === 'share') origin.share('g', at % 2 === 0 ? 'a/#' : 'x/1', at)
          else if (what === 'resize') origin.resize(15 + at)
          else if (what === 'clear') {
            index.clear(name)
            origins.delete(name)
          } else {
            index.node(name).setKnown(false)
            unknown.add(name)
          }
          for (const topic of [...topics, ...topics]) {
            const expected = names.filter(
              other => unknown.has(other) || origins.get(other)?.wants(topic) === true,
            )
            assert.deepEqual([...index.match(topic)].sort(), expected, topic)
            const groups = index.matchShared(topic) ?? []
            const members = groups.flatMap(({ filter, members }) =>
              [...members].map(([of, n]) => `${filter} ${of} ${n}`),
            )
            const held = [...origins].flatMap(([of, { groups }]) =>
              [...groups].map(([key, n]) => ({ filter: key.slice(2), text: `${key.slice(2)} ${of} ${n}` })),
            )
            assert.deepEqual(
              members.sort(),
              held
                .filter(({ filter }) => topicMatches(filter, topic))
                .map(({ text }) => text)
                .sort(),
            )
          }
          for (const [other, held] of origins) if (!unknown.has(other)) held.assertChecksums()
        }
      }),
      { numRuns: 200 },
    )
  }).timeout(60_000)

  it('keeps the Bloom filter bits that removed filters shared with remaining ones', () => {
    const index = new HashedRemoteIndex('test')
    const origin = new Origin(index.node('n'), 15)
    new Origin(index.node('wider'), 17)
    for (let i = 0; i < 5000; i++) origin.toggle(`site/${i}`)
    for (let i = 0; i < 5000; i += 2) origin.toggle(`site/${i}`)
    for (let i = 1; i < 5000; i += 2) assert.deepEqual(index.match(`site/${i}`), ['n'])
    origin.assertChecksums()
    for (let i = 1; i < 5000; i += 2) origin.toggle(`site/${i}`)
    for (let i = 0; i < 5000; i++) assert.deepEqual(index.match(`site/${i}`), [])
    origin.assertChecksums()
  })

  it('routes among 1,024 nodes', () => {
    const index = new HashedRemoteIndex('test')
    const origins = Array.from(
      { length: limits.clusterNodesMax },
      (_, i) => new Origin(index.node(`n${i}`), 15),
    )
    origins.forEach((origin, i) => {
      origin.toggle(`of/${i}`)
      if (i % 100 === 0) origin.toggle('some/+')
      if (i % 2 === 0) origin.toggle('half')
    })
    for (const i of [0, 31, 32, 500, 1023]) assert.deepEqual(index.match(`of/${i}`), [`n${i}`])
    assert.equal(index.match('half').length, 512)
    assert.equal(index.match('some/x').length, 11)
    assert.deepEqual(index.match('nowhere'), [])
    assert.equal(index.tableBytes, (1024 << 15) / 8)
    for (let i = 0; i < 1000; i++) index.clear(`n${i}`)
    assert.deepEqual(
      [...index.match('half')].sort(),
      ['n1000', ...[...Array(11).keys()].map(i => `n${1002 + 2 * i}`)].sort(),
    )
    index.node('late')
    assert.deepEqual(index.match('nowhere'), ['late'])
  })

  it('forgets the filters of a node that left, and frees their memory', () => {
    const index = new HashedRemoteIndex('test')
    const stays = new Origin(index.node('stays'), 16)
    stays.toggle('kept')
    for (let round = 0; round < 40; round++) {
      const origin = new Origin(index.node(`round-${round}`), 16)
      assert.deepEqual(index.match(`of/${round - 1}`), [])
      assert.deepEqual(index.match('kept'), ['stays'])
      origin.toggle(`of/${round}`)
      origin.toggle('wild/#')
      assert.deepEqual(index.match(`of/${round}`), [`round-${round}`])
      index.clear(`round-${round}`)
      assert.deepEqual(index.match(`of/${round}`), [])
      assert.deepEqual(index.match('wild/x'), [])
    }
    assert.equal(index.tableBytes, (4 << 16) / 8)
    index.clear('stays')
    assert.equal(index.tableBytes, 0)
  })

  it('takes memory in proportion to the number of nodes, and keeps every filter intact as the table grows', () => {
    const index = new HashedRemoteIndex('test')
    const origins: Origin[] = []
    for (let count = 1; count <= 79; count++) {
      const origin = new Origin(index.node(`n${count}`), 16)
      origins.push(origin)
      for (let i = 0; i < 20; i++) origin.toggle(`of/${count}/${i}`)
      assert.equal(index.tableBytes, bloomTableBytes(16, count))
      assert.ok(index.tableBytes <= (1.25 * (count + 3) * 2 ** 16) / 8, `${count} nodes`)
    }
    for (const [at, origin] of origins.entries()) {
      origin.assertSegments()
      for (const filter of origin.filters) assert.deepEqual(index.match(filter), [`n${at + 1}`])
    }
    for (let count = 3; count <= 79; count++) index.clear(`n${count}`)
    origins[0]?.resize(16)
    assert.equal(index.tableBytes, bloomTableBytes(16, 2))
    origins[1]?.assertSegments()
  })

  it('treats segments that were never written as empty, whichever node used their memory before', () => {
    const index = new HashedRemoteIndex('test')
    const left = new Origin(index.node('left'), 16)
    new Origin(index.node('stays'), 16)
    for (let i = 0; i < 100; i++) left.toggle(`old/${i}`)
    index.clear('left')
    const node = index.node('new')
    node.begin(16)
    node.setKnown(true)
    for (const filter of left.filters) assert.deepEqual(index.match(filter), [])
  })

  it('refuses to mark the interest of a node as known before its Bloom filter exists, or to change that interest once cleared', () => {
    const index = new HashedRemoteIndex('test')
    const node = index.node('n')
    assert.throws(() => node.setKnown(true), /has no Bloom filter/)
    node.begin(16)
    assert.deepEqual(index.match('anything'), ['n'])
    index.clear('n')
    assert.throws(() => node.setKnown(false), /was cleared/)
    assert.deepEqual(index.match('anything'), [])
  })

  it('bounds the work of a match against adversarial wildcards without missing a node', () => {
    const index = new HashedRemoteIndex('test')
    const adversary = new Origin(index.node('adversary'), 15)
    const victim = new Origin(index.node('victim'), 15)
    const other = new Origin(index.node('other'), 15)
    const depth = 13
    for (let bits = 0; bits < 2 ** depth; bits++) {
      const levels = Array.from({ length: depth }, (_, i) => ((bits >> i) & 1 ? '+' : 'x'))
      adversary.toggle(`${levels.join('/')}/never/#`)
    }
    victim.toggle(`${'x/'.repeat(depth - 1)}+/+`)
    other.toggle('exact/only')
    const topic = `${'x/'.repeat(depth)}y`
    for (let i = 0; i < 1000; i++) assert.ok(index.match(`${topic}${i}`).includes('victim'))
    assert.ok(index.cutMatches >= 1000)
    assert.ok(!index.match(`${topic}0`).includes('other'))
    assert.deepEqual(index.match('exact/only'), ['other'])
    victim.share('g', 'x/#', 2)
    assert.equal(index.matchShared(topic), undefined)
    assert.equal(index.matchShared('x/y')?.length, 1)
  })

  it('reports the currently announced member counts of a shared subscription, even from cached answers', () => {
    const index = new HashedRemoteIndex('test')
    const nodes = ['a', 'b'].map(name => new Origin(index.node(name), 15))
    const found = (): unknown => {
      const groups = index.matchShared('t/1') ?? []
      return groups.map(({ members, offline = new Map<string, number>() }) => [
        Object.fromEntries(members),
        Object.fromEntries(offline),
      ])
    }
    const announce = (name: string, members: number, connected: number): void => {
      for (const pattern of groupPatterns({ group: 'g', filter: 't/+', members, connected }))
        index.node(name).setPattern(pattern.group, pattern.filter, pattern.members)
    }
    assert.equal(nodes.length, 2)
    const steps: readonly (readonly [name: string, members: number, connected: number, expected: unknown])[] =
      [
        ['a', 2, 2, [[{ a: 2 }, {}]]],
        ['a', 2, 1, [[{ a: 1 }, {}]]],
        ['a', 2, 0, [[{ a: 1 }, { a: 2 }]]],
        [
          'b',
          5,
          0,
          [
            [
              { a: 1, b: 1 },
              { a: 2, b: 5 },
            ],
          ],
        ],
        ['a', 2, 2, [[{ a: 2, b: 1 }, { b: 5 }]]],
        ['b', 0, 0, [[{ a: 2 }, {}]]],
        ['a', 0, 0, []],
        ['b', 1, 0, [[{ b: 1 }, { b: 1 }]]],
      ]
    for (const [name, members, connected, expected] of steps) {
      announce(name, members, connected)
      for (let i = 0; i < 3; i++) assert.deepEqual(found(), expected)
    }
    assert.deepEqual([...index.match('t/1')], [], 'no ordinary subscriber')
  })

  it('evicts a cached match that has grown beyond its share of limits.topicCacheItemsMax', () => {
    const index = new HashedRemoteIndex('test')
    const origin = new Origin(index.node('a'), 15)
    const groupsOf = (topic: string): unknown => {
      for (let i = 0; i < 3; i++) index.match(topic) // enough lookups to cache the topic
      return index.matchShared(topic)
    }
    const isCached = (): boolean => {
      const first = groupsOf('t')
      groupsOf('other')
      return groupsOf('t') === first
    }
    origin.share('g', 't', 1)
    assert.equal(isCached(), true)
    for (let i = 0; i < limits.topicCacheItemsMax / limits.topicCacheEntriesMax; i++)
      origin.share(`g${i}`, 't', 1)
    assert.equal(isCached(), false)
  })

  it('caches a topic on its second message, although routing one message takes three lookups', () => {
    const index = new HashedRemoteIndex('test')
    new Origin(index.node('a'), 15).share('g', '#', 1)
    const route = (topic: string): unknown => {
      index.match(topic)
      index.matchParts(topic)
      return index.matchShared(topic)
    }
    const [first, , second, , third] = ['t', 'u', 't', 'v', 't'].map(route)
    assert.notEqual(second, first)
    assert.equal(third, second)
  })

  it('returns no stale cached match after an exact or wildcard filter is added or removed', () => {
    const index = new HashedRemoteIndex('test')
    const a = new Origin(index.node('a'), 15)
    const b = new Origin(index.node('b'), 15)
    const ask = (): readonly string[] =>
      [...index.match('t'), ...[index.match('t')].flat()].slice(0, index.match('t').length)
    for (const [origin, filter] of [
      [a, 't'],
      [b, '+'],
      [b, 't'],
      [a, '#'],
    ] as const) {
      origin.toggle(filter)
      assert.ok(ask().includes(origin === a ? 'a' : 'b'))
    }
    a.toggle('t')
    assert.deepEqual([...ask()].sort(), ['a', 'b'])
    a.toggle('#')
    assert.deepEqual(ask(), ['b'])
    b.toggle('+')
    assert.deepEqual(ask(), ['b'])
    b.toggle('t')
    assert.deepEqual(ask(), [])
  })
})

describe('HashedRemoteIndex with more shared subscriptions on one filter than a call can have arguments', () => {
  it('returns every group for a matching topic', () => {
    const index = new HashedRemoteIndex('test')
    const node = index.node('b')
    node.begin(15)
    node.setKnown(true)
    for (let group = 0; group < 150_000; group++) node.setPattern(`g${group}`, 'news', 1)
    assert.equal(index.matchShared('news')?.length, 150_000)
  }).timeout(20_000)
})
