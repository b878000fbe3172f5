/**
 * Decodes and validates topic names, and caches the valid ones by their bytes. Publishers repeat their topics, so this saves
 * creating and hashing a string for each message.
 *
 * The cache is direct-mapped. A topic is cached only when its slot sees the same hash twice in a row, so when topics outnumber the slots,
 * most strings stay short-lived and cheap to collect. Invariant: an entry matches only its exact bytes.
 */
import { limits } from '../../../core/limits.ts'
import { topicNameFault, type TopicFault } from '../../../core/topic.ts'
import { decodeUtf8, isMqttString } from './utf8.ts'

/** Maximum size of a key: a length byte and the topic's bytes. Longer topics are not cached. */
const KEY_BYTES = 256
/** Keys are packed, so that lookups touch few memory pages. The cache is emptied when their space is used up. */
const KEY_SPACE_BYTES_PER_SLOT = 128
/** Offset of the empty key, which matches no topic. */
const NO_KEY = 0
const FNV_OFFSET = 0x811c9dc5
const FNV_PRIME = 0x01000193

export class TopicTable {
  /** Why the topic that `get` last returned is not a valid topic name; undefined if it is valid. */
  fault: TopicFault | undefined = undefined
  /** True if the topic that `get` last returned has a control character or non-character. Such a topic is not cached. */
  hasControlCharacter = false
  readonly #keys = new Uint8Array(limits.decodedTopicsMax * KEY_SPACE_BYTES_PER_SLOT)
  #keysEnd = NO_KEY + 1
  readonly #topics = new Array<string>(limits.decodedTopicsMax).fill('')
  /** Two values per slot: the offset of its key, and the hash of the latest topic that was hashed to it, cached or not. */
  readonly #slots = new Int32Array(2 * limits.decodedTopicsMax)
  /** The slot of the latest lookup, which is tried before hashing. */
  #latest = 0
  readonly #levelsMax: number

  constructor(levelsMax: number) {
    this.#levelsMax = levelsMax
  }

  /** Returns the topic in [start, end) and sets `fault`, or returns undefined if it is not a valid MQTT UTF-8 string. */
  get(bytes: Uint8Array, start: number, end: number): string | undefined {
    const length = end - start
    if (length === 0 || length >= KEY_BYTES) return this.#decode(bytes, start, end)
    this.fault = undefined
    this.hasControlCharacter = false
    if (this.#holds(this.#latest, bytes, start, length)) return this.#topics[this.#latest]
    let hash = FNV_OFFSET | 0
    for (let i = start; i < end; i++) hash = Math.imul(hash ^ (bytes[i] as number), FNV_PRIME)
    const slot = (this.#latest = (hash ^ (hash >>> 15)) & (this.#topics.length - 1))
    const isRepeated = this.#slots[2 * slot + 1] === hash
    this.#slots[2 * slot + 1] = hash
    if (this.#holds(slot, bytes, start, length)) return this.#topics[slot]
    const topic = this.#decode(bytes, start, end)
    if (isRepeated && topic !== undefined) this.#rememberIfValid(slot, topic, bytes.subarray(start, end))
    return topic
  }

  #holds(slot: number, bytes: Uint8Array, start: number, length: number): boolean {
    const keys = this.#keys
    const at = this.#slots[2 * slot] as number
    if (keys[at] !== length) return false
    for (let i = 0; i < length; i++) if (keys[at + 1 + i] !== bytes[start + i]) return false
    return true
  }

  #rememberIfValid(slot: number, topic: string, key: Uint8Array): void {
    if (this.fault !== undefined || this.hasControlCharacter) return
    if (this.#keysEnd + KEY_BYTES > this.#keys.length) {
      this.#slots.fill(NO_KEY)
      this.#keysEnd = NO_KEY + 1
    }
    this.#slots[2 * slot] = this.#keysEnd
    this.#keys[this.#keysEnd++] = key.length
    this.#keys.set(key, this.#keysEnd)
    this.#keysEnd += key.length
    this.#topics[slot] = topic
  }

  #decode(bytes: Uint8Array, start: number, end: number): string | undefined {
    this.hasControlCharacter = !isMqttString(bytes, start, end, true)
    if (this.hasControlCharacter && !isMqttString(bytes, start, end)) return undefined
    const topic = start === end ? '' : decodeUtf8(bytes, start, end)
    this.fault = topicNameFault(topic, this.#levelsMax)
    return topic
  }
}
