/**
 * One incarnation's interest as delivered by a single feed (gossip or etcd): loaded from its records in etcd, then updated by deltas.
 *
 * It is used only for comparison, through `state`. Invariant: if the feed is correct, the image equals what the origin
 * announced up to the current sequence. Loaded segments may be newer than the snapshot's base record: replaying the log
 * from that base gives each changed position its final value.
 */
import { bitmapChecksum, HASH_POSITIONS, positionChecksum, positionsOf } from '../../core/interest-hash.ts'
import { SEGMENT_BITS, SEGMENT_WORDS, type TopicHasher } from '../../core/interest-hash.ts'
import type { InterestRecord } from '../../core/ports/interest-records.ts'
import { applyExactChanges, type InterestDelta } from '../wire/delta-codec.ts'
import {
  BASE_NAME,
  decodeBase,
  decodeLog,
  joinRecords,
  LOG_PREFIX,
  PATTERN_PREFIX,
  segmentName,
} from '../wire/feed-codec.ts'
import type { FeedBase } from '../wire/feed-codec.ts'
import { decodeInterestFrame, type InterestSummary } from '../wire/interest-frame-codec.ts'
import { PatternTable } from '../pattern-table.ts'

/** Counts and checksums of a node's interest at one sequence number. */
export type FeedState = Omit<InterestSummary, 'incarnation' | 'bits'>

export class FeedImage {
  readonly #words: Uint32Array
  readonly #mask: number
  readonly #generation: number
  readonly #patterns: PatternTable
  readonly #positions = new Uint32Array(HASH_POSITIONS)
  #sequence: number
  #exactCount: number
  #checksum = 0

  private constructor({ summary }: FeedBase, hasher: TopicHasher) {
    this.#words = new Uint32Array(2 ** (summary.bits - 5))
    this.#mask = 2 ** summary.bits - 1
    this.#generation = summary.generation
    this.#sequence = summary.sequence
    this.#exactCount = summary.exactCount
    this.#patterns = new PatternTable(hasher)
  }

  /** Builds the image from an incarnation's records. Returns undefined if they are malformed or still incomplete. */
  static load(records: readonly InterestRecord[], hasher: TopicHasher): FeedImage | undefined {
    const values = new Map(joinRecords(records).map(({ name, value }) => [name, value]))
    const found = values.get(BASE_NAME)
    const base = found && decodeBase(found)
    if (base === undefined) return undefined
    const image = new FeedImage(base, hasher)
    return image.#read(base, values) ? image : undefined
  }

  get state(): FeedState {
    return {
      sequence: this.#sequence,
      generation: this.#generation,
      exactCount: this.#exactCount,
      exactChecksum: this.#checksum,
      patternCount: this.#patterns.size,
      patternChecksum: this.#patterns.checksum,
    }
  }

  /** Returns `known` for a duplicate, and `gap` if an earlier delta is missing or the Bloom filter was rebuilt. */
  apply(delta: InterestDelta): 'applied' | 'known' | 'gap' {
    if (delta.lastSequence <= this.#sequence) return 'known'
    if (delta.firstSequence !== this.#sequence + 1 || delta.generation !== this.#generation) return 'gap'
    this.#exactCount += applyExactChanges(delta.exact, this)
    for (const pattern of delta.patterns) this.#patterns.set(pattern)
    this.#sequence = delta.lastSequence
    return 'applied'
  }

  addExact(low: number, high: number): void {
    positionsOf(low, high, this.#mask, this.#positions)
    for (const position of this.#positions) this.#setPosition(position, true)
  }

  removeExact(low: number, high: number, fallen: number): void {
    positionsOf(low, high, this.#mask, this.#positions)
    for (let i = 0; i < HASH_POSITIONS; i++)
      if (((fallen >>> i) & 1) === 1) this.#setPosition(this.#positions[i] as number, false)
  }

  #read(base: FeedBase, values: ReadonlyMap<string, Uint8Array>): boolean {
    const { generation, bits } = base.summary
    for (let index = 0; index < 2 ** (bits - SEGMENT_BITS); index++) {
      const value = values.get(segmentName(generation, index))
      const frame = value && decodeInterestFrame(value)
      const [segment] = frame?.type === 'segments' ? frame.segments : []
      if (segment?.index !== index) return false
      this.#words.set(segment.words, index * SEGMENT_WORDS)
    }
    this.#checksum = bitmapChecksum(this.#words, 0)
    let patternValues = 0
    for (const [name, value] of values) {
      if (!name.startsWith(`${PATTERN_PREFIX}${base.patternSet}/`)) continue
      const frame = decodeInterestFrame(value)
      if (frame?.type !== 'patterns') return false
      for (const pattern of frame.patterns) this.#patterns.set(pattern)
      patternValues++
    }
    return patternValues === base.patternValues && this.#replay(values)
  }

  #replay(values: ReadonlyMap<string, Uint8Array>): boolean {
    for (const [name, value] of values) {
      if (!name.startsWith(LOG_PREFIX)) continue
      const deltas = decodeLog(value)
      if (deltas === undefined) return false
      for (const delta of deltas) if (this.apply(delta) === 'gap') return false
    }
    return true
  }

  #setPosition(position: number, isSet: boolean): void {
    const word = this.#words[position >>> 5] as number
    const bit = 1 << (position & 31)
    if (((word & bit) !== 0) === isSet) return
    this.#words[position >>> 5] = word ^ bit
    this.#checksum = (this.#checksum + (isSet ? 1 : -1) * positionChecksum(position)) >>> 0
  }
}
