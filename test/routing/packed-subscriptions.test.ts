import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { FilterSlots } from '../../routing/index/filter-slots.ts'
import { HashSlots } from '../../core/collections/hash-slots.ts'
import { TrieLocalIndex } from '../../routing/index/local-index.ts'
import { shapeOf } from '../../core/filter-shape.ts'
import { limits } from '../../core/limits.ts'
import type { LocalDelivery, LocalMatch, LocalSubscription } from '../../core/ports/routing.ts'
import { topicMatches } from '../../core/topic.ts'
import { filters, topics } from '../support/topic-arbitraries.ts'

function subscriberNamed(clientId: string): LocalDelivery {
  return { clientId, isConnected: false, canTakeShared: false, hasRoomFor: () => true, deliver() {} }
}

function subscriptionOf(subscriber: LocalDelivery, filter: string, options = 1): LocalSubscription {
  return {
    filter,
    group: undefined,
    subscriber,
    fromPosition: undefined,
    routedFromMs: undefined,
    isRetainedPending: false,
    qos: (options % 3) as 0 | 1 | 2,
    noLocal: (options & 4) !== 0,
    retainAsPublished: (options & 8) !== 0,
    subscriptionIdentifiers: options < 16 ? [] : [options],
  }
}

/** Formats matches for comparison. Omits Retain As Published, which is arbitrary among matches of equal QoS. */
function described(matches: readonly LocalMatch[]): string[] {
  return matches
    .map(({ subscriber, qos, noLocal, subscriptionIdentifiers }) =>
      [subscriber.clientId, qos, noLocal, subscriptionIdentifiers.toSorted()].join(),
    )
    .sort()
}

describe('TrieLocalIndex with packed subscriptions (the compact form used for offline sessions)', () => {
  it('matches and announces exactly what an index without packing does', async () => {
    const step = fc.record({
      action: fc.constantFrom('add', 'add', 'remove', 'pack', 'pack', 'add and pack'),
      client: fc.nat(2),
      filter: filters,
      options: fc.oneof(fc.nat(15), fc.nat(268_435_455)),
      topic: topics,
    })
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 60, size: 'max' }), steps => {
        const [index, plain] = [new TrieLocalIndex(7), new TrieLocalIndex(7)]
        const sessions = ['c0', 'c1', 'c2'].map(clientId => ({
          subscriber: subscriberNamed(clientId),
          held: new Map<string, LocalSubscription>(),
          slot: -1,
        }))
        for (const { action, client, filter, options, topic } of steps) {
          const session = sessions[client]!
          const { subscriber, held } = session
          const [snapshot, expectedSnapshot] = [index.filters(), [...plain.filters()]]
          if (session.slot !== -1) assert.deepEqual(index.unpack(session.slot), [...held.values()])
          session.slot = -1
          const subscription = subscriptionOf(subscriber, filter, options)
          if (action === 'add') {
            held.set(filter, subscription)
            assert.equal(index.add(subscription), plain.add(subscription))
          } else if (action === 'remove') {
            const [oldest = filter] = held.keys()
            held.delete(oldest)
            assert.equal(
              index.remove(oldest, undefined, subscriber),
              plain.remove(oldest, undefined, subscriber),
            )
          } else {
            const isAdded = action === 'add and pack' && !held.has(filter)
            if (isAdded) held.set(filter, subscription)
            const announced: string[] = []
            session.slot = index.pack(subscriber, [...held.values()], added => announced.push(added))
            assert.deepEqual(announced, isAdded && plain.add(subscription) ? [filter] : [])
            assert.deepEqual(index.readPacked(session.slot), [...held.values()])
          }
          assert.deepEqual([...snapshot].sort(), expectedSnapshot.sort(), 'the snapshot changed')
          assert.deepEqual(described(index.match(topic)), described(plain.match(topic)))
          assert.equal(index.hasFilter(filter), plain.hasFilter(filter))
          assert.equal(index.filterCount, plain.filterCount)
          assert.equal(index.subscriptionCount, plain.subscriptionCount)
          assert.equal(index.wildcardFilterCount, plain.wildcardFilterCount)
        }
      }),
      { seed: 1, numRuns: 400 },
    )
  })

  it('does not confuse the filters "all" and "devices/7/all" of one session', () => {
    const index = new TrieLocalIndex()
    const [first, second] = [subscriberNamed('first'), subscriberNamed('second')]
    index.add(subscriptionOf(first, 'all'))
    const own = ['all', 'devices/7/all', 'devices/7/', 'devices/7/x/#'].map((filter, i) =>
      subscriptionOf(second, filter, i),
    )
    const slot = index.pack(second, own, () => {})
    assert.deepEqual(described(index.match('all')), ['first,1,false,', 'second,0,false,'])
    assert.deepEqual(described(index.match('devices/7/all')), ['second,1,false,'])
    assert.deepEqual(described(index.match('devices/7/')), ['second,2,false,'])
    assert.deepEqual(index.unpack(slot), own)
  })

  it('matches wildcard filters of more distinct level layouts than limits.wildcardShapesMax', () => {
    const index = new TrieLocalIndex()
    const prefixes = Array.from({ length: 3 * limits.wildcardShapesMax }, (_, i) => `${i}/${'x/'.repeat(i)}`)
    for (const prefix of prefixes) {
      const subscriber = subscriberNamed(prefix)
      index.pack(subscriber, [subscriptionOf(subscriber, `${prefix}#`)], () => {})
    }
    for (const prefix of prefixes)
      assert.deepEqual(described(index.match(`${prefix}y`)), [`${prefix},1,false,`])
  })

  it('matches exactly the right filters among thousands of wildcard shapes, also after half are removed', function () {
    this.timeout(20_000)
    /** Returns eleven levels: `other` where `bits` has a one, and `a` elsewhere. */
    const levelsOf = (bits: number, other: string): string =>
      Array.from({ length: 11 }, (_, level) => ((bits >> level) & 1 ? other : 'a')).join('/')
    const all = Array.from({ length: 2048 }, (_, bits) => levelsOf(bits, '+')).flatMap(filter => [
      filter,
      `${filter}/#`,
    ])
    assert.equal(new Set(all.map(shapeOf)).size, 4096)
    const index = new TrieLocalIndex(7)
    const sessions = all.map(filter => {
      const subscriber = subscriberNamed(filter)
      return {
        filter,
        subscriber,
        slot: index.pack(subscriber, [subscriptionOf(subscriber, filter)], () => {}),
      }
    })
    const probes = [0, 1, 0b110, 0b101_0101_0101, 2047]
      .flatMap(bits => [levelsOf(bits, 'b'), levelsOf(bits, '')])
      .flatMap(topic => [topic, `${topic}/more`, `$${topic}`, topic.slice(2)])
    const assertMatches = (held: readonly string[]): void => {
      for (const topic of probes) {
        const matched = index.match(topic).map(({ subscriber }) => subscriber.clientId)
        assert.deepEqual(matched.sort(), held.filter(filter => topicMatches(filter, topic)).sort(), topic)
      }
    }
    assertMatches(all)

    for (const { filter, subscriber, slot } of sessions.filter((_, i) => i % 4 < 2)) {
      index.unpack(slot)
      index.remove(filter, undefined, subscriber)
    }
    assertMatches(all.filter((_, i) => i % 4 >= 2))
  })
})

