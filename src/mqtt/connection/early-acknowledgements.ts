/**
 * The PUBACK, PUBREC and PUBCOMP packets in an `InputBacklog`. They are applied ahead of the paused PUBLISH packets that precede them,
 * because the client's queue cannot drain otherwise. Invariant: each is applied once, either early or in its turn.
 */
import { packetType } from '../wire/packet-types.ts'

/** True for the packet types with which a client acknowledges a delivery. */
export function acknowledgesDelivery(type: number): boolean {
  return type === packetType.puback || type === packetType.pubrec || type === packetType.pubcomp
}

/** Applies one acknowledgement. Returns false, having changed nothing, if it is invalid. */
export type ApplyAcknowledgement = (type: number, packetId: number, reasonCode: number) => boolean

export class EarlyAcknowledgements {
  /** Acknowledgements that have not been applied, from index `#next` on: type, reason code and packet identifier in one integer. */
  #waiting: number[] = []
  #next = 0
  /** Number of applied acknowledgements that processing has not reached yet. They all precede the waiting ones. */
  #appliedCount = 0

  get waitingCount(): number {
    return this.#waiting.length - this.#next
  }

  add(type: number, packetId: number, reasonCode: number): void {
    this.#waiting.push((type << 24) | (reasonCode << 16) | packetId)
  }

  /** Applies the waiting acknowledgements in order, up to the first invalid one, which closes the connection in its turn. */
  applyWith(apply: ApplyAcknowledgement): void {
    while (this.waitingCount > 0) {
      // Advance first: applying can send a delivery, and a synchronous stream can answer it at once.
      const entry = this.#waiting[this.#next++] as number
      this.#appliedCount++
      if (apply(entry >> 24, entry & 0xffff, (entry >> 16) & 0xff)) continue
      this.#next--
      this.#appliedCount--
      return
    }
    this.#waiting = []
    this.#next = 0
  }

  /** Called when processing reaches an acknowledgement. True if it has already been applied. */
  takeApplied(): boolean {
    if (this.#appliedCount > 0) {
      this.#appliedCount--
      return true
    }
    if (this.waitingCount > 0) this.#next++
    return false
  }
}
