import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { WildcardSummaries } from '../../gossip/wildcard-summaries.ts'
import { shapeOfSummary } from '../../core/filter-shape.ts'
import { limits } from '../../core/limits.ts'
import { hasWildcard, topicMatches } from '../../core/topic.ts'
import { filters, topics } from '../support/topic-arbitraries.ts'
import { InterestWorld, type InterestNode } from './interest-harness.ts'

const VERBATIM = limits.verbatimWildcardsPerShapeMax

function deviceFilters(from: number, to: number): string[] {
  return Array.from({ length: to - from }, (_, i) => `devices/${from + i}/#`)
}

/** Returns the filters of node a's patterns, as seen by `node`. */
function patternsAt(node: InterestNode): string[] {
  return Array.from(node.index.node('a').patterns, ({ filter }) => filter)
}

describe('WildcardSummaries', () => {
  it('announces summaries that cover the topics of all summarized filters, and withdraws them once all filters are removed', async () => {
    const toggles = fc.array(filters.filter(hasWildcard), { maxLength: 60, size: 'max' })
    await fc.assert(
      fc.property(toggles, fc.array(topics, { minLength: 20, maxLength: 20 }), (toggled, asked) => {
        const covers = new Map<string, string>()
        const summaries = new WildcardSummaries(1, ({ group, filter, members }) => {
          assert.ok(shapeOfSummary(group))
          if (members > 0) covers.set(`${group}/${filter}`, filter)
          else assert.ok(covers.delete(`${group}/${filter}`))
        })
        const isHashed = new Map<string, boolean>()
        for (const filter of toggled) {
          const before = isHashed.get(filter)
          if (before === undefined) isHashed.set(filter, summaries.add(filter))
          else if (isHashed.delete(filter)) summaries.remove(filter, before)
        }
        for (const topic of asked) {
          const isWanted = [...isHashed].some(([filter, hashed]) => hashed && topicMatches(filter, topic))
          assert.ok(!isWanted || [...covers.values()].some(cover => topicMatches(cover, topic)), topic)
        }
        for (const [filter, hashed] of isHashed) summaries.remove(filter, hashed)
        assert.equal(covers.size, 0)
      }),
      { seed: 1, numRuns: 300 },
    )
  })

  it('summarizes at most wildcardShapesMax filter shapes, and no $queue filters', () => {
    const summaries = new WildcardSummaries(0, () => {})
    assert.equal(summaries.add('$queue/jobs/#'), false)
    const shapes = Array.from({ length: 2000 }, (_, i) => `${'x/'.repeat(i)}#`)
    assert.equal(shapes.filter(filter => summaries.add(filter)).length, limits.wildcardShapesMax)
  })
})

