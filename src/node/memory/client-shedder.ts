/**
 * Closes the connections that hold the most memory, once all of them together hold more than the node can spare (PROTOCOL 1.20).
 *
 * The connections may take two thirds of the memory that the rest of the node leaves below the level `FULL`. They can therefore use a large
 * machine for a large burst, and still do not make a node full. Workers that share a container need not know of each other: each sees the
 * spare memory shrink.
 */
import type { ClockAndLogger } from '../../../core/ports/base-ports.ts'
import type { HeapUsage, HeldMemory, MemoryHolder, MemoryResources } from '../../../core/ports/memory.ts'
import { ThrottledLog } from '../../../core/logging/throttled-log.ts'
import { mibText } from '../mib-text.ts'
import { FULL, usableHeapBytes } from './levels.ts'
import type { SystemMemory } from './system-memory.ts'

const AVAILABLE_SHARE = 2 / 3
/** The connections' buffers may take this fraction of the heap limit, which also bounds them where the system's memory is unknown. */
const BUFFER_SHARE = 1 / 2
/** The connections may always hold this fraction of the memory, so that consumers can drain a full node. */
const GUARANTEED_SHARE = 1 / 32
/** Shedding ends at this fraction of the allowance, so that it is not needed again at once. */
const TARGET_LOAD = 2 / 3
/** See `#shed`. */
const SIMILAR_SIZE = 1 / 4

interface Components extends ClockAndLogger {
  readonly resources: MemoryResources
}

interface Holding {
  readonly holder: MemoryHolder
  readonly bytes: number
}

interface Census extends HeldMemory {
  readonly holdings: Holding[]
}

export class ClientShedder {
  shedCount = 0
  readonly #components: Components
  readonly #system: SystemMemory
  readonly #groups: Iterable<MemoryHolder>[] = []
  readonly #log: ThrottledLog
  /** The process's buffers that no connection holds, such as the retained index, as of the last census that could tell. */
  #otherBufferBytes = 0

  constructor(components: Components, system: SystemMemory) {
    this.#components = components
    this.#system = system
    this.#log = new ThrottledLog(components.clock, (held, count) =>
      components.logger.warn(
        'memory is short: disconnecting the clients that hold the most unsent or incomplete data; persistent sessions keep their messages',
        { event: 'client.shed', held, count },
      ),
    )
  }

  watch(holders: Iterable<MemoryHolder>): void {
    this.#groups.push(holders)
  }

  /** Bytes by which the process can grow before its connections may be near their allowance. */
  slackBytes(heap: HeapUsage): number {
    const spareBytes = Math.min(heapSpareBytes(heap), this.#system.spareBytes)
    return Math.max(this.#guaranteedBytes(heap), Math.min(spareBytes, BUFFER_SHARE * heap.limitBytes))
  }

  /** A cheap test: false if the connections would be within their allowance even if all memory were theirs. */
  mayBeDue(heap: HeapUsage): boolean {
    const everything = { heapBytes: heap.usedBytes, bufferBytes: heap.externalBytes }
    return this.#groups.length > 0 && this.#loadOf(everything, heap) > 1
  }

  /** Takes time in proportion to the connections. Must not be called in the middle of a delivery. */
  shedExcess(): void {
    const census = this.#takeCensus()
    let excess = this.#excessOf(census)
    if (excess !== undefined && this.#system.releaseIfWorthwhile()) excess = this.#excessOf(census)
    if (excess !== undefined) this.#shed(census, excess)
  }

  #takeCensus(): Census {
    const census = { heapBytes: 0, bufferBytes: 0, holdings: [] as Holding[] }
    for (const holders of this.#groups)
      for (const holder of holders) {
        const { heapBytes, bufferBytes } = holder.heldMemory
        if (heapBytes + bufferBytes === 0) continue
        census.heapBytes += heapBytes
        census.bufferBytes += bufferBytes
        census.holdings.push({ holder, bytes: heapBytes + bufferBytes })
      }
    return census
  }

  /** Returns the part of the connections' memory that must be freed; undefined if they are within their allowance. */
  #excessOf(census: HeldMemory): { readonly share: number; readonly bytes: number } | undefined {
    const heap = this.#components.resources.heap()
    // A broadcast counts once for each receiver, but exists only once. The measured figures correct that.
    const otherBytes = heap.externalBytes - census.bufferBytes
    this.#otherBufferBytes =
      otherBytes >= 0 ? otherBytes : Math.min(this.#otherBufferBytes, heap.externalBytes)
    const bufferBytes = heap.externalBytes - this.#otherBufferBytes
    const heapBytes = Math.min(census.heapBytes, heap.usedBytes)
    const load = this.#loadOf({ heapBytes, bufferBytes }, heap)
    if (load <= 1) return undefined
    const share = 1 - TARGET_LOAD / load
    return { share, bytes: share * (heapBytes + bufferBytes) }
  }

  /** Returns the ratio of the held memory to the strictest of its three allowances. */
  #loadOf({ heapBytes, bufferBytes }: HeldMemory, heap: HeapUsage): number {
    const loadOf = (heldBytes: number, spareBytes: number): number =>
      heldBytes / Math.max(this.#guaranteedBytes(heap), AVAILABLE_SHARE * (heldBytes + spareBytes))
    return Math.max(
      loadOf(heapBytes, heapSpareBytes(heap)),
      loadOf(heapBytes + bufferBytes, this.#system.spareBytes),
      bufferBytes / (BUFFER_SHARE * heap.limitBytes),
    )
  }

  #guaranteedBytes({ limitBytes }: HeapUsage): number {
    return GUARANTEED_SHARE * Math.min(limitBytes, this.#system.scaleBytes)
  }

  /**
   * Closes the largest holders until they add up to `excess.bytes`. A shared payload is freed only with its last holder, so holders of a
   * similar size follow, up to `excess.share` of the census.
   */
  #shed(census: Census, excess: { readonly share: number; readonly bytes: number }): void {
    const holdings = census.holdings.sort((a, b) => b.bytes - a.bytes)
    const similarBytes = SIMILAR_SIZE * (holdings[0]?.bytes ?? 0)
    const sharedExcessBytes = excess.share * (census.heapBytes + census.bufferBytes)
    let shedBytes = 0
    for (const { holder, bytes } of holdings) {
      if (shedBytes >= (bytes < similarBytes ? excess.bytes : sharedExcessBytes)) break
      shedBytes += bytes
      this.shedCount++
      this.#log.note(mibText(excess.bytes / excess.share))
      holder.shed(
        `the node is short of memory, and this connection held about ${Math.ceil(bytes / 1024)} KiB`,
      )
    }
    this.#system.garbageBytes += excess.bytes
  }
}

function heapSpareBytes({ usedBytes, limitBytes }: HeapUsage): number {
  return FULL * usableHeapBytes(limitBytes) - usedBytes
}
