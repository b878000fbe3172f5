/**
 * Samples the messages published on this node, by clients, links or the broker (except `$SYS` statistics), for the dashboard's topic tree.
 *
 * Filters, topics per filter, bytes per topic and messages per second are all bounded. Invariant: the sampler is on the
 * publish path only while some filter has been read recently.
 */
import type { TracePoint } from '../../../routing/trace/trace-point.ts'
import { evictOldest } from '../../../core/collections/evict-oldest.ts'
import { wallMsOf } from '../../../core/hybrid-clock.ts'
import { limits } from '../../../core/limits.ts'
import type { Clock, Timer } from '../../../core/ports/clock.ts'
import type { TopicSample, TopicSamples, TopicSampling } from '../../../core/ports/operator/topic-samples.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type { Publication } from '../../../core/publication.ts'
import { payloadBytesOf, wholeOf } from '../../../core/retained/retained-entry.ts'
import { levelsMatch } from '../../../core/topic.ts'
import type { RetainedMessages } from '../../mqtt/retained/retained-messages.ts'

/** Sampling for a filter ends when it has not been read for this long. */
const IDLE_SECONDS = 15
/** Once a sample is half full, a subtree at the filter's first wildcard gains topics only while it has fewer than this. */
const BRANCH_TOPICS_MAX = 25
const NO_PAYLOAD = new Uint8Array(0)

interface SamplerComponents {
  readonly clock: Clock
  readonly point: Pick<TracePoint, 'sampler'>
  readonly retained: Pick<RetainedMessages, 'walk'>
}

export class TopicSampler implements TopicSampling {
  readonly #components: SamplerComponents
  /** The sample of each filter, least recently read first. */
  readonly #samples = new Map<string, FilterSample>()
  #timer: Timer | undefined

  constructor(components: SamplerComponents) {
    this.#components = components
  }

  live(filter: string, limit: number): TopicSamples {
    const { clock, point } = this.#components
    const sample = this.#samples.get(filter) ?? new FilterSample(filter)
    sample.idleSeconds = 0
    this.#samples.delete(filter)
    this.#samples.set(filter, sample)
    evictOldest(this.#samples, limits.sampledFiltersMax)
    this.#timer ??= clock.repeat(1000, () => this.#onSecond())
    point.sampler ??= publication => {
      for (const each of this.#samples.values()) each.add(publication, clock)
    }
    return sample.read(limit)
  }

  retained(filter: string, limit: number): TopicSamples {
    const levels = filter.split('/')
    const topics: TopicSample[] = []
    const truncated = { topics, hasMore: true, hasSkipped: false }
    let steps = 0
    for (const found of this.#components.retained.walk(widenedForWalk(filter))) {
      if (++steps > limits.sampledPerSecondMax) return truncated
      if (found === undefined) continue
      const { topic, qos, stamp } = found
      if (topic.length > limits.sampledTopicLengthMax || !levelsMatch(levels, topic.split('/'))) continue
      if (topics.length === limit) return truncated
      topics.push({
        topic,
        qos,
        count: 0,
        publisher: '',
        retain: true,
        atMs: stamp && wallMsOf(stamp.time),
        bytes: payloadBytesOf(found as RetainedEntry),
        head: wholeOf(found)?.payload.subarray(0, limits.shownPayloadBytesMax) ?? NO_PAYLOAD,
      })
    }
    return { topics, hasMore: false, hasSkipped: false }
  }

  /** Discards all samples and detaches the sampler from the publish path. */
  stop(): void {
    this.#samples.clear()
    this.#timer?.cancel()
    this.#timer = undefined
    this.#components.point.sampler = undefined
  }

  #onSecond(): void {
    for (const [filter, sample] of this.#samples) {
      sample.budget = limits.sampledPerSecondMax
      if (++sample.idleSeconds >= IDLE_SECONDS) this.#samples.delete(filter)
    }
    if (this.#samples.size === 0) this.stop()
  }
}

/** The latest sampled message per topic, for one filter. Admitted topics are never evicted, so the tree stays stable. */
class FilterSample {
  idleSeconds = 0
  /** Messages that may still be examined in this second. */
  budget: number = limits.sampledPerSecondMax
  readonly #levels: readonly string[]
  /** Every matching topic begins with this. It omits the slash before the wildcard, because `a/#` also matches `a`. */
  readonly #start: string
  /** Index of the first wildcard level. Topics that agree at this level form a branch. */
  readonly #branchLevel: number
  readonly #branchSizes = new Map<string | undefined, number>()
  /** `rank` is the number of earlier topics in the same branch. */
  readonly #topics = new Map<string, { readonly rank: number; latest: TopicSample }>()
  #hasMore = false
  #hasSkipped = false

  constructor(filter: string) {
    this.#levels = filter.split('/')
    this.#start = literalPrefix(filter).replace(/\/$/, '')
    this.#branchLevel = this.#levels.findIndex(level => level === '+' || level === '#')
  }

  add({ topic, publisher, qos, retain, payload }: Publication, clock: Clock): void {
    if (!topic.startsWith(this.#start)) return
    if (this.budget === 0) {
      this.#hasSkipped = true
      return
    }
    this.budget--
    const known = this.#topics.get(topic)
    const rank = known?.rank ?? this.#admit(topic)
    if (rank === undefined) return
    const count = (known?.latest.count ?? 0) + 1
    // A copy, because the payload may be a view of a large buffer, which the sample must not retain.
    const head = new Uint8Array(payload.subarray(0, limits.shownPayloadBytesMax))
    const latest = {
      topic,
      publisher,
      qos,
      retain,
      count,
      head,
      bytes: payload.length,
      atMs: clock.wallNow(),
    }
    this.#topics.set(topic, { rank, latest })
  }

  /** Returns up to `limit` topics, taken round robin from the branches. */
  read(limit: number): TopicSamples {
    const ranked = [...this.#topics.values()].sort((a, b) => a.rank - b.rank)
    return {
      topics: ranked.slice(0, limit).map(({ latest }) => latest),
      hasMore: this.#hasMore || ranked.length > limit,
      hasSkipped: this.#hasSkipped,
    }
  }

  /** Admits a new topic and returns the number of earlier topics in its branch; undefined if it does not match or fit. */
  #admit(topic: string): number | undefined {
    const levels = topic.split('/')
    if (!levelsMatch(this.#levels, levels)) return undefined
    const branch = levels[this.#branchLevel]
    const rank = this.#branchSizes.get(branch) ?? 0
    const sizeMax = rank < BRANCH_TOPICS_MAX ? limits.sampledTopicsMax : limits.sampledTopicsMax / 2
    if (this.#topics.size >= sizeMax || topic.length > limits.sampledTopicLengthMax) {
      this.#hasMore = true
      return undefined
    }
    this.#branchSizes.set(branch, rank + 1)
    return rank
  }
}

/**
 * Widens a filter with `+` to `prefix/#`, because with `+` one step of a walk could scan the whole retained index. The
 * caller must match each topic against the original filter.
 */
export function widenedForWalk(filter: string): string {
  return filter.includes('+') ? `${literalPrefix(filter)}#` : filter
}

/** Returns the part of a filter before its first wildcard. */
function literalPrefix(filter: string): string {
  return filter.split(/[+#]/, 1)[0] ?? ''
}
