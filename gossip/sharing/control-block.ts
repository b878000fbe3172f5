/**
 * The shared memory through which a relay lends Bloom filters to one sibling (PROTOCOL 8.9): a header, one slot per Bloom filter, and a
 * hash table of the sibling's deferred retained topics.
 *
 * Each word has one writer, and every access is sequentially consistent. So if each side writes its own word and then reads the other's,
 * at least one of them sees the other's write. Neither side ever waits for the other.
 */
import { limits } from '../../core/limits.ts'
import type { SharedMemory, SharedRegion } from '../../core/ports/shared-memory.ts'

/** A withdrawn slot stays occupied while a sibling still reads its Bloom filter. */
export const SLOTS_MAX = 2 * limits.membersMax
export const TOPIC_BUCKETS = 2 ** 16

/** 32-bit words. The counters wrap around. */
const headerWords = {
  // The relay writes these.
  /** The slots that have ever been used. */
  slotCount: 0,
  /** Increases after every change of a lent Bloom filter. */
  version: 1,
  /** The deltas that the relay has acknowledged for the sibling, and their changes. */
  coveredDeltas: 2,
  coveredChanges: 3,
  // The sibling writes these; see `DeferredTopics`.
  /** The messages of all earlier epochs are stored on their members. */
  oldestEpoch: 4,
  /** The latest epoch whose messages may match any filter. */
  unhashedEpoch: 5,
} as const
const HEADER_WORDS = 16

/** 64-bit words. */
const slotWords = {
  // The relay writes these.
  /** Identifies the offer, and is written last. It is 0 once the offer is withdrawn. */
  serial: 0,
  incarnation: 1,
  generation: 2,
  regionId: 3,
  bits: 4,
  columnCount: 5,
  column: 6,
  /** The Bloom filter has the member's changes up to this sequence, and then holds `exactCount` filters. */
  writtenSequence: 7,
  exactCount: 8,
  /** The relay has acknowledged the changes up to this sequence for the sibling, which may skip them. */
  coveredSequence: 9,
  // The sibling writes these.
  /** The serial of the offer whose Bloom filter the sibling reads, or 0. */
  borrowedSerial: 10,
  /** The sibling itself has acknowledged the changes up to this sequence; -1 if none. */
  confirmedSequence: 11,
} as const
const SLOT_WORDS = 12

const SLOTS_OFFSET = 4 * (HEADER_WORDS + TOPIC_BUCKETS)
const BYTE_LENGTH = SLOTS_OFFSET + 8 * SLOT_WORDS * SLOTS_MAX

export type SlotWord = keyof typeof slotWords

export class ControlBlock {
  readonly region: SharedRegion
  #header: Int32Array
  /** By hash, the latest epoch in which the sibling has published a retained message that a filter with this hash matches. */
  #topics: Int32Array
  #slots: BigInt64Array

  private constructor(region: SharedRegion) {
    this.region = region
    this.#header = new Int32Array(region.buffer, 0, HEADER_WORDS)
    this.#topics = new Int32Array(region.buffer, 4 * HEADER_WORDS, TOPIC_BUCKETS)
    this.#slots = new BigInt64Array(region.buffer, SLOTS_OFFSET)
  }

  static create(memory: SharedMemory): ControlBlock | undefined {
    const region = memory.create(BYTE_LENGTH)
    return region && new ControlBlock(region)
  }

  static open(memory: SharedMemory, regionId: number): ControlBlock | undefined {
    const region = memory.open(regionId, BYTE_LENGTH)
    return region && new ControlBlock(region)
  }

  /** A later access throws, where one to the unmapped memory would crash the process. */
  close(): void {
    this.#header = this.#topics = new Int32Array(0)
    this.#slots = new BigInt64Array(0)
    this.region.close()
  }

  get(word: keyof typeof headerWords): number {
    return Atomics.load(this.#header, headerWords[word])
  }

  set(word: keyof typeof headerWords, value: number): void {
    Atomics.store(this.#header, headerWords[word], value)
  }

  add(word: keyof typeof headerWords, amount: number): void {
    Atomics.add(this.#header, headerWords[word], amount)
  }

  read(slot: number, word: SlotWord): number {
    return Number(Atomics.load(this.#slots, slot * SLOT_WORDS + slotWords[word]))
  }

  write(slot: number, word: SlotWord, value: number): void {
    Atomics.store(this.#slots, slot * SLOT_WORDS + slotWords[word], BigInt(value))
  }

  markTopic(hash: number, epoch: number): void {
    Atomics.store(this.#topics, hash & (TOPIC_BUCKETS - 1), epoch)
  }

  /** True if the sibling may have deferred a retained message that a filter with one of these hashes matches. */
  mayHaveDeferred(hashes: readonly number[]): boolean {
    if (hashes.length === 0) return false
    const oldest = this.get('oldestEpoch')
    if (this.get('unhashedEpoch') >= oldest) return true
    return hashes.some(hash => Atomics.load(this.#topics, hash & (TOPIC_BUCKETS - 1)) >= oldest)
  }
}
