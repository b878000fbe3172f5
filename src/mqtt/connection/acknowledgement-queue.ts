/**
 * Pending acknowledgements for one client, in the order of its packets [MQTT-4.6.0-2].
 *
 * A slot waits until every destination (such as a peer, or the outbox for it) has accepted the message, the journal has committed, and no
 * slow subscriber is applying back-pressure. The connection checks whether the node may acknowledge at all when it flushes. Invariant: each
 * slot is released at most once, complete and in order, and never after the connection has closed.
 *
 * PUBREL packets have an order of their own [MQTT-4.6.0-4]. They continue deliveries to the client, which must not wait for its publishes.
 */
import type { Refusal } from '../../../core/ports/local-publisher.ts'
import type { Acceptance, HeldPublisher, HoldFilters } from '../../../core/ports/routing.ts'
import { limits } from '../../../core/limits.ts'
import { packetType } from '../wire/packet-types.ts'

const PUBREL = packetType.pubrel

interface AcknowledgementOwner {
  /** If set, slow subscribers hold this instead of delaying the slots. */
  readonly backpressure?: HeldPublisher | undefined
  /** Called when a slot's message has been accepted by all its destinations, or a SUBACK's barrier wait has ended. */
  onSettled(): void
  /** Called when a slow subscriber starts or stops delaying a slot's acknowledgement. */
  onBackpressureChanged(): void
  /** Called when a slot has been given an error code. */
  onRefused?(slot: AcknowledgementSlot, refusal: Refusal): void
}

/** The pending response to one packet. */
export class AcknowledgementSlot implements Acceptance {
  /** PUBACK, PUBREC, PUBREL or PUBCOMP, encoded on release; 0 if the response is already encoded in `bytes`. */
  readonly packetType: number
  readonly packetId: number
  bytes: Uint8Array | undefined
  reasonCode = 0
  refusal: Refusal | undefined
  /** Payload size of the PUBLISH that this slot acknowledges. */
  payloadBytes = 0
  /** Journal sequence that must be committed before the response is sent. */
  storeSequence = 0
  /** Journal sequence that must be committed before this publication is sent to a peer; 0 means no wait. */
  sendAfter = 0
  outstanding = 0
  /** Number of back-pressure holds that delay this acknowledgement, placed for slow subscribers on this node or on a peer. */
  heldCount = 0
  /** True if a destination peer's forwarding queue is full, so that the publisher must pause. */
  isFull = false
  /** Rejects a direct publish to a full or unknown queue. Set by `PublishIngress`. */
  refuse: Acceptance['refuse']
  /** Called after the response has been appended to the connection's output buffer. */
  afterwards: (() => void) | undefined
  next: AcknowledgementSlot | undefined
  readonly #queue: AcknowledgementQueue

  constructor(
    packetType: number,
    packetId: number,
    bytes: Uint8Array | undefined,
    queue: AcknowledgementQueue,
  ) {
    this.packetType = packetType
    this.packetId = packetId
    this.bytes = bytes
    this.#queue = queue
  }

  countPayload(byteCount: number): void {
    this.payloadBytes += byteCount
    this.#queue.payloadBytes += byteCount
  }

  fail(refusal: Refusal): void {
    this.refusal = refusal
    this.reasonCode = refusal.reasonCode
    this.#queue.owner.onRefused?.(this, refusal)
  }

  expect(): void {
    if (this.outstanding++ === 0) this.#queue.unsettledCount++
  }

  settle(): void {
    if (--this.outstanding < 0) throw new Error('an acknowledgement was settled more often than expected')
    if (this.outstanding > 0) return
    this.#queue.unsettledCount--
    this.#queue.owner.onSettled()
  }

  requireCommitted(storeSequence: number): void {
    if (storeSequence > this.storeSequence) this.storeSequence = storeSequence
  }

  onFull(): void {
    this.isFull = true
  }

