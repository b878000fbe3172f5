import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { TopicTreeRetainedIndex } from '../../../routing/retained/retained-index.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type { Publication } from '../../../core/publication.ts'
import { RETAINED_BUCKETS } from '../../../core/retained/retained-buckets.ts'
import { inJournal, withoutPayload } from '../../../core/retained/retained-entry.ts'
import { topicMatches } from '../../../core/topic.ts'

const level = fc.constantFrom('a', 'b', '', '$SYS', '$', '__proto__', 'constructor', 'é')
const topic = fc
  .array(level, { minLength: 1, maxLength: 4 })
  .map(levels => levels.join('/'))
  .filter(text => text.length > 0)
const filter = fc
  .tuple(fc.array(fc.oneof(level, fc.constant('+')), { maxLength: 4 }), fc.boolean())
  .map(([levels, isOpen]) => [...levels, ...(isOpen ? ['#'] : [])].join('/'))
  .filter(text => text.length > 0)

describe('TopicTreeRetainedIndex', () => {
  it('caches a payload only for the current version of a message that is in the journal', () => {
    const index = new TopicTreeRetainedIndex()
    const first = { ...retained('a', 3), stamp: { time: 1, origin: 1 } }
    const second = { ...retained('a', 4), stamp: { time: 1, origin: 2 } }
    index.set(inJournal(first))
    index.cachePayload(second)
    assert.equal(index.cachedPayloadOf(first), undefined)
    index.cachePayload(first)
    for (const whole of [first, undefined]) {
      index.set({ ...inJournal(first), whole } as RetainedEntry)
      assert.equal(index.cachedPayloadOf(first)?.length, 3)
      assert.equal(index.cachedPayloadOf(second), undefined)
    }
    for (const replacement of [inJournal(second), withoutPayload(first)]) {
      index.set(inJournal(first))
      index.cachePayload(first)
      index.set(replacement)
      assert.equal(index.cachedPayloadBytes, 0)
    }
  })

  it('agrees with the reference matcher, without duplicates, after random insertions and deletions', async () => {
    await fc.assert(
      fc.property(
        fc.array(fc.tuple(topic, fc.nat(4)), { maxLength: 40 }),
        fc.array(filter, { maxLength: 10 }),
        (changes, filters) => {
          const index = new TopicTreeRetainedIndex()
          const model = new Map<string, Publication>()
          for (const [name, payloadBytes] of changes) {
            // A payload of 0 bytes stands for a deletion.
            if (payloadBytes === 0) {
              assert.equal(index.delete(name), model.delete(name))
            } else {
              const publication = retained(name, payloadBytes)
              model.set(name, publication)
              index.set(publication)
            }
          }
          for (const [name] of changes) assert.equal(index.get(name), model.get(name))
          for (const text of filters) {
            assert.deepEqual(
              found(index, text).sort(),
              [...model.keys()].filter(name => topicMatches(text, name)).sort(),
            )
          }
          assert.equal(index.size, model.size)
          let byteCount = 0
          for (const { topic: name, payload } of model.values())
            byteCount += Buffer.byteLength(name) + payload.length
          assert.equal(index.byteCount, byteCount)
        },
      ),
      { numRuns: 500 },
    )
  })

  it('does not match a filter with a leading wildcard against topics that begin with $ [MQTT-4.7.2-1]', () => {
    const index = indexOf('$SYS/a', 'x/$SYS', 'x')
    assert.deepEqual(found(index, '#').sort(), ['x', 'x/$SYS'])
    assert.deepEqual(found(index, '+/a'), [])
    assert.deepEqual(found(index, '+/+'), ['x/$SYS'])
    assert.deepEqual(found(index, '$SYS/#'), ['$SYS/a'])
    assert.deepEqual(found(index, '$SYS/+'), ['$SYS/a'])
  })

  it('includes properties in its byte count, and updates it on replacement', () => {
    const index = indexOf('a')
    index.set({ ...retained('a', 3), properties: Uint8Array.of(1, 2) })
    assert.equal(index.byteCount, 1 + 3 + 2)
    assert.equal(index.size, 1)
    index.delete('a')
    assert.deepEqual([index.byteCount, index.size], [0, 0])
  })

  it('continues an incremental match (walk) past topics that are deleted during it', () => {
    const index = indexOf('a/1', 'a/2', 'b', 'c/1', 'c/2')
    const next = walkOf(index, '#')
    assert.equal(next()?.topic, 'a/1')
    for (const topic of ['a/1', 'a/2', 'c/1', 'c/2']) index.delete(topic)
    index.set(retained('d', 1))
    const rest = [next()?.topic, next()?.topic, next()?.topic]
    assert.deepEqual(rest.filter(topic => topic !== 'd').slice(0, 2), ['b', undefined])
  })

  it('does not return a topic that was deleted during a walk, even if other topics are then added', () => {
    const index = new TopicTreeRetainedIndex()
    for (const topic of ['a/1', 'a/2']) index.set(keptElsewhere(topic))
    const next = walkOf(index, '#')
    next()
    for (const topic of ['a/1', 'a/2']) index.delete(topic)
    for (const topic of ['b/3', 'b/4']) index.set(keptElsewhere(topic))
    for (let found = next(); found !== undefined; found = next())
      assert.ok(['b/3', 'b/4'].includes(found.topic), found.topic)
  })

  it('returns every matching message that exists throughout a walk, despite concurrent changes', async () => {
    const change = fc.tuple(fc.boolean(), topic, fc.boolean())
    await fc.assert(
      fc.property(
        fc.uniqueArray(topic, { maxLength: 12 }),
        filter,
        fc.array(change, { maxLength: 30 }),
        (names, text, changes) => {
          const index = new TopicTreeRetainedIndex()
          for (const name of names) index.set(keptElsewhere(name))
          const staying = new Set(names.filter(name => topicMatches(text, name)))
          const walk = walkOf(index, text)
          const answered: string[] = []
          const next = (): boolean => {
            const found = walk()
            if (found === undefined) return false
            assert.ok(topicMatches(text, found.topic), `${text} found ${found.topic}`)
            assert.deepEqual(found, index.get(found.topic))
            answered.push(found.topic)
            return true
          }
          for (const [isSet, name, isNext] of changes) {
            if (isSet) index.set(keptElsewhere(name))
            else if (index.delete(name)) staying.delete(name)
            if (isNext) next()
          }
          while (next());
          for (const name of staying)
            assert.equal(answered.filter(one => one === name).length, 1, `${text} ${name}`)
        },
      ),
      { numRuns: 1000 },
    )
  })

  it('skips a topic on request, but not one that is added after its deletion', () => {
    const index = indexOf('a', 'b', 'c')
    const cursor = index.cursor('#')
    for (const topic of ['a', 'b']) cursor.skip(topic)
    index.delete('b')
    index.set(retained('d', 1))
    assert.deepEqual(
      [cursor.next()?.topic, cursor.next()?.topic, cursor.next(), cursor.isDone],
      ['c', 'd', undefined, true],
    )
  })

  it('stores, matches and deletes a topic of 65,535 levels', () => {
    const deep = '/'.repeat(65_534)
    const index = indexOf(deep)
    assert.deepEqual(found(index, '#'), [deep])
    assert.deepEqual(found(index, `${'+/'.repeat(65_534)}+`), [deep])
    assert.equal(index.delete(deep), true)
    assert.deepEqual(found(index, '#'), [])
  })

  it('visits only the branch that the filter selects', () => {
    const index = new TopicTreeRetainedIndex()
    for (let i = 0; i < 100_000; i++) index.set(retained(`devices/${i}/state`, 1))
    // Scanning all 100,000 topics for each filter would exceed the test's timeout.
    let count = 0
    for (let i = 0; i < 100_000; i++) count += found(index, `devices/${i}/+`).length
    assert.equal(count, 100_000)
  })

  it('keeps the metadata of messages whose payload is on disk or on another node, and lists each topic in one anti-entropy bucket', async () => {
    const stamped = (topic: string, time: number, more: object): RetainedEntry => {
      return { ...retained(topic, 0), qos: 1, stamp: { time, origin: 2 ** 52 + 7 }, ...more }
    }
    await fc.assert(
      fc.property(fc.array(fc.tuple(topic, fc.nat(3), fc.nat(1)), { maxLength: 60 }), changes => {
        const index = new TopicTreeRetainedIndex(7)
        index.reserve(changes.length)
        const model = new Map<string, RetainedEntry>()
        for (const [time, [name, bytes, kind]] of changes.entries()) {
          if (bytes === 0) {
            assert.equal(index.delete(name), model.delete(name))
            continue
          }
          const lying = kind === 0 ? { storedBytes: bytes, whole: undefined } : { absentBytes: bytes }
          const entry = stamped(name, time, {
            ...lying,
            properties: time % 3 === 0 ? undefined : Buffer.alloc(time % 5, time),
            expiresAtMs: bytes === 3 ? 1000 : undefined,
          })
          model.set(name, entry)
          index.set(entry)
        }
        for (const [name, entry] of model) assert.deepEqual({ ...index.get(name) }, { ...entry })
        const expired = [...model.values()].filter(entry => entry.expiresAtMs !== undefined)
        assert.deepEqual(
          [...index.expiredAt(1000)].filter(Boolean).sort(),
          expired.map(entry => entry.topic).sort(),
        )
        assert.deepEqual([...index.expiredAt(999)].filter(Boolean), [])
        const topics = Array.from({ length: RETAINED_BUCKETS }, (_, bucket) => [
          ...index.topicsOf(bucket),
        ]).flat()
        assert.deepEqual(topics.sort(), [...model.keys()].sort())
        assert.deepEqual(
          found(index, '#').sort(),
          [...model.keys()].filter(name => !name.startsWith('$')).sort(),
        )
      }),
      { numRuns: 300 },
    )
  })

  it('is empty and still usable after repeated rounds of inserting and deleting 2,000 topics', () => {
    const index = new TopicTreeRetainedIndex(1)
    for (let round = 0; round < 20; round++) {
      for (let i = 0; i < 2000; i++) index.set(retained(`round/${round}/topic/${i}`, 1))
      for (let i = 0; i < 2000; i++) assert.equal(index.delete(`round/${round}/topic/${i}`), true)
    }
    assert.deepEqual([index.size, index.byteCount, found(index, '#')], [0, 0, []])
    index.set(retained('last', 1))
    assert.deepEqual(found(index, '#'), ['last'])
  })
})

function retained(topic: string, payloadBytes: number): Publication {
  return {
    topic,
    payload: new Uint8Array(payloadBytes),
    qos: 0,
    retain: true,
    properties: undefined,
    expiresAtMs: undefined,
    publisher: '',
  }
}

/** Returns an entry whose payload is on another node; the index stores such entries in columnar form. */
function keptElsewhere(topic: string): RetainedEntry {
  return { ...retained(topic, 0), stamp: { time: 1, origin: 1 }, absentBytes: 1 }
}

function indexOf(...topics: string[]): TopicTreeRetainedIndex {
  const index = new TopicTreeRetainedIndex()
  for (const name of topics) index.set(retained(name, 1))
  return index
}

function found(index: TopicTreeRetainedIndex, filter: string): string[] {
  const topics: string[] = []
  const next = walkOf(index, filter)
  for (let message = next(); message !== undefined; message = next()) topics.push(message.topic)
  return topics
}

/** Returns a function that returns the next matching message, or undefined at the end. */
function walkOf(index: TopicTreeRetainedIndex, filter: string): () => Publication | undefined {
  const cursor = index.cursor(filter)
  return () => {
    let message = cursor.next()
    while (message === undefined && !cursor.isDone) message = cursor.next()
    return message
  }
}
