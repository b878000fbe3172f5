import { limits } from '../../core/limits.ts'
import type { InterestDelta } from '../wire/delta-codec.ts'

/** Buffers one origin's deltas that cannot be applied yet, ordered by sequence and bounded in count and bytes. */
export class HeldDeltas {
  #deltas: InterestDelta[] = []
  #byteCount = 0

  get isEmpty(): boolean {
    return this.#deltas.length === 0
  }

  get all(): readonly InterestDelta[] {
    return this.#deltas
  }

  get first(): InterestDelta | undefined {
    return this.#deltas[0]
  }

  /** Buffers a copy of the delta. On overflow, drops the whole buffer and returns false. */
  put(delta: InterestDelta): boolean {
    const byteCount = sizeOf(delta)
    const exceedsByteLimit = this.#byteCount + byteCount > limits.gossipBufferedBytesMax
    if (exceedsByteLimit || this.#deltas.length >= limits.gossipBufferedDeltasMax) {
      this.#deltas = []
      this.#byteCount = 0
      return false
    }
    this.#byteCount += byteCount
    const at = this.#deltas.findLastIndex(held => held.firstSequence <= delta.firstSequence) + 1
    this.#deltas.splice(at, 0, { ...delta, exact: new Uint8Array(delta.exact) })
    return true
  }

  dropFirst(): void {
    const delta = this.#deltas.shift()
    if (delta !== undefined) this.#byteCount -= sizeOf(delta)
  }
}

/** Estimates the delta's size in memory. */
function sizeOf({ exact, patterns }: InterestDelta): number {
  let bytes = exact.length + 128
  for (const { group, filter } of patterns) bytes += 64 + group.length + filter.length
  return bytes
}
