import type { NodeId } from '../core/ids.ts'
import type { Clock } from '../core/ports/clock.ts'
import type { PeerTransport } from '../core/ports/peer-transport.ts'
import { encodeAbout } from './wire/interest-frame-codec.ts'
import type { InterestStats } from './interest-stats.ts'
import type { InterestRepair } from './local-interest.ts'
import { repairFrames } from './repair-frames.ts'

/** Frames sent, to all peers together, before yielding to the event loop. */
const FRAMES_PER_TURN = 16
/** A repair pauses while this much is queued for its peer. After a Bloom filter rebuild, all peers pull megabytes at once. */
const QUEUED_BYTES_MAX = 256 * 1024

type RepairTransport = Pick<PeerTransport, 'send' | 'onDrain'>

interface Transfer {
  readonly to: NodeId
  readonly offline: NodeId | undefined
  readonly frames: Iterator<Uint8Array, void>
  /** A frame that the transport refused; it is retried first. */
  refused: Uint8Array | undefined
}

/**
 * Streams repairs (the parts of an interest that a peer lacks) to peers, as fast as their links allow.
 *
 * A repair is a snapshot at one sequence: later changes travel as deltas with higher sequences.
 */
export class RepairSender {
  readonly #transport: RepairTransport
  readonly #clock: Pick<Clock, 'defer'>
  readonly #stats: InterestStats
  /** Repairs in progress, by `keyOf`. */
  readonly #transfers = new Map<string, Transfer>()
  /** Keys of the repairs that are not waiting for their link, in round-robin order. */
  readonly #ready = new Set<string>()
  #sentThisTurn = 0

  constructor(transport: RepairTransport, clock: Pick<Clock, 'defer'>, stats: InterestStats) {
    this.#transport = transport
    this.#clock = clock
    this.#stats = stats
    transport.onDrain((nodeId, channel) => {
      if (channel !== 'interest') return
      for (const [key, { to }] of this.#transfers) if (to === nodeId) this.#ready.add(key)
      this.#pump()
    })
  }

  /** Sends a repair of this node's interest, or of the node `offline`. Replaces one in progress for the same peer and subject. */
  send(to: NodeId, repair: InterestRepair, offline?: NodeId): void {
    const transfer: Transfer = { to, offline, frames: framesOf(repair, offline), refused: undefined }
    const key = keyOf(to, offline)
    this.#transfers.set(key, transfer)
    this.#ready.add(key)
    this.#pump()
  }

  cancel(to: NodeId): void {
    for (const [key, transfer] of this.#transfers) if (transfer.to === to) this.#transfers.delete(key)
  }

  /** Cancels all repairs of the offline node's interest. */
  cancelAbout(offline: NodeId): void {
    for (const [key, transfer] of this.#transfers)
      if (transfer.offline === offline) this.#transfers.delete(key)
  }

  #pump(): void {
    for (const key of this.#ready) {
      if (this.#sentThisTurn >= FRAMES_PER_TURN) return
      this.#ready.delete(key)
      if (!this.#sendFrame(key)) continue
      this.#ready.add(key)
      if (this.#sentThisTurn++ > 0) continue
      this.#clock.defer(() => {
        this.#sentThisTurn = 0
        this.#pump()
      })
    }
  }

  /** Returns false if the repair has ended, or must wait for `onDrain` or for its link to close. */
  #sendFrame(key: string): boolean {
    const transfer = this.#transfers.get(key)
    if (transfer === undefined) return false
    const frame = transfer.refused ?? transfer.frames.next().value
    if (frame === undefined) {
      this.#transfers.delete(key)
      this.#stats.repairsSent++
      return false
    }
    const isSent = this.#transport.send(transfer.to, 'interest', frame, QUEUED_BYTES_MAX)
    transfer.refused = isSent ? undefined : frame
    if (isSent) this.#stats.repairBytesSent += frame.length
    return isSent
  }
}

/** Returns the key of a repair to `to` about this node or the node `offline`. Node ids contain no `/`. */
function keyOf(to: NodeId, offline = ''): string {
  return `${to}/${offline}`
}

function* framesOf(repair: InterestRepair, offline: NodeId | undefined): Generator<Uint8Array, void> {
  for (const frame of repairFrames(repair)) yield offline === undefined ? frame : encodeAbout(offline, frame)
}