describe('Per-device wildcard filters on another node', () => {
  let world: InterestWorld
  beforeEach(() => (world = new InterestWorld()))

  it('are announced as a bounded number of patterns, and rarely match the topics of unsubscribed devices', async () => {
    world.join('a', 1, deviceFilters(0, 6000))
    const b = world.join('b', 2)
    await world.advance(500)
    assert.deepEqual(patternsAt(b).sort(), [...deviceFilters(0, VERBATIM), 'devices/+/#'].sort())
    for (const topic of ['devices/0/x', 'devices/5999', 'devices/5999/', 'devices/3000/a/b'])
      assert.deepEqual(b.index.match(topic), ['a'], topic)
    const strays = deviceFilters(6000, 7000).filter(
      filter => b.index.match(filter.replace('#', 'x')).length > 0,
    )
    assert.ok(strays.length < 10, `${strays.length} false positives in 1,000`)
    assert.equal(b.exchange.status()[0]?.filters, 6000)
    assert.equal(b.index.inner.holdersOfHashed('devices/3000/#').length, 1)
    assert.equal(b.index.inner.reasonsFor('devices/3000/x').exact.length, 1)
  })

  /** Filters that take up every summary. */
  const unusual = Array.from({ length: limits.wildcardShapesMax }, (_, depth) =>
    Array.from({ length: VERBATIM + 6 }, (_, i) => `odd/${i}/${'x/'.repeat(depth + 1)}#`),
  ).flat()

  for (const when of ['before', 'after'] as const)
    it(`evict the smallest summary if unusual filters have taken them all ${when} the node started`, async () => {
      const all = [...unusual, ...deviceFilters(0, 3000)]
      const a = world.join('a', 1, when === 'before' ? all : [])
      const b = world.join('b', 2)
      await world.advance(500)
      if (when === 'after') for (const filter of all) a.subscribe(filter)
      await world.advance(1000)
      const patterns = patternsAt(b)
      assert.equal(patterns.filter(filter => filter.startsWith('devices/')).length, 2 * (VERBATIM + 6) + 1)
      assert.equal(patterns.filter(filter => filter.includes('+')).length, limits.wildcardShapesMax)
      assert.equal(b.exchange.status()[0]?.filters, all.length)
      for (const filter of all) assert.deepEqual(b.index.match(filter.replace('#', 'y')), ['a'], filter)
    })

  it('keep matching in every step of an eviction, while filters of the evicted shape come and go', async () => {
    const exact = Array.from({ length: 12_000 }, (_, i) => `exact/${i}`) // the scan takes several slices
    const a = world.join('a', 1, [...exact, ...unusual])
    const b = world.join('b', 2)
    await world.advance(500)
    const evicted = unusual.slice(0, VERBATIM + 6)
    const [kept, churned] = [evicted.slice(0, -3), evicted.slice(-3)]
    for (const filter of deviceFilters(0, 200)) a.subscribe(filter)
    for (let step = 0; step < 200; step++) {
      const filter = churned[Math.floor(step / 15) % 3] as string
      if (step % 15 === 0 && a.filters.has(filter)) a.unsubscribe(filter)
      else if (step % 15 === 0) a.subscribe(filter)
      await world.advance(1)
      for (const filter of kept) assert.deepEqual(b.index.match(filter.replace('#', 'y')), ['a'], filter)
    }
    await world.advance(500)
    assert.ok(kept.every(filter => patternsAt(b).includes(filter)))
    assert.equal(b.exchange.status()[0]?.filters, a.filters.size)
    for (const filter of [...a.filters]) a.unsubscribe(filter)
    await world.advance(3000)
    assert.deepEqual([patternsAt(b), b.exchange.status()[0]?.filters], [[], 0])
  })

  it('match if they are so long that a common cover would exceed 65,535 bytes', async () => {
    const prefix = 'é'.repeat(32_765)
    const a = world.join('a', 1)
    const b = world.join('b', 2)
    await world.advance(500)
    for (let i = 0; i < VERBATIM; i++) a.subscribe(`a/b/${i}/#`)
    for (const filter of [`${prefix}/x//#`, `${prefix}//x/#`]) a.subscribe(filter)
    await world.advance(500)
    for (const topic of [`${prefix}/x/`, `${prefix}//x`]) assert.deepEqual(b.index.match(topic), ['a'])
  })

  it('keep matching while their summary filter is created and widened', async () => {
    const a = world.join('a', 1)
    const b = world.join('b', 2)
    await world.advance(500)
    const confirmed: string[] = []
    for (let round = 0; round < 60; round++) {
      const added = deviceFilters(50 * round, 50 * round + 50).map(filter =>
        round < 30 ? filter : `x${filter}`,
      )
      for (const filter of added) a.subscribe(filter)
      a.exchange.whenApplied('all', 5000, () => confirmed.push(added[0]!, added[49]!))
      for (let step = 0; step < 6; step++) {
        await world.advance(5)
        for (const filter of confirmed)
          assert.deepEqual(b.index.match(filter.replace('#', 'x')), ['a'], filter)
      }
    }
    await world.advance(500)
    assert.equal(confirmed.length, 120)
    assert.equal(patternsAt(b).at(-1), '+/+/#')
    for (const filter of [...a.filters]) a.unsubscribe(filter)
    await world.advance(3000)
    assert.deepEqual([patternsAt(b), b.index.match('devices/100/x')], [[], []])
  })
})
