import type { Random } from '../../src/core/ports/random.ts'

/** A place on the network: a node id, `store`, or `clients`. */
export type Site = string

export const STORE: Site = 'store'
export const CLIENTS: Site = 'clients'

/** How long things take on a network that is well. */
export interface LatencyProfile {
  /** One way, the least, ms. */
  readonly baseMs: number
  /** Mean of what comes on top, exponentially distributed, ms. */
  readonly jitterMs: number
  /** Share of messages that meet a retransmission, and what that costs, ms. */
  readonly tailShare: number
  readonly tailMs: number
  readonly bytesPerMs: number
}

/** A direction of little bandwidth: what is sent waits for what was sent before. */
interface Clog {
  readonly bytesPerMs: number
  readonly sinceMs: number
  freeAtMs: number
}

/** From one site to another. */
interface Direction {
  blocks: number
  extraMs: number
  clog: Clog | undefined
}

/**
 * Who reaches whom at the moment, and how fast, each direction by itself. Blocks add up: two partitions that overlap end
 * when both have ended. It moves nothing itself; whoever holds what could not move listens for changes.
 */
export class NetworkConditions {
  readonly #profile: LatencyProfile
  readonly #random: Random
  readonly #directions = new Map<Site, Map<Site, Direction>>()
  readonly #listeners = new Set<() => void>()
  /** When directions had a queue that is over: until what was sent while they had little bandwidth had come. */
  readonly queues: { readonly fromMs: number; readonly toMs: number }[] = []

  readonly #now: () => number

  constructor(profile: LatencyProfile, random: Random, now: () => number) {
    this.#profile = profile
    this.#random = random
    this.#now = now
  }

  isBlocked(from: Site, to: Site): boolean {
    return this.#direction(from, to).blocks > 0
  }

  /** Nothing moves from one to the other until `unblock`; what is under way is held, as by retransmissions. */
  block(from: Site, to: Site): void {
    this.#direction(from, to).blocks++
  }

  unblock(from: Site, to: Site): void {
    const direction = this.#direction(from, to)
    direction.blocks = Math.max(0, direction.blocks - 1)
    for (const listener of [...this.#listeners]) listener()
  }

  /** Makes a direction slower by so much; 0 ends it. */
  slow(from: Site, to: Site, extraMs: number): void {
    this.#direction(from, to).extraMs = extraMs
  }

  /** So few bytes get through a direction that they queue up. */
  clog(from: Site, to: Site, bytesPerMs: number): void {
    const nowMs = this.#now()
    this.#direction(from, to).clog = { bytesPerMs, sinceMs: nowMs, freeAtMs: nowMs }
  }

  /** What is queued keeps its place; what is sent from now on comes after it. */
  unclog(from: Site, to: Site): void {
    const direction = this.#direction(from, to)
    const { clog } = direction
    if (clog !== undefined) this.queues.push({ fromMs: clog.sinceMs, toMs: clog.freeAtMs })
    direction.clog = undefined
  }

  /** One way, for a message of so many bytes; drawn anew for each. */
  delayMs(from: Site, to: Site, bytes: number): number {
    const { baseMs, jitterMs, tailShare, tailMs, bytesPerMs } = this.#profile
    const jitter = -Math.log(1 - this.#random.fraction()) * jitterMs
    const tail = this.#random.fraction() < tailShare ? tailMs : 0
    const { extraMs, clog } = this.#direction(from, to)
    const onTheWayMs = baseMs + jitter + tail + extraMs
    if (clog === undefined) return onTheWayMs + bytes / bytesPerMs
    clog.freeAtMs = Math.max(this.#now(), clog.freeAtMs) + bytes / clog.bytesPerMs
    return onTheWayMs + clog.freeAtMs - this.#now()
  }

  onChanged(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  #direction(from: Site, to: Site): Direction {
    const known = this.#directions.get(from)?.get(to)
    if (known !== undefined) return known
    const direction = { blocks: 0, extraMs: 0, clog: undefined }
    this.#directions.set(from, new Map(this.#directions.get(from)).set(to, direction))
    return direction
  }
}
