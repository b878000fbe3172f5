/**
 * Holds back all publishers of a starting node until it routes to the queues and connectors in its configuration. Only a serving node
 * creates partitions, so without this wait the first messages could be acknowledged and miss them. If the wait times out, the node
 * refuses only the messages that a missing queue would store.
 *
 * If one of them is new or edited, the other members must route to it too, so that a program can publish through any node once this one is
 * ready.
 */
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { Feature } from '../../core/ports/feature.ts'
import type { ReadinessCheck } from '../../core/ports/operator/node-status.ts'
import type { QueueControl, QueueOptions } from '../../core/ports/queues.ts'
import { routedFilters } from '../../core/queues/queue-names.ts'
import { topicMatches } from '../../core/topic.ts'
import type { RouteConfirmation } from './route-confirmation.ts'

const POLL_MS = 20
/** The wait is bounded, because a queue may be impossible to create, as when the cluster has too many. */
const TIMEOUT_MS = 5000
const POLL_AFTER_TIMEOUT_MS = 1000

interface ConfiguredQueuesPorts extends ClockAndLogger {
  readonly queues: Pick<QueueControl, 'declared'> & {
    readonly superseded: ReadonlySet<string>
    isRouted(name: string): Promise<boolean>
  }
  readonly confirmation: RouteConfirmation
}

export class ConfiguredQueues implements Feature {
  /** True once the node may accept messages from any source: it serves, and the queues exist or the wait has timed out. */
  isReady = false
  readonly #ready = Promise.withResolvers<void>()
  /** Resolves when `isReady` becomes true. */
  readonly ready = this.#ready.promise
  /** Returns the names of the edited definitions that are not in effect on all members yet. */
  pendingEdits: () => readonly string[] = () => []
  readonly #ports: ConfiguredQueuesPorts
  readonly #isAnyConfigured: boolean
  /** The filters of each queue that this node has not routed to yet. */
  readonly #missing: Map<string, readonly string[]>
  /** The queues that were declared at the last poll. */
  #declared = new Set<string>()
  /** The queues that were not declared when this node started. */
  #new: readonly string[] = []
  #pollTimer: Timer | undefined
  #timeoutTimer: Timer | undefined
  #isStopped = false

  constructor(configured: readonly QueueOptions[], ports: ConfiguredQueuesPorts) {
    this.#ports = ports
    this.#missing = new Map(configured.map(queue => [queue.name, routedFilters(queue)]))
    this.#isAnyConfigured = configured.length > 0
  }

  start(): void {
    for (const name of this.#ports.queues.superseded) this.#missing.delete(name)
    this.#followDeclarations()
    this.#new = [...this.#missing.keys()].filter(name => !this.#declared.has(name))
  }

  serve(): void {
    if (!this.#isAnyConfigured) return this.#open()
    this.#timeoutTimer = this.#ports.clock.schedule(TIMEOUT_MS, () => {
      this.#ports.logger.warn(
        'serving although configured queues or connectors are not available: messages for their filters are refused until then; see grapevine queues list',
        { event: 'queue.missing', queues: this.#awaited() },
      )
      this.#open()
    })
    void this.#poll()
  }

  stop(): void {
    this.#isStopped = true
    this.#pollTimer?.cancel()
    this.#timeoutTimer?.cancel()
  }

  /** After the timeout the check only warns, so that it cannot block a rolling restart. */
  readiness(): ReadinessCheck[] {
    if (!this.#isAnyConfigured) return []
    const missing = [...this.#missing.keys()].join(', ')
    if (!this.isReady)
      return [{ name: 'queues', ok: false, detail: `waiting for ${this.#awaited().join(', ')}` }]
    if (missing === '')
      return [
        { name: 'queues', ok: true, detail: 'the configured queues and connectors were found at startup' },
      ]
    const detail = `configured but not available, so their messages are refused: ${missing}`
    return [{ name: 'queues', ok: true, warns: true, detail }]
  }

  /** True if a configured queue would miss a message to this topic, because this node does not route to it yet. */
  wouldMiss(topic: string): boolean {
    if (this.#missing.size === 0) return false
    return this.#missing.values().some(filters => filters.some(filter => topicMatches(filter, topic)))
  }

  /** Stops waiting for the queues that have been deleted. */
  #followDeclarations(): void {
    const declared = new Set(this.#ports.queues.declared().map(({ name }) => name))
    for (const name of this.#declared.difference(declared)) this.#missing.delete(name)
    this.#declared = declared
  }

  #awaited(): readonly string[] {
    return this.#missing.size > 0 ? [...this.#missing.keys()] : [...this.#new, ...this.pendingEdits()]
  }

  async #poll(): Promise<void> {
    const { clock, queues, confirmation } = this.#ports
    this.#followDeclarations()
    const names = [...this.#missing.keys()]
    const routed = await Promise.all(names.map(name => queues.isRouted(name)))
    if (this.#isStopped) return
    for (const [index, name] of names.entries()) if (routed[index] === true) this.#missing.delete(name)
    const needsConfirmation = this.#new.length > 0 && !this.isReady
    const isRouted = this.#missing.size === 0 && (this.isReady || this.pendingEdits().length === 0)
    if (isRouted && (!needsConfirmation || confirmation.poll())) return this.#open()
    this.#pollTimer = clock.schedule(this.isReady ? POLL_AFTER_TIMEOUT_MS : POLL_MS, () => void this.#poll())
  }

  #open(): void {
    this.#timeoutTimer?.cancel()
    this.isReady = true
    this.#ready.resolve()
  }
}