  hold(filters: HoldFilters): void {
    const { backpressure } = this.#queue.owner
    if (backpressure !== undefined) return backpressure.hold(filters)
    this.heldCount++
    this.#queue.heldCount++
    this.#queue.owner.onBackpressureChanged()
  }

  releaseHold(filters: HoldFilters): void {
    const { backpressure } = this.#queue.owner
    if (backpressure !== undefined) return backpressure.releaseHold(filters)
    this.heldCount--
    this.#queue.heldCount--
    this.#queue.owner.onBackpressureChanged()
  }

  /** True if the slot waits for no destination, SUBACK barrier or slow subscriber. It may still wait for the journal. */
  get isSettled(): boolean {
    return this.outstanding === 0 && this.heldCount === 0
  }
}

export class AcknowledgementQueue {
  #first: AcknowledgementSlot | undefined
  #last: AcknowledgementSlot | undefined
  #firstRelease: AcknowledgementSlot | undefined
  #lastRelease: AcknowledgementSlot | undefined
  length = 0
  /** Sum of `payloadBytes` over all slots. */
  payloadBytes = 0
  /** Number of slots that wait for a destination to accept their message, or for a SUBACK barrier. */
  unsettledCount = 0
  /** Sum of `heldCount` over all slots. */
  heldCount = 0
  readonly owner: AcknowledgementOwner

  constructor(owner: AcknowledgementOwner) {
    this.owner = owner
  }

  get isEmpty(): boolean {
    return this.length === 0
  }

  /** True if the connection can discard this queue: it is empty, and no call of a slot's `settle` or `releaseHold` is outstanding. */
  get isFinished(): boolean {
    return this.isEmpty && this.unsettledCount === 0 && this.heldCount === 0
  }

  /** True if a slow subscriber or a backlogged store is applying back-pressure to the publisher. */
  isHeld(journal: { readonly isBacklogged: boolean }): boolean {
    return this.heldCount > 0 || (this.payloadBytes >= limits.unacknowledgedBytesMax && journal.isBacklogged)
  }

  /** Appends a slot for the encoded response in `bytes`, or for an acknowledgement of `type`. */
  open(type: number, packetId: number, bytes?: Uint8Array): AcknowledgementSlot {
    const slot = new AcknowledgementSlot(type, packetId, bytes, this)
    this.length++
    if (type === PUBREL) {
      if (this.#lastRelease === undefined) this.#firstRelease = slot
      else this.#lastRelease.next = slot
      return (this.#lastRelease = slot)
    }
    if (this.#last === undefined) this.#first = slot
    else this.#last.next = slot
    return (this.#last = slot)
  }

  /** True if a slot can be released, given that the journal has committed up to `committed`. */
  isHeadReady(committed: number): boolean {
    return isReady(this.#first, committed) || isReady(this.#firstRelease, committed)
  }

  /** True if one of the next slots waits only for the journal. Valid only while `isHeadReady` is false. */
  get isHeadWaitingForStore(): boolean {
    return this.#first?.isSettled === true || this.#firstRelease !== undefined
  }

  /** Removes and returns a slot that is ready. `isHeadReady(committed)` must be true. */
  take(committed: number): AcknowledgementSlot {
    const slot = isReady(this.#first, committed) ? this.#first : this.#firstRelease
    if (slot === undefined) throw new Error('no acknowledgement is waiting')
    this.payloadBytes -= slot.payloadBytes
    this.length--
    if (slot.packetType === PUBREL) {
      if ((this.#firstRelease = slot.next) === undefined) this.#lastRelease = undefined
    } else if ((this.#first = slot.next) === undefined) this.#last = undefined
    slot.next = undefined // a QoS 2 receipt retains this slot, and must not keep later slots in memory
    return slot
  }
}

function isReady(slot: AcknowledgementSlot | undefined, committed: number): boolean {
  return slot !== undefined && slot.isSettled && slot.storeSequence <= committed
}
