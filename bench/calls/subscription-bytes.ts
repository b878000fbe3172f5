import { TrieLocalIndex } from '../../routing/index/local-index.ts'
import type { LocalSubscription } from '../../core/ports/routing.ts'
import { ShortMap } from '../../core/collections/short-map.ts'
import { heapGrowth } from './heap-growth.ts'

const SUBSCRIPTIONS_EACH = 10
const NO_IDENTIFIERS: readonly number[] = []

/** Returns the bytes per subscription for clients with ten each, including their sessions' subscription maps. */
export function bytesPerSubscription(clients: number): number {
  const grown = heapGrowth(() => {
    const index = new TrieLocalIndex()
    const kept: ShortMap<LocalSubscription>[] = []
    for (let client = 0; client < clients; client++) {
      const subscriber = {
        clientId: `device-${client}`,
        isConnected: true,
        canTakeShared: true,
        hasRoomFor: () => true,
        deliver() {},
      }
      const own = new ShortMap<LocalSubscription>()
      for (let i = 0; i < SUBSCRIPTIONS_EACH; i++) {
        const filter = `site/${client % 1000}/device-${client}/value-${i}`
        // Set each field explicitly, as sessions do: an object built by spreading is larger.
        const subscription: LocalSubscription = {
          filter,
          group: undefined,
          qos: 0,
          noLocal: false,
          retainAsPublished: false,
          subscriber,
          subscriptionIdentifiers: NO_IDENTIFIERS,
          fromPosition: undefined,
        }
        index.add(subscription)
        own.set(filter, subscription)
      }
      kept.push(own)
    }
    return [index, kept]
  })
  return grown / (clients * SUBSCRIPTIONS_EACH)
}
