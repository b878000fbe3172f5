import { CountingBloom } from './counting-bloom.ts'

/** Hashes are grouped by bits 16–23 of their low word, so that the parts of the Bloom filter that one group touches fit the CPU cache. */
const GROUP_SHIFT = 16
const GROUPS = 256
/** Hashes are sorted in runs of at most this many, which fit the CPU cache too. */
const RUN_HASHES = 32_768

/** Hashes sorted by group, each as its low and then its high 32-bit word. Group `i` has the words from `starts[i]` to `starts[i + 1]`. */
interface SortedRun {
  readonly lanes: Int32Array
  readonly starts: Int32Array
}

/** Collects the hashes of the filters that a starting node restores, because the size of its Bloom filter depends on their number. */
export class InitialHashes {
  count = 0
  readonly #sorted: SortedRun[] = []
  readonly #run = new Int32Array(2 * RUN_HASHES)
  #runLength = 0

  add(low: number, high: number): void {
    this.#run[this.#runLength++] = low
    this.#run[this.#runLength++] = high
    this.count++
    if (this.#runLength === 2 * RUN_HASHES) this.#endRun()
  }

  #endRun(): void {
    const run = this.#run.subarray(0, this.#runLength)
    const starts = groupStarts(run)
    this.#sorted.push({ lanes: sortByGroup(run, starts.slice()), starts })
    this.#runLength = 0
  }

  /** Builds a Bloom filter of 2^bits positions. Yields between groups, after at least `hashesPerSlice` more hashes. */
  *build(bits: number, hashesPerSlice: number): Generator<undefined, CountingBloom> {
    this.#endRun()
    const bloom = new CountingBloom(bits)
    let inSlice = 0
    for (let group = 0; group < GROUPS; group++) {
      for (const { lanes, starts } of this.#sorted) {
        const hashes = lanes.subarray(starts[group], starts[group + 1])
        bloom.addAll(hashes)
        inSlice += hashes.length / 2
      }
      if (inSlice < hashesPerSlice) continue
      inSlice = 0
      yield
    }
    return bloom
  }
}

function groupOf(low: number): number {
  return (low >> GROUP_SHIFT) & (GROUPS - 1)
}

function groupStarts(run: Int32Array): Int32Array {
  const starts = new Int32Array(GROUPS + 1)
  for (let at = 0; at < run.length; at += 2) (starts[groupOf(run[at] as number) + 1] as number) += 2
  for (let group = 0; group < GROUPS; group++) (starts[group + 1] as number) += starts[group] as number
  return starts
}

/** `next` holds the start of each group, and is overwritten. */
function sortByGroup(run: Int32Array, next: Int32Array): Int32Array {
  const lanes = new Int32Array(run.length)
  for (let at = 0; at < run.length; at += 2) {
    const low = run[at] as number
    const to = next[groupOf(low)] as number
    next[groupOf(low)] = to + 2
    lanes[to] = low
    lanes[to + 1] = run[at + 1] as number
  }
  return lanes
}
