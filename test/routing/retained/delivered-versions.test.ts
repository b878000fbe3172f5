import assert from 'node:assert/strict'
import { DeliveredVersions } from '../../../routing/retained/sharing/delivered-versions.ts'

describe('DeliveredVersions', () => {
  it('keeps the needed topics, and stays small while others come and go', () => {
    const versions = new DeliveredVersions(1, topic => topic.startsWith('kept/'))
    const versionOf = (time: number) => ({
      stamp: { time, origin: 2 },
      lastSubscription: 3,
      endsAtMs: Infinity,
    })
    for (let number = 0; number < 10_000; number++)
      versions.set(`${number % 100 === 0 ? 'kept' : 'brief'}/${number >> 1}/${number}`, versionOf(number))
    assert(versions.size < 300, `${versions.size}`)
    for (let number = 0; number < 10_000; number += 100)
      assert.deepEqual(versions.get(`kept/${number >> 1}/${number}`), versionOf(number))
  })

  it('counts the names of the topics that the index no longer has', () => {
    const versions = new DeliveredVersions(1, () => true)
    const version = { stamp: { time: 1, origin: 2 }, lastSubscription: 3, endsAtMs: 0 }
    for (let number = 0; number < 10; number++) versions.set(`${number}`.padEnd(1000, 'x'), version)
    assert.equal(versions.bytesBeyond({ count: 10, byteCount: 10_500 }), 0)
    assert.equal(versions.bytesBeyond({ count: 4, byteCount: 4200 }), 6 * 1080)
  })

  it('marks a topic without giving it a version, and does not pass the mark on when the topic is removed', () => {
    const versions = new DeliveredVersions(1, () => false)
    const [marks, others] = [versions.newMarks(), versions.newMarks()]
    marks.add('t')
    assert.deepEqual([marks.has('t'), others.has('t'), versions.get('t')], [true, false, undefined])
    for (const topic of ['a', 'b', 'c']) {
      others.add(topic)
      assert(!marks.has(topic))
    }
  })
})
