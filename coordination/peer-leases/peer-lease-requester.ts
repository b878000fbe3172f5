/**
 * The peer leases this node relies on while it cannot renew its store lease (PROTOCOL 3.6).
 *
 * It asks every witness (the other members in its `WitnessList`) and tracks the earliest expiry; `Presence` decides when to ask.
 * Invariant: `isHeld` is true only while every witness's peer lease is valid, on both the monotonic and the wall clock. A peer lease's
 * duration, less `marginMs`, is counted from when it was requested. A lone node never relies on peer leases: it has no witness to stop
 * others from taking its sessions.
 */
import type { NodeId } from '../../core/ids.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { SendTime } from '../../core/ports/lease-standby.ts'
import { Deadline } from './deadline.ts'
import type { IncarnationRef } from '../records/keys.ts'
import { incarnationName } from './peer-lease-grantor.ts'

interface LeaseRequest extends SendTime {
  readonly id: number
}

interface Witness {
  /** The unanswered requests, oldest first. An overloaded witness may respond only after the next one was sent. */
  requests: readonly LeaseRequest[]
  readonly end: Deadline
  /** True if the witness's latest response said that it has no store lease itself. */
  lacksStoreLease?: boolean
}

/** Retry interval for an unanswered or refused request. */
const RETRY_MS = 1000

interface RequesterContext {
  readonly clock: Clock
  readonly peerLeaseMs: number
  readonly marginMs: number
  readonly send: (nodeId: NodeId, id: number, forMs: number) => void
  readonly onExtended: () => void
}

export class PeerLeaseRequester {
  readonly #context: RequesterContext
  readonly #witnesses = new Map<string, Witness & IncarnationRef>()
  #lastId = 0

  constructor(context: RequesterContext) {
    this.#context = context
  }

  /** Sets the witnesses. A peer lease is needed from every one of them. */
  setWitnesses(witnesses: readonly IncarnationRef[]): void {
    const keys = new Set(witnesses.map(incarnationName))
    for (const key of this.#witnesses.keys()) if (!keys.has(key)) this.#witnesses.delete(key)
    for (const { nodeId, incarnation } of witnesses) {
      const key = incarnationName({ nodeId, incarnation })
      if (this.#witnesses.has(key)) continue
      this.#witnesses.set(key, { nodeId, incarnation, requests: [], end: new Deadline(this.#context.clock) })
    }
  }

  /** True if there are witnesses and all their peer leases are valid. Must be cheap: it may run before every acknowledgement. */
  isHeld(): boolean {
    for (const { end } of this.#witnesses.values()) if (!end.isAhead()) return false
    return this.#witnesses.size > 0
  }

  /** Earliest expiry of the peer leases in monotonic ms; -Infinity if any is missing or there are no witnesses. */
  get deadlineMs(): number {
    let earliestMs = this.#witnesses.size > 0 ? Infinity : -Infinity
    for (const { end } of this.#witnesses.values()) earliestMs = Math.min(earliestMs, end.atMs)
    return earliestMs
  }

  lacksStoreLease(witness: IncarnationRef): boolean {
    return this.#witnesses.get(incarnationName(witness))?.lacksStoreLease === true
  }

  /** Requests the peer leases that are missing or half expired; retries wait `RETRY_MS`. Call repeatedly while peer leases are needed. */
  seek(): void {
    const { clock, peerLeaseMs, send } = this.#context
    const sentMs = clock.now()
    for (const witness of this.#witnesses.values()) {
      const isFresh = witness.end.atMs - sentMs > peerLeaseMs / 2
      const isAsked = witness.requests.some(request => sentMs - request.sentMs < RETRY_MS)
      if (isFresh || isAsked) continue
      const id = ++this.#lastId
      const usable = witness.requests.filter(request => sentMs - request.sentMs < peerLeaseMs)
      const request = { id, sentMs, sentWallMs: clock.wallNow(), sentSuspendedMs: clock.suspendedMs() }
      witness.requests = [...usable, request]
      send(witness.nodeId, id, peerLeaseMs)
    }
  }

  /** Handles a witness's response. A `forMs` of 0 is a refusal. */
  onAnswer(from: IncarnationRef, id: number, forMs: number, lacksStoreLease = false): void {
    const witness = this.#witnesses.get(incarnationName(from))
    const request = witness?.requests.find(sent => sent.id === id)
    if (witness === undefined || request === undefined) return
    witness.lacksStoreLease = lacksStoreLease
    if (forMs <= 0) return
    witness.requests = witness.requests.filter(sent => sent.id > id)
    const reliableMs = Math.min(forMs, this.#context.peerLeaseMs) - this.#context.marginMs
    witness.end.set(request, reliableMs)
    this.#context.onExtended()
  }

  /** Stops relying on current peer leases and ignores responses still in flight. */
  drop(): void {
    for (const witness of this.#witnesses.values()) {
      witness.requests = []
      witness.end.clear()
    }
  }
}
