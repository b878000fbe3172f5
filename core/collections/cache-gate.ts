/** A hit pays for this many misses. */
const CREDIT_PER_HIT = 8
const CREDIT_MAX = 1024
/** A closed gate admits one lookup in this many. It is a prime, so that keys that come in turns are all admitted eventually. */
const SAMPLE_INTERVAL = 17

/**
 * Lets most lookups bypass a cache that seldom hits, as when many devices each publish once a minute. Such lookups would only touch cold
 * memory, and store entries that nobody reads. The remaining ones notice when keys repeat again.
 */
export class CacheGate {
  #credit = CREDIT_MAX
  #bypassed = 0

  /** Call once per lookup. If it returns false, neither read nor fill the cache. */
  admits(): boolean {
    if (this.#credit > 0) this.#credit--
    else if (++this.#bypassed < SAMPLE_INTERVAL) return false
    else this.#bypassed = 0
    return true
  }

  onHit(): void {
    if (this.#credit < CREDIT_MAX) this.#credit += CREDIT_PER_HIT
  }

  open(): void {
    this.#credit = CREDIT_MAX
  }
}
