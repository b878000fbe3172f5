/**
 * Decides which of this node's wildcard filters are announced verbatim and which go into its Bloom filter (PROTOCOL 8.5).
 *
 * Filters of one shape are announced verbatim until `#maySummarize` holds. Further ones are hashed, and the shape is announced with a
 * *cover*: a filter that matches everything they match. When all summaries are taken, a much larger family evicts the smallest, whose
 * filters are then announced verbatim. Invariant: every hashed filter is covered by an announced summary of its shape.
 */
import { shapeOf, summaryGroup } from '../core/filter-shape.ts'
import { limits } from '../core/limits.ts'
import type { Clock } from '../core/ports/clock.ts'
import { levelsOverlap } from '../core/topic.ts'
import { FILTERS_PER_TURN } from './bloom-rebuild.ts'
import type { Pattern } from './wire/pattern-codec.ts'

/** Counts of the wildcard filters that have the same `familyKey`, by how they are announced. */
interface Family {
  readonly key: string
  readonly shape: string
  verbatim: number
  hashed: number
  /**
   * A filter that matches everything the hashed filters match. It is announced while `hashed` is above 0,
   * and only widens.
   */
  cover: string
}

/** Wildcard filters with this prefix are never hashed: a false positive would offer a queue's message to a node without that queue. */
const NEVER_HASHED_PREFIX = '$queue'

/** A pattern's filter is encoded with a two-byte length. */
const COVER_BYTES_MAX = 0xffff

/** A family evicts another only if it has this many times the filters, so that two of similar size do not take turns. */
const EVICTION_RATIO = 2
/** Evicted families keep their summaries until their filters are verbatim, so a node can exceed `wildcardShapesMax` by this many. */
const EVICTIONS_MAX = 8
/** Pause between the slices of an eviction's scan. It bounds the CPU time that clients can cause by provoking evictions. */
const SCAN_PAUSE_MS = 10

/** What an eviction needs, since the hashed filters are too many to be listed here. */
interface EvictionPorts {
  readonly clock: Pick<Clock, 'schedule'>
  /** Returns a snapshot of the node's filters. */
  readonly filters: () => Iterable<string>
  /** Announces a subscribed filter verbatim from now on. Returns false if it already is. */
  readonly unhash: (filter: string) => boolean
}

export class WildcardSummaries {
  readonly #verbatimMax: number
  readonly #announce: (summary: Pattern) => void
  readonly #families = new Map<string, Family>()
  readonly #ports: EvictionPorts | undefined
  /** The families that hash their new filters. */
  readonly #summarized = new Set<Family>()
  /** Evicted families that may still have hashed filters. The first is being scanned. */
  readonly #evicted: Family[] = []
  /** The filters of the first evicted family that were removed since its scan took the snapshot. */
  readonly #removed = new Set<string>()
  /** Caches `matchesMax` until a cover changes. */
  #matchesMax: number | undefined
  #isStopped = false

  /** Without `ports`, no summary is evicted. */
  constructor(verbatimMax: number, announce: (summary: Pattern) => void, ports?: EvictionPorts) {
    this.#ports = ports
    this.#verbatimMax = verbatimMax
    this.#announce = announce
  }

  /** An upper bound on the number of summaries that match one topic. Each costs a peer one more Bloom filter lookup. */
  get matchesMax(): number {
    if (this.#matchesMax === undefined) {
      const all = Array.from(this.#summarized, ({ cover }) => cover.split('/'))
      const overlaps = all.map(cover => all.filter(other => levelsOverlap(cover, other)).length)
      this.#matchesMax = Math.max(0, ...overlaps)
    }
    return this.#matchesMax
  }

  /** Registers a new wildcard filter. Returns true if the caller must hash it, false if it must announce it verbatim. */
  add(filter: string): boolean {
    const shape = shapeOf(filter)
    const key = familyKey(shape, filter)
    const family = this.#families.getOrInsert(key, { key, shape, verbatim: 0, hashed: 0, cover: '' })
    if (this.#summarized.has(family)) {
      if (!covers(family.cover, filter)) this.#setCover(family, widened(family.cover, filter))
    } else if (this.#maySummarize(family, filter) && this.#makeRoom(family)) {
      this.#summarized.add(family)
      this.#setCover(family, filter)
    } else {
      family.verbatim++
      return false
    }
    family.hashed++
    return true
  }

  /** Unregisters a wildcard filter. `wasHashed` is what `add` returned for it, or false after `unhash`. */
  remove(filter: string, wasHashed: boolean): void {
    const key = familyKey(shapeOf(filter), filter)
    const family = this.#families.get(key)
    if (family === undefined) throw new Error(`the filter ${filter} was removed but never added`)
    if (family === this.#evicted[0]) this.#removed.add(filter)
    if (wasHashed) this.#removeHashed(family)
    else family.verbatim--
    if (family.verbatim + family.hashed === 0) this.#families.delete(key)
  }

  stop(): void {
    this.#isStopped = true
  }

  #removeHashed(family: Family): void {
    if (--family.hashed > 0) return
    this.#summarized.delete(family)
    this.#setCover(family, '')
  }

  #maySummarize(family: Family, filter: string): boolean {
    const { shape, verbatim } = family
    // `filter` would be the first cover. Widening adds at most one byte per level, when `+` replaces an empty one.
    if (Buffer.byteLength(filter) + shape.length > COVER_BYTES_MAX) return false
    return (
      verbatim >= this.#verbatimMax &&
      !filter.startsWith(NEVER_HASHED_PREFIX) &&
      !this.#evicted.includes(family)
    )
  }

