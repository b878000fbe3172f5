import type { Clock } from '../../../core/ports/clock.ts'
import type { SizeSource } from './sharing-context.ts'

/** Long enough for a refused publisher to retry. */
const KEPT_MS = 10_000
/** Beyond this estimated memory, further lookups wait until earlier ones are forgotten. */
const BYTES_MAX = 8 * 1024 * 1024
const LOOKUP_BYTES = 150

interface Lookup {
  readonly atMs: number
  payloadBytes: number | undefined
}

/** Looks up topics in the source's index, so that a reader can tell updates from new topics while space is low (PROTOCOL 1.7). */
export class PayloadSizes {
  readonly #clock: Pick<Clock, 'now'>
  readonly #source: SizeSource
  /** By topic, oldest first. */
  readonly #lookups = new Map<string, Lookup>()
  #byteCount = 0

  constructor(clock: Pick<Clock, 'now'>, source: SizeSource) {
    this.#clock = clock
    this.#source = source
  }

  /** Returns the size of the topic's payload, or 0 if it has no message. If that is unknown, requests it and returns undefined. */
  lookUp(topic: string): number | undefined {
    const known = this.#lookups.get(topic)
    if (known !== undefined || this.#byteCount > BYTES_MAX) return known?.payloadBytes
    const lookup: Lookup = { atMs: this.#clock.now(), payloadBytes: undefined }
    this.#lookups.set(topic, lookup)
    this.#source.lookUp([topic], ([size]) => (lookup.payloadBytes = size))
    this.#byteCount += LOOKUP_BYTES + topic.length
    return undefined
  }

  evict(): void {
    const oldestMs = this.#clock.now() - KEPT_MS
    for (const [topic, { atMs }] of this.#lookups) {
      if (atMs > oldestMs) return
      this.#lookups.delete(topic)
      this.#byteCount -= LOOKUP_BYTES + topic.length
    }
  }
}
