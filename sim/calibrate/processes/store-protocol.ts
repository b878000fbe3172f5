/** Requests to a store process, sent one at a time. */
export type StoreRequest =
  /** Puts small keys, with `underWay` transactions in flight and `perTransaction` keys in each. */
  | { kind: 'puts'; prefix: string; underWay: number; perTransaction: number; forMs: number }
  /** Watches everything under the prefix from now on. */
  | { kind: 'watch'; prefix: string }
  /** Returns the number of watch events received so far, and the CPU time of the process. */
  | { kind: 'count' }

export interface StoreResponse {
  readonly puts: number
  readonly events: number
  readonly cpuUs: number
}
