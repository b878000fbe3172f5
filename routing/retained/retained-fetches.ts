/**
 * Fetches the payloads of large retained messages from other nodes, trying the nodes assigned by `RetainedHolders` first.
 *
 * A payload is accepted only if its stamp and length match the local entry. Invariants: concurrent requests for a
 * message share one fetch; each callback is called at most once; fetches in flight are bounded in count and bytes, and
 * the rest are queued.
 */
import type { NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { PeerTransport } from '../../core/ports/peer-transport.ts'
import type { RetainedEntry } from '../../core/ports/retained.ts'
import type { RetainedStamp } from '../../core/publication.ts'
import { payloadBytesOf } from '../../core/retained/retained-entry.ts'
import { encodeRetainedFrame } from '../wire/retained-frame-codec.ts'

export type FetchDone = (payload: Uint8Array | undefined) => void

/** What the fetches need to know about a topic. */
interface FetchedTopics {
  /** Returns the nodes to ask, in order. */
  candidatesFor(topic: string): NodeId[]
  /** True if this node has a newer message. The holders have then discarded the older payload, and no subscriber needs it. */
  isSuperseded(entry: RetainedEntry): boolean
}

interface FetchPorts extends ClockAndLogger {
  readonly transport: Pick<PeerTransport, 'send'>
}

interface Fetch {
  readonly entry: RetainedEntry
  readonly byteCount: number
  readonly waiting: FetchDone[]
  readonly begunMs: number
  /** True if a subscriber is waiting, which justifies retries while some node is unreachable. */
  isForSubscriber: boolean
  /** Nodes still to ask, in order. */
  candidates: NodeId[]
  /** The node whose response is awaited. */
  asked: NodeId | undefined
  readonly everAsked: Set<NodeId>
  /** True if a candidate was unreachable or did not respond. */
  isUncertain: boolean
  timer: Timer | undefined
}

export class RetainedFetches {
  readonly stats = {
    /** Payloads received. */
    found: 0,
    /** Payloads that no reachable node had. */
    missing: 0,
    /** Missing payloads that a subscriber was waiting for. */
    undelivered: 0,
  }
  readonly #ports: FetchPorts
  readonly #topics: FetchedTopics
  readonly #fetches = new Map<string, Fetch>()
  readonly #waiting = new Set<Fetch>()
  #inFlight = 0
  #inFlightBytes = 0
  #isBeginning = false
  #loggedAtMs = -Infinity
  #isStopped = false

  constructor(ports: FetchPorts, topics: FetchedTopics) {
    this.#ports = ports
    this.#topics = topics
  }

  fetch(entry: RetainedEntry, isForSubscriber: boolean, done: FetchDone): void {
    const { topic, stamp } = entry
    const known = this.#fetches.get(keyOf(topic, stamp))
    if (known !== undefined) {
      known.isForSubscriber ||= isForSubscriber
      known.waiting.push(done)
      return
    }
    const fetch: Fetch = {
      entry,
      byteCount: payloadBytesOf(entry),
      waiting: [done],
      begunMs: this.#ports.clock.now(),
      isForSubscriber,
      candidates: [],
      asked: undefined,
      everAsked: new Set(),
      isUncertain: false,
      timer: undefined,
    }
    this.#fetches.set(keyOf(topic, stamp), fetch)
    this.#waiting.add(fetch)
    this.#beginWaiting()
  }

  /** Handles a node's response; `payload` is undefined if the node lacks it. Returns false if the length is wrong. */
  answered(from: NodeId, topic: string, stamp: RetainedStamp, payload: Uint8Array | undefined): boolean {
    const fetch = this.#fetches.get(keyOf(topic, stamp))
    // Accept a response from any node that was asked, even after its timeout.
    if (fetch === undefined || !fetch.everAsked.has(from)) return true
    if (payload === undefined) {
      if (fetch.asked === from) this.#askNext(fetch)
      return true
    }
    if (payload.length !== fetch.byteCount) return false
    // Copy the payload: a view would keep the whole network chunk alive.
    this.#end(fetch, Buffer.from(payload))
    return true
  }

  linkDown(nodeId: NodeId): void {
    for (const fetch of this.#fetches.values()) if (fetch.asked === nodeId) this.#unanswered(fetch)
  }

  /** Cancels all fetches without calling their callbacks. */
  stop(): void {
    this.#isStopped = true
    for (const { timer } of this.#fetches.values()) timer?.cancel()
    this.#fetches.clear()
    this.#waiting.clear()
  }

  #beginWaiting(): void {
    // Guard against re-entry: a fetch that fails synchronously calls this method again.
    if (this.#isBeginning) return
    this.#isBeginning = true
    for (const fetch of this.#waiting) {
      const hasRoom =
        this.#inFlight < limits.retainedFetchesMax &&
        this.#inFlightBytes + fetch.byteCount <= limits.retainedFetchBytesMax
      if (this.#inFlight > 0 && !hasRoom) break
      this.#waiting.delete(fetch)
      this.#inFlight++
      this.#inFlightBytes += fetch.byteCount
      this.#begin(fetch)
    }
    this.#isBeginning = false
  }

  #begin(fetch: Fetch): void {
    fetch.candidates = this.#topics.candidatesFor(fetch.entry.topic)
    fetch.isUncertain = false
    this.#askNext(fetch)
  }

  #askNext(fetch: Fetch): void {
    fetch.timer?.cancel()
    const { topic, stamp } = fetch.entry
    const frame = encodeRetainedFrame({ type: 'fetch', topic, stamp })
    for (let next = fetch.candidates.shift(); next !== undefined; next = fetch.candidates.shift()) {
      if (this.#ports.transport.send(next, 'retained', frame)) {
        fetch.asked = next
        fetch.everAsked.add(next)
        fetch.timer = this.#ports.clock.schedule(limits.retainedFetchHedgeMs, () => this.#unanswered(fetch))
        return
      }
      fetch.isUncertain = true
    }
    fetch.asked = undefined
    const isWorthWhile = fetch.isForSubscriber && fetch.isUncertain
    if (isWorthWhile && this.#ports.clock.now() - fetch.begunMs < limits.retainedFetchMs) {
      fetch.timer = this.#ports.clock.schedule(RETRY_MS, () => this.#begin(fetch))
    } else {
      this.#end(fetch, undefined)
    }
  }

  #unanswered(fetch: Fetch): void {
    fetch.isUncertain = true
    this.#askNext(fetch)
  }

  #end(fetch: Fetch, payload: Uint8Array | undefined): void {
    if (this.#isStopped) return
    fetch.timer?.cancel()
    this.#fetches.delete(keyOf(fetch.entry.topic, fetch.entry.stamp))
    this.#inFlight--
    this.#inFlightBytes -= fetch.byteCount
    this.stats[payload === undefined ? 'missing' : 'found']++
    if (payload === undefined && fetch.isForSubscriber) this.#notDelivered(fetch)
    for (const done of fetch.waiting) done(payload)
    this.#beginWaiting()
  }

  #notDelivered({ entry, byteCount, everAsked }: Fetch): void {
    if (this.#topics.isSuperseded(entry)) return
    this.stats.undelivered++
    const nowMs = this.#ports.clock.now()
    if (nowMs - this.#loggedAtMs < LOG_INTERVAL_MS) return
    this.#loggedAtMs = nowMs
    this.#ports.logger.warn(
      'a retained message was not delivered: no reachable node has its payload; it is available again when one of its holders returns',
      {
        event: 'retained.payload-unavailable',
        topic: entry.topic,
        bytes: byteCount,
        asked: [...everAsked].join(', '),
        undelivered: this.stats.undelivered,
      },
    )
  }
}

/** Delay before asking all candidates again. A fetch is retried only if a subscriber is waiting and some candidate did not respond. */
const RETRY_MS = 500
/** Minimum time between "payload unavailable" warnings. `stats.undelivered` counts every occurrence. */
const LOG_INTERVAL_MS = 10_000

function keyOf(topic: string, { time, origin }: RetainedStamp): string {
  return `${time}/${origin}/${topic}`
}
