import { randomFillSync } from 'node:crypto'
import type { Random } from '../../core/ports/random.ts'

/** Bytes generated at a time, because the cost per call far exceeds the cost per byte. */
const POOL_BYTES = 16 * 1024

/** Cryptographically secure randomness from `node:crypto`. No byte is used twice. */
export class SystemRandom implements Random {
  readonly #pool = Buffer.allocUnsafeSlow(POOL_BYTES)
  #used = POOL_BYTES

  uint32(): number {
    return this.#pool.readUInt32LE(this.#take(4))
  }

  fraction(): number {
    return this.uint32() / 2 ** 32
  }

  bytes(count: number): Uint8Array {
    if (count > POOL_BYTES) return randomFillSync(new Uint8Array(count))
    const at = this.#take(count)
    return Uint8Array.prototype.slice.call(this.#pool, at, at + count)
  }

  /** Consumes `count` unused bytes of the pool and returns their offset. */
  #take(count: number): number {
    if (this.#used + count > POOL_BYTES) {
      randomFillSync(this.#pool)
      this.#used = 0
    }
    const at = this.#used
    this.#used += count
    return at
  }
}
