/**
 * During a switch between gossip and etcd mode, compares a peer's interest from the new source (the trial feed) with the remote index.
 *
 * A `FeedImage` is loaded from the peer's records in etcd and then follows the trial feed's deltas. Checksums of both sides
 * are compared at equal sequence numbers, so churn does not matter. The index is never modified. Invariant: the verdict
 * is final, and finds no difference only if both agree at or after the sequence that the index had reached after the observation period.
 */
import { evictOldest } from '../../core/collections/evict-oldest.ts'
import type { TopicHasher } from '../../core/interest-hash.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { InterestRecords } from '../../core/ports/interest-records.ts'
import type { PeerAddress } from '../../core/ports/peer-transport.ts'
import type { InterestDelta } from '../wire/delta-codec.ts'
import { FeedImage, type FeedState } from './feed-image.ts'
import { HeldDeltas } from '../deltas/held-deltas.ts'

export interface FeedComparisonComponents {
  readonly records: Pick<InterestRecords, 'read'>
  readonly hasher: TopicHasher
  readonly clock: Clock
  /** Returns the peer's current state in the index, or undefined while its interest is unknown or its Bloom filter is borrowed. */
  readonly indexed: () => FeedState | undefined
  readonly isKnown: () => boolean
  /** Called at most once. `difference` describes the mismatch for operators; it is undefined if the feeds agree. */
  readonly onVerdict: (difference: string | undefined) => void
}

/** Minimum time for which gossip and the etcd records are both observed before they can be found to agree. */
export const OBSERVED_MS = 1000
/** Delay before loading the `FeedImage` again after a failed load or a gap in the deltas. */
const RELOAD_MS = 250
/** The `FeedImage` is reloaded after this long without a verdict, since a gossip message may have been lost. */
export const STALE_MS = 3000
/** Number of recent states kept of the index and of the `FeedImage`, so that they can be compared although one lags behind. */
const REMEMBERED_MAX = 1024

export class FeedComparison {
  readonly peer: PeerAddress
  readonly #components: FeedComparisonComponents
  readonly #held = new HeldDeltas()
  readonly #indexed = new Map<string, FeedState>()
  readonly #trial = new Map<string, FeedState>()
  #image: FeedImage | undefined
  /** Highest sequence at which the `FeedImage` and the remote index agreed. */
  #agreed = -1
  #target: number | undefined
  #reload: Timer | undefined
  #stale: Timer | undefined
  readonly #observed: Timer
  /** True after the verdict or `stop`. */
  #isStopped = false

  constructor(peer: PeerAddress, components: FeedComparisonComponents) {
    this.peer = peer
    this.#components = components
    this.#observed = components.clock.repeat(OBSERVED_MS, () => this.#onObserved())
    this.onIndexed()
    this.#loadAfter(0)
  }

  /** Called when the peer's state in the index changes. */
  onIndexed(): void {
    const state = this.#components.indexed()
    if (state !== undefined && !this.#isStopped) this.#note(state, this.#indexed, this.#trial)
  }

  /** `isTrial` is true for the feed that the cluster is switching to. The other feed is observed through the index. */
  onDelta(delta: InterestDelta, isTrial: boolean): void {
    if (!isTrial || this.#isStopped) return
    this.#held.put(delta) // an overflow drops all held deltas, which shows up as a gap
    this.#follow()
  }

  /** Called when the watch on the peer's delta log in the coordination store delivers a malformed value. */
  onMalformed(): void {
    this.#conclude('its interest records are malformed')
  }

  stop(): void {
    this.#isStopped = true
    this.#observed.cancel()
    this.#reload?.cancel()
    this.#stale?.cancel()
    this.#image = undefined
  }

  #loadAfter(ms: number): void {
    if (this.#reload !== undefined || this.#isStopped) return
    this.#reload = this.#components.clock.schedule(ms, () => void this.#load())
  }

  /** Loads the `FeedImage` from the peer's records in the coordination store. Never rejects. */
  async #load(): Promise<void> {
    const { records, hasher, clock } = this.#components
    const { nodeId, incarnation } = this.peer
    const found = await records.read(nodeId, incarnation, '')
    this.#reload = undefined
    if (this.#isStopped) return
    const image = found && FeedImage.load(found, hasher)
    if (image === undefined) return this.#loadAfter(RELOAD_MS)
    this.#image = image
    this.#note(image.state, this.#trial, this.#indexed)
    this.#follow()
    this.#stale?.cancel()
    this.#stale = clock.schedule(STALE_MS, () => this.#loadAfter(0))
  }

  #follow(): void {
    const image = this.#image
    for (let delta = this.#held.first; image !== undefined && delta !== undefined; delta = this.#held.first) {
      const step = image.apply(delta)
      if (step === 'gap') return this.#loadAfter(RELOAD_MS)
      this.#held.dropFirst()
      if (step === 'applied') this.#note(image.state, this.#trial, this.#indexed)
    }
  }

  #note(state: FeedState, own: Map<string, FeedState>, others: ReadonlyMap<string, FeedState>): void {
    const key = `${state.generation}/${state.sequence}`
    own.delete(key)
    evictOldest(own.set(key, state), REMEMBERED_MAX)
    const other = others.get(key)
    if (other === undefined) return
    if (!isSame(state, other)) return this.#conclude(`the feeds differ at sequence ${state.sequence}`)
    this.#agreed = Math.max(this.#agreed, state.sequence)
    this.#settle()
  }

  #onObserved(): void {
    this.#target ??= this.#components.indexed()?.sequence
    this.#settle()
  }

  #settle(): void {
    if (this.#target !== undefined && this.#agreed >= this.#target) this.#conclude(undefined)
  }

  #conclude(difference: string | undefined): void {
    if (this.#isStopped) return
    this.stop()
    this.#components.onVerdict(difference)
  }
}

function isSame(a: FeedState, b: FeedState): boolean {
  return (
    a.exactCount === b.exactCount &&
    a.exactChecksum === b.exactChecksum &&
    a.patternCount === b.patternCount &&
    a.patternChecksum === b.patternChecksum
  )
}
