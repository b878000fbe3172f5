/**
 * Moves the loss records of a member that drains or has failed over to other members, as member requests (src/mesh/WIRE.md).
 *
 * A request is `REQUEST_BYTE` and a JSON list of records. The empty response means that the member has committed them. If it is lost, both
 * members have the records, and their ids let a query count them once.
 */
import type { NodeId } from '../../core/ids.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import {
  decodeFrame,
  encodeFrame,
  splitRequests,
  type MemberRequests,
} from '../../core/ports/member-requests.ts'
import type { LossRecord } from '../../core/ports/storage/loss-journal.ts'
import type { LossLedger } from './loss-ledger.ts'

export interface HandoverPorts {
  readonly clock: Clock
  readonly requests: MemberRequests
  /** The members that can take the records. */
  peers(): readonly NodeId[]
  /** True once a drain has emptied this member, so that few further losses can follow. */
  isEmptied(): boolean
  whenCommitted(): Promise<void>
}

const REQUEST_BYTE = 2
const CHECK_INTERVAL_MS = 100
/** With the longest texts, a request then stays below 1 MiB. */
const RECORDS_PER_REQUEST = 100

export class LossHandover {
  /** Carries all other requests between members. */
  readonly otherRequests: MemberRequests
  readonly #ledger: LossLedger
  readonly #ports: HandoverPorts
  #timer: Timer | undefined
  #isSending = false
  #isStopped = false
  #requestCount = 0

  constructor(ledger: LossLedger, ports: HandoverPorts) {
    this.#ledger = ledger
    this.#ports = ports
    this.otherRequests = splitRequests(ports.requests, REQUEST_BYTE, request => this.#take(request))
  }

  /** True while a drain must wait. Without a member that can take them, the records stay on this disk. */
  get isPending(): boolean {
    const isDue = this.#timer !== undefined && this.#ledger.size > 0 && this.#ports.isEmptied()
    return isDue && this.#ports.peers().length > 0
  }

  setDraining(isDraining: boolean): void {
    this.#timer?.cancel()
    const { clock } = this.#ports
    this.#timer = isDraining ? clock.repeat(CHECK_INTERVAL_MS, () => void this.#give()) : undefined
  }

  stop(): void {
    this.#isStopped = true
    this.setDraining(false)
  }

  async #give(): Promise<void> {
    if (this.#isSending) return
    this.#isSending = true
    while (this.isPending && (await this.#giveSome()));
    this.#isSending = false
  }

  /** The peers take turns, which spreads the records and gets past one that fails. */
  async #giveSome(): Promise<boolean> {
    const peers = this.#ports.peers()
    const peer = peers[this.#requestCount++ % peers.length]!
    const records = this.#ledger.close(RECORDS_PER_REQUEST)
    try {
      await this.#ports.requests.ask(peer, Buffer.concat([Uint8Array.of(REQUEST_BYTE), encodeFrame(records)]))
    } catch {
      return false
    }
    if (!this.#isStopped) for (const record of records) this.#ledger.remove(record)
    return true
  }

  async #take(request: Uint8Array): Promise<Uint8Array> {
    if (this.#timer !== undefined || this.#isStopped) throw new Error('this node is draining')
    for (const record of decodeFrame(request.subarray(1)) as LossRecord[]) this.#ledger.adopt(record)
    await this.#ports.whenCommitted()
    return new Uint8Array()
  }
}
