/** A queue whose oldest connection has waited this long is served newest first: the oldest would time out before they are established. */
export const OVERLOAD_WAIT_MS = 1000

/** A handshake or a CONNECT that waits for admission. At most one of `start` and `reject` is called, and neither once `hasLeft` is true. */
export interface Applicant {
  hasLeft(): boolean
  /** True while other threads, which would do the work, are fully loaded. */
  isBlocked?(): boolean
  start(): void
  /** Closes the connection, because it has waited too long or too many are waiting. */
  reject(detail: string): void
}

export interface ConnectingClient {
  readonly state: string
  readonly stream: { readonly localPort?: number | undefined }
  continueReading(): void
  abort(cause: 'unavailable', detail: string): void
}

/**
 * Limits the work that arriving and departing clients cause in one event loop turn.
 *
 * Ordering: closes keep their order, and so do CONNECTs with the same client id. Loss: a handshake or CONNECT may be rejected; a close is
 * only delayed.
 */
export interface Admission {
  /** True while new connections wait for `OVERLOAD_WAIT_MS` or more. */
  readonly isOverloaded: boolean
  /** True while the node `isOverloaded`, or handles a wave of lost connections. */
  readonly isBusy: boolean
  /** The handshakes and CONNECTs that have yet to start. */
  readonly waitingCount: number
  /** Call for each connection that is accepted on a port with `socketCount` listening sockets. */
  noteAccepted(socketCount: number): void
  /** Call for each batch of connections from the primary process, with the longest wait in its queue for this worker. */
  noteHandedOver(backlogMs: number): void
  /** Returns false if the handshake must go through `enqueue`. */
  admitsHandshake(): boolean
  /** Applicants with the same `queueKey` share a queue. Queues are served round-robin. */
  enqueue(queueKey: unknown, applicant: Applicant): void
  /** Returns false if the CONNECT must wait, and be retried when `continueReading` is called. Always true unless `mayWait`. */
  admitsConnect(client: ConnectingClient, clientId: string, mayWait: boolean): boolean
  /** Runs `close`, which handles a lost or timed-out connection, now or in a later turn. */
  paceClose(close: () => void): void
}
