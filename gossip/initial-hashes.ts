import { bloomBitsFor } from './bloom-sizing.ts'
import { CountingBloom } from './counting-bloom.ts'

/** Hashes are grouped by bits 16–23 of their low word, so that the parts of the Bloom filter that one group touches fit the CPU cache. */
const GROUP_SHIFT = 16
const GROUPS = 256
/** Hashes are distributed in runs of this many, during which the ends of all groups stay in the CPU cache. */
const RUN_HASHES = 8192

/** Collects the hashes of the filters that a starting node restores, because the size of its Bloom filter depends on their number. */
export class InitialHashes {
  count = 0
  /** Per group: `lanes` holds the low and the high 32-bit word of each hash in turn; `length` counts the words used. */
  readonly #groups: ({ lanes: Int32Array; length: number } | undefined)[] = []
  readonly #run = new Int32Array(2 * RUN_HASHES)
  #runLength = 0

  add(low: number, high: number): void {
    this.#run[this.#runLength++] = low
    this.#run[this.#runLength++] = high
    this.count++
    if (this.#runLength === this.#run.length) this.#distributeRun()
  }

  #distributeRun(): void {
    const run = this.#run
    for (let at = 0; at < this.#runLength; at += 2) this.#addToGroup(run[at] as number, run[at + 1] as number)
    this.#runLength = 0
  }

  #addToGroup(low: number, high: number): void {
    const group = (this.#groups[(low >>> GROUP_SHIFT) % GROUPS] ??= { lanes: new Int32Array(16), length: 0 })
    if (group.length === group.lanes.length) {
      const grown = new Int32Array(2 * group.length)
      grown.set(group.lanes)
      group.lanes = grown
    }
    group.lanes[group.length++] = low
    group.lanes[group.length++] = high
  }

  /** Builds the Bloom filter. Yields between groups, whenever at least `hashesPerSlice` more hashes have been added. */
  *build(hashesPerSlice: number): Generator<undefined, CountingBloom> {
    this.#distributeRun()
    const bloom = new CountingBloom(bloomBitsFor(this.count))
    let inSlice = 0
    for (const { lanes, length } of this.#groups.filter(group => group !== undefined)) {
      bloom.addAll(lanes.subarray(0, length))
      inSlice += length / 2
      if (inSlice < hashesPerSlice) continue
      inSlice = 0
      yield
    }
    return bloom
  }
}
