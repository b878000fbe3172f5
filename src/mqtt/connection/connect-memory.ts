/**
 * Bounds the total memory that clients can occupy before their connections are established.
 *
 * CONNECTs of ordinary size are not counted, so large ones cannot lock them out. Invariant: `#total` is the sum of
 * `#shares`.
 */
import { limits } from '../../../core/limits.ts'
import { reason } from '../reason-codes.ts'
import type { PacketFault } from '../wire/packet-types.ts'

const outOfMemory: PacketFault = {
  reasonCode: reason.serverBusy,
  detail: 'no memory for another large CONNECT',
}

export class ConnectMemory {
  #total = 0
  /** Bytes counted for each client that has exceeded `limits.ordinaryConnectBytesMax`: the size of its largest packet so far. */
  readonly #shares = new Map<object, number>()

  /** Accounts for `byteCount` received bytes of a client's packet. Returns a fault if the total limit is exceeded. */
  hold(client: object, byteCount: number): PacketFault | undefined {
    const share = this.#shares.get(client) ?? 0
    if (byteCount <= limits.ordinaryConnectBytesMax || byteCount <= share) return undefined
    if (this.#total + byteCount - share > limits.connectBytesTotalMax) return outOfMemory
    this.#total += byteCount - share
    this.#shares.set(client, byteCount)
    return undefined
  }

  /** Called when the client's connection is established or closed. */
  release(client: object): void {
    this.#total -= this.#shares.get(client) ?? 0
    this.#shares.delete(client)
  }
}