  /** Returns true if a summary is free for the family, if necessary after evicting the smallest. */
  #makeRoom(family: Family): boolean {
    if (this.#summarized.size < limits.wildcardShapesMax) return true
    if (this.#ports === undefined || this.#evicted.length >= EVICTIONS_MAX) return false
    const smallest = [...this.#summarized].reduce((least, one) => (sizeOf(one) < sizeOf(least) ? one : least))
    if (sizeOf(family) < EVICTION_RATIO * sizeOf(smallest)) return false
    this.#summarized.delete(smallest)
    if (this.#evicted.push(smallest) === 1) this.#scheduleScan(this.#ports, smallest)
    return true
  }

  #scheduleScan(ports: EvictionPorts, family: Family, snapshot?: Iterator<string>): void {
    ports.clock.schedule(SCAN_PAUSE_MS, () => {
      if (this.#isStopped) return
      if (snapshot === undefined) this.#removed.clear()
      this.#scan(ports, family, snapshot ?? ports.filters()[Symbol.iterator]())
    })
  }

  /** Makes the family's hashed filters in the next slice of the snapshot verbatim. The summary is withdrawn with the last one. */
  #scan(ports: EvictionPorts, family: Family, snapshot: Iterator<string>): void {
    for (let count = 0; family.hashed > 0; count++) {
      if (count === FILTERS_PER_TURN) return this.#scheduleScan(ports, family, snapshot)
      const next = snapshot.next()
      if (next.done === true)
        throw new Error(`${family.hashed} hashed filters of the shape ${family.shape} do not exist`)
      const filter = next.value
      if (familyKey(shapeOf(filter), filter) !== family.key || this.#removed.has(filter)) continue
      if (!ports.unhash(filter)) continue
      family.verbatim++
      this.#removeHashed(family)
    }
    this.#removed.clear()
    this.#evicted.shift()
    if (this.#evicted[0] !== undefined) this.#scheduleScan(ports, this.#evicted[0])
  }

  #setCover(family: Family, cover: string): void {
    const group = summaryGroup(family.shape)
    if (cover !== '') this.#announce({ group, filter: cover, members: 1 })
    if (family.cover !== '') this.#announce({ group, filter: family.cover, members: 0 })
    family.cover = cover
    this.#matchesMax = undefined
  }
}

function sizeOf({ verbatim, hashed }: Family): number {
  return verbatim + hashed
}

/** Groups filters by shape, and also by first level if it begins with `$`. A cover must keep that level, as `+` would not match it. */
function familyKey(shape: string, filter: string): string {
  return filter.startsWith('$') ? shape + filter.slice(0, filter.indexOf('/')) : shape
}

/**
 * True if `cover` matches everything that `filter` does. Both have the same shape, except that `cover` may have `+` for
 * a literal.
 */
function covers(cover: string, filter: string): boolean {
  let at = 0
  for (let i = 0; i < cover.length; i++) {
    const unit = cover.charCodeAt(i)
    if (unit === 0x2b) {
      const slash = filter.indexOf('/', at)
      at = slash === -1 ? filter.length : slash
    } else if (unit !== filter.charCodeAt(at++)) return false
  }
  return at === filter.length
}

function widened(cover: string, filter: string): string {
  const levels = filter.split('/')
  return cover
    .split('/')
    .map((level, i) => (level === levels[i] ? level : '+'))
    .join('/')
}
