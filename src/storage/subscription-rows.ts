import type { FilterSource, SubscriptionRecord } from '../../core/ports/storage/session-journal.ts'
import type { StoreOperation } from '../../core/ports/storage/store.ts'
import { subscriptionKey, subscriptionListKey } from './session-keys.ts'
import { encodeSubscription, encodeSubscriptionList } from './session-record-codec.ts'
import { formatList, LIST_ENTRIES_MAX, parseList } from '../../core/subscription-list.ts'

/**
 * The stored subscriptions of one session: either one list row (subscription-list.ts) or one row for each subscription, never both.
 *
 * Methods take the session's key prefix, and return operations that the caller must write as one batch.
 */
export class SubscriptionRows {
  /** The subscriptions as a list, whichever layout the store has; only their filters if they do not fit in one; or a source of them. */
  #content: string | Set<string> | FilterSource
  #size: number
  /** True if the store has a list row for the session. */
  isList: boolean

  constructor(content: string | FilterSource = '', size = 0, isList = false) {
    this.#content = content
    this.#size = size
    this.isList = isList
  }

  /** Adds or replaces the subscription with this filter, or removes it if `subscription` is undefined. */
  change(prefix: string, filter: string, subscription: SubscriptionRecord | undefined): StoreOperation[] {
    const content = this.#content
    if (content instanceof Set) {
      if (subscription === undefined) content.delete(filter)
      else content.add(filter)
      this.#size = content.size
    } else {
      const before = recordsOf(content)
      const after = before.filter(other => other.filter !== filter)
      if (subscription !== undefined) after.push(subscription)
      const batch = this.#rewrite(prefix, before, after)
      if (batch.length > 0) return batch
    }
    return [subscription === undefined ? deleteRow(prefix, filter) : putRow(prefix, subscription)]
  }

  /** Like `change` for each subscription, but writes a new session's list only once. */
  putAll(prefix: string, subscriptions: readonly SubscriptionRecord[]): StoreOperation[] {
    if (this.#size > 0) return subscriptions.flatMap(added => this.change(prefix, added.filter, added))
    const distinct = [...new Map(subscriptions.map(added => [added.filter, added])).values()]
    const batch = this.#rewrite(prefix, [], distinct)
    return this.isList ? batch : distinct.map(added => putRow(prefix, added))
  }

  /** False if the subscriptions are a list already, or are known not to fit in one. */
  get isConvertible(): boolean {
    return !this.isList && this.#size > 0 && this.#size <= LIST_ENTRIES_MAX
  }

  convert(prefix: string): StoreOperation[] {
    const content = this.#content
    if (content instanceof Set) return []
    const subscriptions = recordsOf(content)
    const batch = this.#rewrite(prefix, subscriptions, subscriptions)
    this.#content = content // A shared source stays shared.
    return batch
  }

  deletes(prefix: string): StoreOperation[] {
    if (this.isList) return [{ type: 'del', key: subscriptionListKey(prefix) }]
    const content = this.#content
    const filters = content instanceof Set ? [...content] : recordsOf(content).map(({ filter }) => filter)
    return filters.map(filter => deleteRow(prefix, filter))
  }

  /** Saves memory by reading the subscriptions from `source` from now on, provided that it has as many as the store. */
  share(source: FilterSource): void {
    if (this.#size === source.size) this.#content = source
  }

  unshare(source: FilterSource): void {
    if (this.#content === source) this.#remember(source.records())
  }

  /** The source that the subscriptions are read from, if any. */
  get source(): FilterSource | undefined {
    const content = this.#content
    return typeof content === 'string' || content instanceof Set ? undefined : content
  }

  /** Returns no operations if the subscriptions have a row each, both before and after. */
  #rewrite(
    prefix: string,
    before: readonly SubscriptionRecord[],
    after: readonly SubscriptionRecord[],
  ): StoreOperation[] {
    const list = this.#remember(after)
    const key = subscriptionListKey(prefix)
    const wasList = this.isList
    if (list === undefined || list === '') {
      this.isList = false
      return wasList ? [{ type: 'del', key }, ...after.map(subscription => putRow(prefix, subscription))] : []
    }
    this.isList = true
    const put = { type: 'put', key, value: encodeSubscriptionList(key, list) } as const
    return wasList ? [put] : [...before.map(({ filter }) => deleteRow(prefix, filter)), put]
  }

  /** Returns the subscriptions as a list, or undefined if they do not fit in one. */
  #remember(subscriptions: readonly SubscriptionRecord[]): string | undefined {
    const list = formatList(subscriptions)
    this.#content = list ?? new Set(subscriptions.map(({ filter }) => filter))
    this.#size = subscriptions.length
    return list
  }
}

function recordsOf(content: string | FilterSource): readonly SubscriptionRecord[] {
  return typeof content === 'string' ? parseList(content) : content.records()
}

function putRow(prefix: string, subscription: SubscriptionRecord): StoreOperation {
  const key = subscriptionKey(prefix, subscription.filter)
  return { type: 'put', key, value: encodeSubscription(key, subscription) }
}

function deleteRow(prefix: string, filter: string): StoreOperation {
  return { type: 'del', key: subscriptionKey(prefix, filter) }
}
