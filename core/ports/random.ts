/** Source of randomness: deterministic from a seed in simulations, cryptographically strong in production. */
export interface Random {
  /** An integer, uniform in [0, 2^32). */
  uint32(): number
  /** Uniform in [0, 1). */
  fraction(): number
  bytes(count: number): Uint8Array
}
