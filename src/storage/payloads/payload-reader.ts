import type { Store } from '../../../core/ports/storage/store.ts'
import { BatchedReads } from '../batched-reads.ts'
import { corrupt } from '../record-seal.ts'
import type { PayloadDigests } from './payload-digests.ts'
import { decodePayload, payloadKey, type PayloadReference } from './payload-rows.ts'

const CACHE_BYTES_MAX = 32 * 1024 * 1024

export interface ReadablePayload extends PayloadReference {
  /** The buffer that queues and connections use for this payload, for as long as any of them holds it. */
  buffer?: WeakRef<Uint8Array>
}

/** Reads shared payloads, so that all their receivers get the same buffer, and receivers that come together need one read. */
export class PayloadReader {
  readonly #store: Pick<Store, 'getSync'>
  readonly #reads: BatchedReads
  readonly #digests: PayloadDigests
  /** Running and recent reads, oldest first. Only they save a read: if `buffer` did, simulations would depend on the garbage collector. */
  readonly #cache = new Map<ReadablePayload, Promise<Uint8Array | undefined>>()
  #cachedBytes = 0

  constructor(store: Pick<Store, 'get' | 'getMany' | 'getSync'>, digests: PayloadDigests) {
    this.#store = store
    this.#reads = new BatchedReads(store)
    this.#digests = digests
  }

  /** Resolves with undefined if the row is missing. */
  read(payload: ReadablePayload): Promise<Uint8Array | undefined> {
    const cached = this.#cache.get(payload)
    if (cached !== undefined) return cached
    const reading = this.#readRow(payload)
    this.#cache.set(payload, reading)
    this.#cachedBytes += payload.length
    for (const oldest of this.#cache.keys()) {
      if (this.#cachedBytes <= CACHE_BYTES_MAX) break
      this.evict(oldest)
    }
    return reading
  }

  /** Blocks the event loop, and does not wait for a repair. Throws STORE_CORRUPT. */
  readSync(payload: ReadablePayload): Uint8Array {
    const held = payload.buffer?.deref()
    if (held !== undefined) return held
    const key = payloadKey(payload)
    const row = this.#store.getSync(key)
    if (row === undefined) throw corrupt(key, 'it is missing')
    return this.intern(payload, decodePayload(key, row))
  }

  /** Returns the payload's buffer. If it has none, `bytes` becomes that buffer. */
  intern(payload: ReadablePayload, bytes: Uint8Array): Uint8Array {
    const held = payload.buffer?.deref()
    if (held !== undefined) return held
    payload.buffer = new WeakRef(bytes)
    this.#digests.remember(bytes, payload.digest)
    return bytes
  }

  evict(payload: ReadablePayload): void {
    if (this.#cache.delete(payload)) this.#cachedBytes -= payload.length
  }

  async #readRow(payload: ReadablePayload): Promise<Uint8Array | undefined> {
    const key = payloadKey(payload)
    let bytes: Uint8Array | undefined
    try {
      const row = await this.#reads.get(key)
      bytes = row && this.intern(payload, decodePayload(key, row))
      return bytes
    } finally {
      if (bytes === undefined) this.evict(payload)
    }
  }
}
