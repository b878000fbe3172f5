import type { SharedMemory, SharedRegion } from '../../core/ports/shared-memory.ts'

interface Process {
  readonly isDead: boolean
}

interface Region {
  readonly machine: string
  readonly buffer: ArrayBuffer
  readonly mappings: Set<{ readonly process: Process }>
}

/** The shared memory of simulated machines. A region is an ordinary buffer, which ends with the last living process that maps it. */
export class SimSharedMemory {
  readonly #regions = new Map<number, Region>()
  #lastId = 0

  /** The size of all regions that exist. */
  get bytes(): number {
    this.#collect()
    return this.#regions.values().reduce((sum, { buffer }) => sum + buffer.byteLength, 0)
  }

  of(machine: string, process: Process): SharedMemory {
    return {
      create: byteLength => {
        const region = {
          machine,
          buffer: new ArrayBuffer(byteLength),
          mappings: new Set<{ process: Process }>(),
        }
        this.#collect()
        this.#regions.set(++this.#lastId, region)
        return this.#map(this.#lastId, region, process)
      },
      open: (id, byteLength) => {
        this.#collect()
        const region = this.#regions.get(id)
        const isFound = region?.machine === machine && region.buffer.byteLength === byteLength
        return isFound ? this.#map(id, region, process) : undefined
      },
    }
  }

  #map(id: number, { buffer, mappings }: Region, process: Process): SharedRegion {
    const own = { process }
    mappings.add(own)
    return {
      id,
      buffer,
      isMappedElsewhere: () => mappings.values().some(other => other !== own && !other.process.isDead),
      close: () => {
        if (!mappings.delete(own)) throw new Error('a shared region was closed twice')
      },
    }
  }

  #collect(): void {
    for (const [id, { mappings }] of this.#regions)
      if (mappings.values().every(({ process }) => process.isDead)) this.#regions.delete(id)
  }
}
