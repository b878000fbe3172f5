import type { Checker } from './checker.ts'

/** Invariant 17: packet ids in flight are not reused, Receive Maximum is respected, and packets are well formed. */
export const flowControlHolds: Checker = ({ history }) =>
  history.breaches.map(({ connection, atMs, rule, detail }) => ({
    invariant: 17,
    atMs,
    detail: `${connection.clientId} on connection ${connection.number} to ${connection.nodeId}: ${rule}: ${detail}`,
  }))
