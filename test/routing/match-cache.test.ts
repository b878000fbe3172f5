import assert from 'node:assert/strict'
import { MatchCache } from '../../routing/index/match-cache.ts'

/** Looks up `count` topics in turn, as the index does, and returns the number of hits. */
function hitsOfRound(cache: MatchCache<number>, count: number): number {
  let hits = 0
  for (let device = 0; device < count; device++) {
    const topic = `data/${device}`
    if (cache.get(topic) === undefined) cache.set(topic, [device])
    else hits++
  }
  return hits
}

describe('MatchCache', () => {
  it('stores few topics while it seldom hits', () => {
    const cache = new MatchCache<number>()
    const hits = Array.from({ length: 3 }, () => hitsOfRound(cache, 6000))
    assert.ok(Math.max(...hits) < 600, `hits: ${hits.join()}`)
  })

  for (const count of [1, 17, 2000, 17 * 120])
    it(`learns ${count} topics that repeat after a period without hits`, () => {
      const cache = new MatchCache<number>()
      hitsOfRound(cache, 100_000)
      for (let round = 0; round < 100; round++) hitsOfRound(cache, count)
      assert.ok(hitsOfRound(cache, count) >= 0.99 * count)
    })

  it('keeps the result of a rare topic with many subscribers among topics that never repeat', () => {
    const cache = new MatchCache<number>()
    const subscribers = Array.from({ length: 1000 }, (_, index) => index)
    let matchCount = 0
    for (let number = 1; number <= 20_000; number++) {
      const topic = number % 500 === 0 ? 'broadcast' : `data/${number}`
      if (cache.get(topic) !== undefined) continue
      cache.set(topic, topic === 'broadcast' ? subscribers : [])
      if (topic === 'broadcast') matchCount++
    }
    assert.equal(matchCount, 2)
  })
})
