/**
 * The origin in a retained message's stamp breaks ties between nodes and identifies the publisher for No Local. Every node can therefore
 * recognize the publisher, also after a restart, at no extra storage cost.
 *
 * Layout: bit 52 set, 40 bits of the client id's hash, then the low 12 bits of the ingress node's incarnation. Without a publisher, and in
 * older builds, the origin is the whole incarnation instead, in practice below 2^52; the publisher of such a message is unknown.
 */
import type { ClientId, Incarnation } from '../ids.ts'
import { TopicHasher } from '../interest-hash.ts'

const MARK = 2 ** 52
const INCARNATIONS = 2 ** 12

/** Builds `RetainedStamp.origin` values, reusing one hasher to avoid an allocation per message. */
export class RetainedOrigins {
  readonly #hasher = new TopicHasher('')

  originOf(publisher: ClientId, incarnation: Incarnation): number {
    if (publisher === '') return incarnation
    return MARK + this.keyOf(publisher) * INCARNATIONS + (incarnation % INCARNATIONS)
  }

  /** Returns a 40-bit hash of the client id. */
  keyOf(clientId: ClientId): number {
    this.#hasher.hash(clientId)
    return (this.#hasher.low >>> 0) * 256 + (this.#hasher.high & 0xff)
  }
}

/** True if that incarnation may have stamped a message with this origin. */
export function mayBeFrom(origin: number, incarnation: Incarnation): boolean {
  return origin % INCARNATIONS === incarnation % INCARNATIONS
}

/** Returns the publisher's key (see `keyOf`), or undefined if the origin does not include it. */
export function publisherKeyOf(origin: number): number | undefined {
  return origin < MARK ? undefined : Math.floor((origin - MARK) / INCARNATIONS)
}
