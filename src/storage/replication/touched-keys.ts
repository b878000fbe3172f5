import { limits } from '../../../core/limits.ts'

/** An owner reads fewer index frames than this ahead of the one that the replica is comparing. */
const FRAMES_AHEAD = 4
/** An owner has committed a change before it makes this many further ones. */
const GENERATION_KEYS_MIN = 2 * limits.writeOperationsMax

/**
 * The keys that write groups have changed during a resync, and whose rows the owner may have read before that change.
 *
 * A long resync of a busy store would collect millions of them, so they are kept in two generations. The older one is dropped once the
 * owner has committed its changes, and has read the rows of all further index frames after that.
 */
export class TouchedKeys {
  #older = new Set<string>()
  #newer = new Set<string>()
  /** Index frames since the newer generation reached `GENERATION_KEYS_MIN`. */
  #frames = 0

  add(key: string): void {
    this.#newer.add(key)
  }

  has(key: string): boolean {
    return this.#newer.has(key) || this.#older.has(key)
  }

  /** Call before the frame is compared. */
  onIndexFrame(): void {
    if (this.#newer.size < GENERATION_KEYS_MIN || ++this.#frames <= FRAMES_AHEAD) return
    this.#older = this.#newer
    this.#newer = new Set()
    this.#frames = 0
  }
}
