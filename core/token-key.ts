/**
 * The `Grant.proof` of a client that logged in with a token: the key that verified it. Unlike other proofs, it is shared by many clients,
 * and can lose its validity without a reload.
 */
export class TokenKey {
  /** Equal for equal keys, whatever their key id or source. */
  readonly fingerprint: string

  constructor(fingerprint: string) {
    this.fingerprint = fingerprint
  }
}
