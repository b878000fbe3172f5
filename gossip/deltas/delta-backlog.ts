import { limits } from '../../core/limits.ts'
import type { PeerTransport } from '../../core/ports/peer-transport.ts'
import type { InterestStats } from '../interest-stats.ts'
import type { MemberInterest } from '../member-interest.ts'
import { encodeStreamedDelta } from '../wire/interest-frame-codec.ts'

/** About 230,000 changes of hashed filters. */
const BYTES_MAX = 2 * 1024 * 1024

interface Batch {
  readonly messages: readonly Uint8Array[]
  readonly lastSequence: number
  readonly bytes: number
}

/**
 * Keeps this node's latest deltas, and sends them over the link to a peer that the coordination store is slow to reach. That peer would
 * otherwise request a repair, which under churn transfers most of the Bloom filter.
 */
export class DeltaBacklog {
  readonly #transport: PeerTransport
  readonly #stats: InterestStats
  readonly #batches: Batch[] = []
  #bytes = 0

  constructor(transport: PeerTransport, stats: InterestStats) {
    this.#transport = transport
    this.#stats = stats
  }

  add(messages: readonly Uint8Array[], lastSequence: number): void {
    const bytes = messages.reduce((sum, { length }) => sum + length, 0)
    // A small message is a view of Node's buffer pool, and would keep 64 KiB alive.
    this.#batches.push({ messages: messages.map(message => new Uint8Array(message)), lastSequence, bytes })
    this.#bytes += bytes
    while (this.#bytes > BYTES_MAX || this.#batches.length > limits.gossipBufferedDeltasMax)
      this.#bytes -= (this.#batches.shift() as Batch).bytes
  }

  /** Call before each digest. If the member lacks changes that the previous digest announced, sends all that it has not acknowledged. */
  resendOverdue(member: MemberInterest): void {
    if (member.deliveredSequence < member.digestSequence) this.resend(member)
  }

  /** Sends all changes that the member has not acknowledged. */
  resend(member: MemberInterest): void {
    if (!member.hasConfirmed) return
    for (const { messages, lastSequence } of this.#batches) {
      if (lastSequence <= member.deliveredSequence) continue
      for (const message of messages) {
        if (!this.#transport.send(member.remote.peer.nodeId, 'interest', encodeStreamedDelta(message))) return
        this.#stats.deltasStreamed++
      }
      member.deliveredSequence = lastSequence
    }
  }
}
