import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { TrieLocalIndex } from '../../routing/index/local-index.ts'
import { TopicHasher } from '../../core/interest-hash.ts'
import type { LocalDelivery, LocalSubscription } from '../../core/ports/routing.ts'
import { formatList, parseList } from '../../core/subscription-list.ts'
import { topicMatches } from '../../core/topic.ts'
import { subscription } from '../contract/session-journal-contract.ts'

const DEVICES = ['1', '2', '10', '+']
const ENDINGS = ['', '/a', '/ab', '/😀', '/😁', '/#', '/+']
const TOPICS = ['d/1', 'd/1/a', 'd/2/ab', 'd/10/😀', 'd/10/😁', 'd/2/a/b', 'd/3/a']
const filterSets = fc
  .tuple(fc.constantFrom(...DEVICES), fc.subarray(ENDINGS, { minLength: 1, maxLength: 3 }))
  .map(([device, endings]) => endings.map(ending => `d/${device}${ending}`))

describe('A stored subscription list', () => {
  it('survives UTF-8 if its filters differ only within a surrogate pair', () => {
    const subscriptions = ['😀', '😁'].map(subscription)
    assert.deepEqual(parseList(Buffer.from(formatList(subscriptions) ?? '').toString()), subscriptions)
  })

  it('has the same filter hashes as if the filters were whole', async () => {
    const [whole, parts] = [new TopicHasher('c'), new TopicHasher('c')]
    await fc.assert(
      fc.property(fc.string({ unit: 'binary' }), fc.array(fc.string()), (prefix, suffixes) => {
        for (const suffix of suffixes) {
          whole.hash(prefix + suffix)
          parts.hashParts(prefix, suffix)
          assert.deepEqual([parts.low, parts.high], [whole.low, whole.high])
        }
      }),
    )
  })

  it('is matched, announced and unpacked correctly whether or not the index adopts it', async () => {
    let adopted = 0
    const property = fc.property(fc.array(filterSets), sets => {
      const index = new TrieLocalIndex(7)
      const announced: string[] = []
      const added = (filter: string): void => void announced.push(filter)
      const sessions = [['d/9/a'], ...sets].map((filters, i) => {
        const subscriber = { clientId: String(i) } as LocalDelivery
        const options = { qos: 1, noLocal: i % 2 === 0, retainAsPublished: i % 3 === 0 } as const
        const list =
          formatList(filters.map(filter => ({ filter, ...options, subscriptionIdentifier: i + 1 }))) ?? ''
        const rest = {
          ...options,
          subscriber,
          group: undefined,
          subscriptionIdentifiers: [i + 1],
          fromPosition: undefined,
          routedFromMs: undefined,
          isRetainedPending: false,
        }
        const expected = filters.toSorted().map((filter): LocalSubscription => ({ filter, ...rest }))
        let slot = index.adoptList(subscriber, list, { added })
        if (slot === -1) slot = index.pack(subscriber, expected, added)
        else adopted++
        return { slot, expected }
      })
      const all = sessions.flatMap(({ expected }) => expected)
      assert.equal(index.subscriptionCount, all.length)
      assert.deepEqual(announced.sort(), [...new Set(all.map(({ filter }) => filter))].sort())
      for (const topic of TOPICS) {
        const matching = all.filter(({ filter }) => topicMatches(filter, topic))
        assert.deepEqual(new Set(index.subscriptionsFor(topic)), new Set(matching))
      }
      for (const { slot, expected } of sessions) assert.deepEqual(index.unpack(slot), expected)
    })
    await fc.assert(property)
    assert.ok(adopted > 0)
  })
})
