import type { Random } from '../../core/ports/random.ts'

/** A network location: a node id, `store` or `clients`. */
export type Site = string

export const STORE: Site = 'store'
export const CLIENTS: Site = 'clients'

/** The latency of a healthy network. */
export interface LatencyProfile {
  /** Minimum one-way latency, in ms. */
  readonly baseMs: number
  /** Mean of the exponentially distributed extra latency, in ms. */
  readonly jitterMs: number
  /** Fraction of messages that need a retransmission, which delays them by `tailMs`. */
  readonly tailShare: number
  readonly tailMs: number
  readonly bytesPerMs: number
}

/** A bandwidth limit on one direction: messages queue behind earlier ones. */
interface BandwidthLimit {
  readonly bytesPerMs: number
  readonly sinceMs: number
  freeAtMs: number
  /** The connections that have queued data here. */
  readonly connections: Set<Connection>
}

interface Connection {
  /** The time at which the connection closed, and so lost its queued data. Infinity while it is open. */
  readonly closedAtMs: number
}

interface CongestionPeriod {
  readonly fromMs: number
  readonly toMs: number
}

/** The state of the path from one site to another. */
interface Direction {
  blocks: number
  extraMs: number
  clog: BandwidthLimit | undefined
}

const HEALTHY: Readonly<Direction> = { blocks: 0, extraMs: 0, clog: undefined }

/**
 * Current reachability and latency for each direction. Blocks are counted, so overlapping partitions end when the last
 * one ends. This class delivers nothing: a `Pipe` holds blocked data and retries on `onChanged`, and gossip drops it.
 */
export class NetworkConditions {
  readonly #profile: LatencyProfile
  readonly #random: Random
  /** Only the directions that have had a fault. */
  readonly #directions = new Map<Site, Map<Site, Direction>>()
  readonly #listeners = new Set<() => void>()
  readonly #liftedLimits: { readonly limit: BandwidthLimit; readonly atMs: number }[] = []
  readonly #now: () => number

  constructor(profile: LatencyProfile, random: Random, now: () => number) {
    this.#profile = profile
    this.#random = random
    this.#now = now
  }

  /**
   * One period for each `unclog`. It lasts until the last queued message is transmitted, which may be in the future, or until all
   * connections with queued data have closed.
   */
  get congestionPeriods(): readonly CongestionPeriod[] {
    return this.#liftedLimits.map(({ limit: { sinceMs, freeAtMs, connections }, atMs }) => {
      const closingTimesMs = [...connections].map(({ closedAtMs }) => closedAtMs)
      const discardedAtMs = connections.size === 0 ? Infinity : Math.max(atMs, ...closingTimesMs)
      return { fromMs: sinceMs, toMs: Math.min(freeAtMs, discardedAtMs) }
    })
  }

  isBlocked(from: Site, to: Site): boolean {
    return (this.#directions.get(from)?.get(to)?.blocks ?? 0) > 0
  }

  /** Blocks the direction until `unblock`. Data in flight on a `Pipe` is held, as TCP retransmission would hold it. */
  block(from: Site, to: Site): void {
    this.#direction(from, to).blocks++
  }

  unblock(from: Site, to: Site): void {
    const direction = this.#direction(from, to)
    direction.blocks = Math.max(0, direction.blocks - 1)
    for (const listener of [...this.#listeners]) listener()
  }

  /** Sets the extra latency of a direction; 0 removes it. */
  slow(from: Site, to: Site, extraMs: number): void {
    this.#direction(from, to).extraMs = extraMs
  }

  /** Limits the bandwidth of a direction, so that messages queue up. */
  clog(from: Site, to: Site, bytesPerMs: number): void {
    const nowMs = this.#now()
    this.#direction(from, to).clog = { bytesPerMs, sinceMs: nowMs, freeAtMs: nowMs, connections: new Set() }
  }

  /** Removes the bandwidth limit. Messages that are already queued keep their delivery times. */
  unclog(from: Site, to: Site): void {
    const direction = this.#direction(from, to)
    const { clog } = direction
    if (clog !== undefined) this.#liftedLimits.push({ limit: clog, atMs: this.#now() })
    direction.clog = undefined
  }

  /** Draws the one-way delay for a message of the given size. */
  delayMs(from: Site, to: Site, bytes: number, connection?: Connection): number {
    const { baseMs, jitterMs, tailShare, tailMs, bytesPerMs } = this.#profile
    const jitter = -Math.log(1 - this.#random.fraction()) * jitterMs
    const tail = this.#random.fraction() < tailShare ? tailMs : 0
    const { extraMs, clog } = this.#directions.get(from)?.get(to) ?? HEALTHY
    const onTheWayMs = baseMs + jitter + tail + extraMs
    if (clog === undefined) return onTheWayMs + bytes / bytesPerMs
    if (connection !== undefined) clog.connections.add(connection)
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
    const direction = { ...HEALTHY }
    this.#directions.getOrInsert(from, new Map()).set(to, direction)
    return direction
  }
}
