import { Qlobber } from 'qlobber'
import { TrieLocalIndex } from '../../routing/index/local-index.ts'
import type { LocalSubscription } from '../../core/ports/routing.ts'
import { nanosecondsPerCall } from './measured-calls.ts'
import { bytesPerSubscription } from './subscription-bytes.ts'

export interface LocalMatchSizes {
  /** Number of filters; half of them have wildcards. */
  readonly filters: number
  /** Number of distinct topics in the wildcard and miss measurements. It should far exceed the size of the index's match cache. */
  readonly topics: number
  /** Number of clients for the memory measurement, with ten subscriptions each. */
  readonly clients: number
}

const subscriber = {
  clientId: 'c',
  isConnected: true,
  canTakeShared: true,
  hasRoomFor: () => true,
  deliver() {},
}

function subscription(filter: string): LocalSubscription {
  return {
    filter,
    group: undefined,
    qos: 0,
    noLocal: false,
    retainAsPublished: false,
    subscriptionIdentifiers: [],
    subscriber,
  }
}

/**
 * Returns the nanoseconds per topic match in a node's own subscription index and in a `qlobber` trie with the same filters, and the
 * bytes per subscription.
 */
export function localMatchFigures({ filters, topics, clients }: LocalMatchSizes): Record<string, number> {
  const filterOf = (i: number): string =>
    i % 2 === 0 ? `site/${i}/sensor/temperature` : `site/${i}/+/state/#`
  const index = new TrieLocalIndex()
  const trie = new Qlobber<number>({ separator: '/', wildcard_one: '+', wildcard_some: '#' })
  for (let i = 0; i < filters; i++) {
    index.add(subscription(filterOf(i)))
    trie.add(filterOf(i), i)
  }
  const fresh = (make: (i: number) => string): string[] =>
    // Decode from bytes, as for network input. A concatenated string would be a V8 rope, and flattening it would count as match time.
    Array.from({ length: topics }, (_, i) => Buffer.from(make(i)).toString())
  const half = filters / 2
  const exact = fresh(i => `site/${(i * 2) % filters}/sensor/temperature`).slice(0, half)
  const wildcards = fresh(i => `site/${(i % half) * 2 + 1}/x${i}/state/on`)
  const misses = fresh(i => `nowhere/${i}/at/all`)
  const match = (of: readonly string[]): number =>
    nanosecondsPerCall(topics, i => index.match(of[i % of.length] as string))
  const qlobber = (of: readonly string[]): number =>
    nanosecondsPerCall(topics, i => trie.match(of[i % of.length] as string))
  return {
    exactNs: match(exact),
    rememberedNs: match(exact.slice(0, 1)),
    wildcardNs: match(wildcards),
    missNs: match(misses),
    qlobberExactNs: qlobber(exact),
    qlobberWildcardNs: qlobber(wildcards),
    bytesPerSubscription: bytesPerSubscription(clients),
  }
}
