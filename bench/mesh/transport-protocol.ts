import type { PeerAddress } from '../../core/ports/peer-transport.ts'

/**
 * The traffic to send. `packets`: plain PUBLISH packets as a publisher sent them. `frames`: publications encoded
 * individually, as at QoS ≥ 1. `none`: one constant frame, counted but not decoded. `lone`: that frame, once per event
 * loop turn. `echo`: that frame, one round trip at a time.
 */
export type TransportCodec = 'packets' | 'frames' | 'none' | 'lone' | 'echo'

/** Requests to a transport process, sent one at a time. `send` is answered as soon as sending has started. */
export type TransportRequest =
  | { kind: 'address' }
  /** Answered when the link is up. */
  | { kind: 'link'; peer: PeerAddress }
  /** Sends the traffic that `codec` selects to the node `to`, until the process ends. */
  | { kind: 'send'; to: string; payloadBytes: number; codec: TransportCodec }
  /** Starts counting received publications, and selects how their frames are decoded. */
  | { kind: 'receive'; codec: TransportCodec }
  | { kind: 'count' }

export interface TransportResponse {
  address?: PeerAddress
  /** Publications received and CPU time used so far, sampled at `atMs` on the transport process's clock. */
  count?: { publications: number; atMs: number; cpuSeconds: number }
}
