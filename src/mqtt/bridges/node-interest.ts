/**
 * Summarizes the subscriptions on this node for linked clusters, including those of offline sessions, shared groups and
 * queues.
 *
 * Additions take effect at once or at the next `pollQueues`. Removals take effect when a summary rebuilt from the index replaces the
 * current one. The replacement waits for `REMOVAL_DELAY_MS` and for all nodes to be reachable, so that the new owner of a migrated session
 * has announced its filters.
 */
import { runSlice } from '../../../core/collections/run-slice.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { QueueDeclaration } from '../../../core/ports/queues.ts'
import type { LocalDelivery, LocalIndex } from '../../../core/ports/routing.ts'
import { queueNameOf } from '../../../core/queues/queue-names.ts'
import { isPartitionRoute } from '../../../core/queues/queue-partitions.ts'
import { tenantOfName } from '../../../core/directory/tenant-names.ts'
import { InterestSummary } from './interest-summary.ts'

export const REMOVAL_DELAY_MS = 60_000
const FILTERS_PER_STEP = 25_000

export interface NodeInterestPorts {
  readonly clock: Clock
  readonly index: Pick<LocalIndex, 'filters' | 'groups'> & {
    hasSubscriber(filter: string, isCounted: (subscriber: LocalDelivery) => boolean): boolean
  }
  queues(): Iterable<QueueDeclaration>
  /** True if this node is not suspended and every node that may hold sessions is reachable. */
  isClusterComplete(): boolean
}

interface Rebuild {
  readonly summary: InterestSummary
  readonly startedAtMs: number
  /** The index's filters that are still to be scanned. */
  readonly unread: Iterator<string>
}

export class NodeInterest {
  readonly #ports: NodeInterestPorts
  #current = new InterestSummary()
  #rebuild: Rebuild | undefined
  /** False until `#current` is known to include the subscriptions of the stored sessions. */
  #isComplete: boolean
  #hasRemovals = true
  #encoded: string | undefined
  /** Filters of connectors that skip link-imported messages. Such a filter is summarized only if a client or another queue needs it. */
  #connectorFilters = new Set<string>()
  #polled = new Set<string>()

  /** `previous` holds the filters that this node announced before it restarted. */
  constructor(ports: NodeInterestPorts, previous: readonly string[] | undefined) {
    this.#ports = ports
    for (const filter of previous ?? []) this.#current.add(filter)
    this.#isComplete = previous !== undefined
    this.step()
  }

  /** The encoded summary; undefined while it may lack subscriptions. */
  get encoded(): string | undefined {
    return this.#isComplete ? (this.#encoded ??= this.#current.encode()) : undefined
  }

  added(filter: string): void {
    if (!this.#connectorFilters.has(filter)) this.#add(filter)
  }

  removed(): void {
    this.#hasRemovals = true
  }

  groupChanged(group: string, filter: string, members: number): void {
    if (members === 0) this.removed()
    else if (!isPartitionRoute(group)) this.#add(filter)
  }

  step(): void {
    const { clock, index } = this.#ports
    if (this.#rebuild === undefined && this.#hasRemovals) {
      this.#hasRemovals = false
      const unread = index.filters()[Symbol.iterator]()
      this.#rebuild = { summary: new InterestSummary(), startedAtMs: clock.now(), unread }
      for (const { group, filter, members } of index.groups()) this.groupChanged(group, filter, members)
      this.#polled.clear()
    }
    this.pollQueues()
    const rebuild = this.#rebuild
    if (rebuild === undefined) return
    if (!runSlice(rebuild.unread, FILTERS_PER_STEP, filter => this.added(filter))) return
    this.#isComplete = true
    if (clock.now() - rebuild.startedAtMs < REMOVAL_DELAY_MS || !this.#ports.isClusterComplete()) return
    this.#current = rebuild.summary
    this.#rebuild = this.#encoded = undefined
  }

  /**
   * Adds the filters of queues, and of connectors with `includeRemote`. Any other connector's filter is added if a client subscribes to it
   * too. That needs polling, because `added` is called only for a filter's first subscriber, which may be the connector.
   */
  pollQueues(): void {
    const wanted = new Set<string>()
    const skipped = new Set<string>()
    for (const { name, filters, connector } of this.#ports.queues()) {
      // These filters are local to their tenant, whose topics always match a summary.
      if (tenantOfName(name) !== undefined) continue
      const skipsImports = connector !== undefined && connector.includeRemote !== true
      for (const filter of filters) (skipsImports ? skipped : wanted).add(filter)
    }
    // A just-deleted connector's filters are checked once more, because `added` ignored any client that subscribed since the last poll.
    for (const filter of [...skipped, ...this.#connectorFilters])
      if (this.#ports.index.hasSubscriber(filter, isClient)) wanted.add(filter)
    for (const filter of wanted) if (!this.#polled.has(filter)) this.#add(filter)
    for (const filter of this.#polled) if (!wanted.has(filter)) this.removed()
    for (const filter of skipped) if (!this.#connectorFilters.has(filter)) this.removed()
    this.#polled = wanted
    this.#connectorFilters = skipped
  }

  #add(filter: string): void {
    if (this.#current.add(filter)) this.#encoded = undefined
    this.#rebuild?.summary.add(filter)
  }
}

function isClient({ clientId }: LocalDelivery): boolean {
  return queueNameOf(clientId) === undefined
}
