import assert from 'node:assert/strict'
import { PayloadCache } from '../../../routing/retained/payload-cache.ts'

const stamp = { time: 5, origin: 1 }
/** The overhead of an entry whose topic has one character. */
const ENTRY_BYTES = 301

describe('PayloadCache', () => {
  it('evicts the least recently used payloads to stay within its byte limit', () => {
    const cache = new PayloadCache(10_000)
    for (const topic of ['a', 'b', 'c']) cache.set(topic, stamp, new Uint8Array(3000))
    cache.get('a', stamp)
    cache.set('d', stamp, new Uint8Array(2700))
    assert.equal(cache.byteCount, 8700 + 3 * ENTRY_BYTES)
    assert.equal(cache.get('b', stamp), undefined)
    assert.deepEqual(
      ['a', 'c', 'd'].map(topic => cache.get(topic, stamp)?.length),
      [3000, 3000, 2700],
    )
  })

  it('counts long topics towards its limit', () => {
    const cache = new PayloadCache(10_000)
    const topics = ['a', 'b', 'c'].map(letter => letter.repeat(4000))
    for (const topic of topics) cache.set(topic, stamp, Uint8Array.of(1))
    assert.deepEqual(
      topics.map(topic => cache.get(topic, stamp)?.length),
      [undefined, 1, 1],
    )
  })

  it('skips a payload larger than the cache, and counts a replaced payload once', () => {
    const cache = new PayloadCache(10_000)
    cache.set('a', stamp, new Uint8Array(6000))
    cache.set('b', stamp, new Uint8Array(10_001))
    cache.set('a', stamp, new Uint8Array(7000))
    assert.equal(cache.byteCount, 7000 + ENTRY_BYTES)
    cache.delete('a')
    assert.equal(cache.byteCount, 0)
  })

  it('returns a payload only for the cached version of the message: the same timestamp and the same origin', () => {
    const cache = new PayloadCache(10_000)
    cache.set('a', stamp, Uint8Array.of(1))
    assert.equal(cache.get('a', { ...stamp, time: 6 }), undefined)
    assert.equal(cache.get('a', { ...stamp, origin: 2 }), undefined)
    assert.deepEqual(cache.get('a', { ...stamp }), Uint8Array.of(1))
  })
})