describe('FilterSlots', () => {
  it('finds the slot of every filter, whether prefixes are unique, shared, nested or end within a level', async () => {
    const text = (maxLength: number): fc.Arbitrary<string> =>
      fc.string({ unit: fc.constantFrom('a', 'b', '/', '/'), maxLength })
    const step = fc.record({
      slot: fc.nat(7),
      prefix: text(6),
      suffixes: fc.uniqueArray(text(2), { maxLength: 4 }),
    })
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 40, size: 'max' }), steps => {
        const owners = new Map<string, number>()
        const added = new Map<number, (typeof steps)[number]>()
        const table = new FilterSlots(7, (slot, filter) => owners.get(filter) === slot)
        const everyFilter = steps.flatMap(({ prefix, suffixes }) => suffixes.map(suffix => prefix + suffix))
        for (const { slot, prefix, suffixes } of steps) {
          const before = added.get(slot)
          if (before !== undefined) {
            table.delete(slot, before.prefix, before.suffixes)
            for (const suffix of before.suffixes) owners.delete(before.prefix + suffix)
            added.delete(slot)
          }
          const isTaken = suffixes.some(suffix => owners.has(prefix + suffix))
          assert.equal(table.hasAny(prefix, suffixes), isTaken)
          if (!isTaken) {
            table.add(slot, prefix, suffixes)
            for (const suffix of suffixes) owners.set(prefix + suffix, slot)
            added.set(slot, { slot, prefix, suffixes })
          }
          assert.equal(table.size, owners.size)
          for (const filter of everyFilter) assert.equal(table.find(filter), owners.get(filter) ?? -1)
        }
      }),
      { seed: 1, numRuns: 500 },
    )
  })
})

describe('HashSlots', () => {
  it('finds exactly the remaining entries among colliding hashes after growing and shrinking', () => {
    const table = new HashSlots()
    const hashOf = (slot: number): number => (slot % 97) * 1_000_003
    const find = (slot: number): number => table.find(hashOf(slot), '', candidate => candidate === slot)
    const slots = Array.from({ length: 2000 }, (_, slot) => slot)
    for (const slot of slots) table.add(hashOf(slot), slot)
    for (const slot of slots) if (slot % 50 !== 0) table.delete(hashOf(slot), slot)
    assert.deepEqual(
      slots.map(find),
      slots.map(slot => (slot % 50 === 0 ? slot : -1)),
    )
  })
})
