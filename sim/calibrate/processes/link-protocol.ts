import type { PeerAddress } from '../../../core/ports/peer-transport.ts'

/** Requests to a link process, sent one at a time. Each is answered when it completes. */
export type LinkRequest =
  | { kind: 'addresses' }
  /** Links every host to `peers`. Completes when all links are up. */
  | { kind: 'link'; peers: PeerAddress[] }
  /** The first host publishes gossip messages at a steady rate. */
  | { kind: 'gossip'; perSecond: number; forMs: number }
  /** The first host sends frames to each of `to` at a steady rate, or floods `to[0]` if `perSecond` is null. */
  | { kind: 'frames'; to: string[]; bytes: number; perSecond: number | null; forMs: number }
  /** Returns what was sent (except by a flood) and received since the last `take`, and the total CPU time. */
  | { kind: 'take' }

/** A message's number and timestamp, in µs of a clock shared by all processes on the machine. */
export type Seen = [number: number, atUs: number]

export interface LinkMeasurements {
  readonly atUs: number
  readonly cpuUs: number
  readonly sent: Seen[]
  /** Messages and frames received by all hosts of the process. */
  readonly received: Seen[]
  readonly receivedBytes: number
}

export type LinkResponse = { addresses: PeerAddress[] } | { taken: LinkMeasurements } | { done: true }
