/**
 * Makes sure, during a drain, that a machine which stays has every large payload that this node stores (PROTOCOL 10.3). This node may have
 * the only copy, because a holder has just failed and its successor has not fetched the payload yet.
 *
 * It offers the payloads to their holders, one page at a time. A holder confirms those that it has, and fetches the others.
 */
import type { NodeId } from '../../core/ids.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { RetainedReplica } from '../../core/ports/retained.ts'
import { compareStamps, isAbsent, isTombstone } from '../../core/retained/retained-entry.ts'
import type { RetainedVersion } from '../wire/retained-frame-codec.ts'

interface LastCopiesContext {
  readonly clock: Clock
  readonly inlineBytesMax: number
  replica(): Pick<RetainedReplica, 'bucketCount' | 'entryCount' | 'entryOf' | 'topicsOf'>
  /** Returns the topic's holders that are on other machines and are not draining. */
  stayingHoldersOf(topic: string): readonly NodeId[]
  offer(nodeId: NodeId, versions: readonly RetainedVersion[]): void
}

/** A page ends with the bucket in which it reaches either number. */
const PAGE_PAYLOADS = 2000
const PAGE_ENTRIES = 40_000
const OFFER_INTERVAL_MS = 250

export class LastCopies {
  readonly #context: LastCopiesContext
  /** The next bucket to examine; undefined unless this node is draining. */
  #bucket: number | undefined
  /** The payloads of the current page that no staying holder has confirmed. */
  readonly #unconfirmed = new Map<string, RetainedVersion>()
  #timer: Timer | undefined

  constructor(context: LastCopiesContext) {
    this.#context = context
  }

  /** True while this node is draining and may have the only copy of a payload. */
  get mayExist(): boolean {
    return this.#timer !== undefined
  }

  setDraining(isDraining: boolean): void {
    this.#bucket = isDraining ? 0 : undefined
    this.#unconfirmed.clear()
    this.#step()
  }

  /** Call when the staying holders have changed, which makes their confirmations invalid. */
  restart(): void {
    if (this.#bucket !== undefined) this.setDraining(true)
  }

  onHeld(from: NodeId, versions: readonly RetainedVersion[]): void {
    if (this.#unconfirmed.size === 0) return
    for (const { topic, stamp } of versions) {
      const offered = this.#unconfirmed.get(topic)
      if (offered === undefined || compareStamps(offered.stamp, stamp) !== 0) continue
      if (this.#context.stayingHoldersOf(topic).includes(from)) this.#unconfirmed.delete(topic)
    }
    if (this.#unconfirmed.size === 0) this.#step()
  }

  #step(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    if (this.#bucket === undefined) return
    if (this.#unconfirmed.size === 0) this.#bucket = this.#readPage(this.#bucket)
    this.#offerUnconfirmed()
    const isPageDone = this.#unconfirmed.size === 0
    if (isPageDone && this.#bucket === this.#context.replica().bucketCount) return
    this.#timer = this.#context.clock.schedule(isPageDone ? 0 : OFFER_INTERVAL_MS, () => this.#step())
  }

  /** Returns the first bucket of the next page. */
  #readPage(first: number): number {
    const replica = this.#context.replica()
    const buckets = Math.ceil((PAGE_ENTRIES * replica.bucketCount) / Math.max(1, replica.entryCount))
    const end = Math.min(replica.bucketCount, first + buckets)
    let bucket = first
    for (; bucket < end && this.#unconfirmed.size < PAGE_PAYLOADS; bucket++)
      for (const topic of replica.topicsOf(bucket, { largerThan: this.#context.inlineBytesMax })) {
        const entry = replica.entryOf(topic)
        if (entry !== undefined) this.#unconfirmed.set(topic, { topic, stamp: entry.stamp })
      }
    return bucket
  }

  /** Skips the payloads that are not stored here, or have been replaced: a new message is forwarded to all its holders. */
  #offerUnconfirmed(): void {
    const offers = new Map<NodeId, RetainedVersion[]>()
    for (const [topic, version] of this.#unconfirmed) {
      const entry = this.#context.replica().entryOf(topic)
      const isCurrent = entry !== undefined && compareStamps(entry.stamp, version.stamp) === 0
      const isStored = isCurrent && !isAbsent(entry) && !isTombstone(entry)
      const holders = isStored ? this.#context.stayingHoldersOf(topic) : []
      if (holders.length === 0) this.#unconfirmed.delete(topic)
      for (const nodeId of holders) offers.getOrInsert(nodeId, []).push(version)
    }
    for (const [nodeId, versions] of offers) this.#context.offer(nodeId, versions)
  }
}
