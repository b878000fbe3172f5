/** A turn in which this share of a port's sockets accepts a connection has probably left others waiting. */
const FULL_SHARE = 0.75

/** Infers whether connections are waiting in the kernel. Node.js accepts one per listening socket and event loop turn. */
export class AcceptBacklog {
  /** The time since the backlog was last empty, as of the latest turn's end. */
  ageMs = 0
  #sinceMs: number | undefined
  #shareInTurn = 0

  noteAccepted(socketCount: number): void {
    this.#shareInTurn += 1 / socketCount
  }

  /** Returns true if the turn accepted a connection. */
  endTurn(nowMs: number): boolean {
    const share = this.#shareInTurn
    this.#shareInTurn = 0
    this.#sinceMs = share < FULL_SHARE ? undefined : (this.#sinceMs ?? nowMs)
    this.ageMs = nowMs - (this.#sinceMs ?? nowMs)
    return share > 0
  }
}
