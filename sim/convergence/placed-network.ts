import type { NodeId } from '../../core/ids.ts'
import type { Random } from '../../core/ports/random.ts'
import { type Site, STORE } from '../world/network-conditions.ts'

/** One-way latencies between nodes. The values are assumed for well-built networks, not measured. */
export interface Placement {
  /** Number of zones; nodes are assigned to them round-robin. */
  readonly zones: number
  readonly within: Distance
  /** Latency between zones, in the order 0-1, 0-2, 1-2. */
  readonly between: readonly Distance[]
  readonly bytesPerMs: number
  readonly text: string
}

interface Distance {
  /** Minimum latency. */
  readonly baseMs: number
  /** Mean of the exponentially distributed extra latency. */
  readonly jitterMs: number
}

export const placements = {
  'this-machine': {
    zones: 1,
    within: { baseMs: 0.02, jitterMs: 0.02 },
    between: [],
    bytesPerMs: 1_000_000,
    text: 'loopback, 0.04 ms one way',
  },
  'one-rack': {
    zones: 1,
    within: { baseMs: 0.08, jitterMs: 0.05 },
    between: [],
    bytesPerMs: 1_000_000,
    text: 'one switch, 0.13 ms one way',
  },
  'three-zones': {
    zones: 3,
    within: { baseMs: 0.12, jitterMs: 0.08 },
    between: [
      { baseMs: 0.5, jitterMs: 0.2 },
      { baseMs: 0.7, jitterMs: 0.2 },
      { baseMs: 0.9, jitterMs: 0.3 },
    ],
    bytesPerMs: 500_000,
    text: 'three zones of one region, 0.7 to 1.2 ms one way between them',
  },
  'three-regions': {
    zones: 3,
    within: { baseMs: 0.3, jitterMs: 0.2 },
    between: [
      { baseMs: 40, jitterMs: 1.5 },
      { baseMs: 75, jitterMs: 2 },
      { baseMs: 110, jitterMs: 3 },
    ],
    bytesPerMs: 100_000,
    text: 'three regions, 42, 77 and 113 ms one way between them',
  },
} as const satisfies Record<string, Placement>

export type PlacementName = keyof typeof placements

/**
 * The latency and loss of packets between members and etcd. There is at most one partition at a time. Members on one machine use Unix
 * sockets, which have the latency of loopback and lose nothing.
 */
export class PlacedNetwork {
  /** Fraction of packets that are dropped, in each direction. */
  lossShare = 0
  readonly #placement: Placement
  readonly #extraMs: number
  readonly #random: Random
  readonly #machines: ReadonlyMap<Site, number>
  #cutOff: ReadonlySet<Site> = new Set()

  /** `machines` lists the members of each machine. `extraMs` is added to the one-way latency between machines. */
  constructor(
    machines: readonly (readonly NodeId[])[],
    placement: Placement,
    extraMs: number,
    random: Random,
  ) {
    this.#placement = placement
    this.#extraMs = extraMs
    this.#random = random
    this.#machines = new Map(machines.flatMap((members, index) => members.map(nodeId => [nodeId, index])))
  }

  /** Partitions the nodes from the others and from etcd. An empty list heals the partition. */
  cut(nodeIds: readonly NodeId[]): void {
    this.#cutOff = new Set(nodeIds)
  }

  zoneOf(site: Site): number {
    // etcd is not in zone 0, which a partition may cut off.
    return (site === STORE ? 1 : this.#machines.get(site)!) % this.#placement.zones
  }

  isBlocked(from: Site, to: Site): boolean {
    return this.#cutOff.has(from) !== this.#cutOff.has(to)
  }

  mayDrop(from: Site, to: Site): boolean {
    return (this.lossShare > 0 && !this.#shareMachine(from, to)) || this.isBlocked(from, to)
  }

  /** Draws whether one packet is lost. */
  drops(from: Site, to: Site): boolean {
    return this.isBlocked(from, to) || this.#random.fraction() < this.lossShare
  }

  /** Draws a one-way latency in ms. From a node to itself, it is the latency to a nearby client. */
  travelMs(from: Site, to: Site, bytes = 0): number {
    const { baseMs, jitterMs } = this.#distance(from, to)
    const fixedMs = baseMs + this.#addedMs(from, to) + bytes / this.#placement.bytesPerMs
    return fixedMs - Math.log(1 - this.#random.fraction()) * jitterMs
  }

  /** Returns the mean round-trip time in ms. */
  roundTripMs(from: Site, to: Site): number {
    const { baseMs, jitterMs } = this.#distance(from, to)
    return 2 * (baseMs + jitterMs + this.#addedMs(from, to))
  }

  #shareMachine(from: Site, to: Site): boolean {
    return this.#machines.get(from) === this.#machines.get(to)
  }

  #addedMs(from: Site, to: Site): number {
    return this.#shareMachine(from, to) ? 0 : this.#extraMs
  }

  #distance(from: Site, to: Site): Distance {
    if (from !== to && this.#shareMachine(from, to)) return placements['this-machine'].within
    const { within, between } = this.#placement
    const one = this.zoneOf(from)
    const other = this.zoneOf(to)
    return one === other ? within : (between[one + other - 1] ?? within)
  }
}
