/**
 * Recognizes the tenants that were deleted after this node's store was last in use, as after a restore. It adds the latest deletion that
 * the node has seen to the timeline's mark. That write precedes every message of the name's next tenant in the journal.
 */
import type { Clock } from '../../../core/ports/clock.ts'
import type { DirectoryReader } from '../../../core/ports/directory.ts'
import type { TimelineMark, TimelineMemory } from '../../../core/ports/storage/timeline-memory.ts'
import { tenantOfTopic } from '../../../core/directory/tenant-names.ts'
import { SAVE_INTERVAL_MS } from '../../../core/timeline.ts'

export class MissedDeletions implements TimelineMemory {
  readonly #memory: TimelineMemory
  readonly #directory: DirectoryReader
  readonly #clock: Clock
  readonly #missed = new Set<string>()
  #mark: TimelineMark | undefined
  #lastDeletionMs: number | undefined
  #isFollowing = false

  constructor(memory: TimelineMemory, directory: DirectoryReader, clock: Clock) {
    this.#memory = memory
    this.#directory = directory
    this.#clock = clock
    directory.watch(async events => {
      const tenants = events.filter(({ kind }) => kind === 'deletedTenants').map(({ name }) => name)
      if (this.#isFollowing && tenants.length > 0) this.#record(tenants)
    })
  }

  /** True if the tenant was deleted after the store was last in use. */
  isMissed(tenant: string): boolean {
    return this.#missed.has(tenant)
  }

  /** Tests whether a message from the store belongs to a deleted tenant. Undefined if the store has missed no deletion. */
  get isObsolete(): ((topic: string) => boolean) | undefined {
    return this.#missed.size === 0 ? undefined : topic => this.#missed.has(tenantOfTopic(topic) ?? '')
  }

  /** The directory must be loaded. */
  async load(): Promise<TimelineMark | undefined> {
    const mark = await this.#memory.load()
    this.#lastDeletionMs = mark?.lastDeletionMs
    for (const tenant of this.#directory.names('deletedTenants'))
      if (mark !== undefined && this.#precedes(mark, this.#deletedAtMs(tenant))) this.#missed.add(tenant)
    return mark
  }

  save(mark: TimelineMark): void {
    this.#mark = mark
    this.#memory.save({ ...mark, lastDeletionMs: this.#lastDeletionMs })
  }

  /** Call once the obsolete messages are deleted. A node that crashes before then finds the same deletions at its next start. */
  follow(): void {
    this.#missed.clear()
    this.#isFollowing = true
    this.#record(this.#directory.names('deletedTenants'))
  }

  stop(): void {
    this.#isFollowing = false
  }

  #precedes({ wallMs, lastDeletionMs }: TimelineMark, deletedAtMs: number): boolean {
    if (lastDeletionMs !== undefined) return lastDeletionMs < deletedAtMs
    // Only the clocks can tell. The margin covers the age of the mark, and as much clock skew.
    return wallMs + 2 * SAVE_INTERVAL_MS < deletedAtMs && deletedAtMs <= this.#clock.wallNow()
  }

  #record(tenants: readonly string[]): void {
    const latestMs = Math.max(this.#lastDeletionMs ?? 0, ...tenants.map(tenant => this.#deletedAtMs(tenant)))
    if (latestMs === this.#lastDeletionMs) return
    this.#lastDeletionMs = latestMs
    if (this.#mark !== undefined) this.save(this.#mark)
  }

  #deletedAtMs(tenant: string): number {
    return this.#directory.get('deletedTenants', tenant)?.deletedAtMs ?? 0
  }
}
