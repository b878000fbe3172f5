import { shapeOfSummary } from '../core/filter-shape.ts'
import type { TopicHasher } from '../core/interest-hash.ts'
import type { RemoteNodeInterest } from '../core/ports/remote-node-interest.ts'
import { filterOfOffline } from '../core/shared-members.ts'
import type { AddedFilters } from './added-filters.ts'
import { checksumChange } from './pattern-table.ts'
import type { Pattern } from './wire/pattern-codec.ts'

interface PeerPatternsComponents {
  readonly node: Pick<RemoteNodeInterest, 'setPattern' | 'clearPatterns'>
  readonly added: AddedFilters
  readonly hasher: TopicHasher
  /** Called after a wildcard summary has been added to the index. */
  readonly onNewSummary: (() => void) | undefined
}

/** Writes one peer's patterns to the remote index, and keeps the count and checksum that its digests are compared with. */
export class PeerPatterns {
  count = 0
  checksum = 0
  readonly #components: PeerPatternsComponents
  /** Number of patterns that are not subscriptions: offline member counts and wildcard summaries. */
  #markers = 0

  constructor(components: PeerPatternsComponents) {
    this.#components = components
  }

  get subscriptionCount(): number {
    return this.count - this.#markers
  }

  set(pattern: Pattern): void {
    const { node, added, hasher, onNewSummary } = this.#components
    const { group, filter, members } = pattern
    const before = node.setPattern(group, filter, members)
    const more = (members > 0 ? 1 : 0) - (before > 0 ? 1 : 0)
    const isSummary = shapeOfSummary(group) !== undefined
    this.count += more
    this.checksum = (this.checksum + checksumChange(hasher, pattern, before)) >>> 0
    added.changePattern(group, more)
    if (isSummary || filterOfOffline(filter) !== undefined) this.#markers += more
    if (isSummary && more > 0) onNewSummary?.()
  }

  clear(): void {
    this.#components.node.clearPatterns()
    this.#components.added.clearPatterns()
    this.count = this.checksum = this.#markers = 0
  }
}
