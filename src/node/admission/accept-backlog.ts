/** Fewer consecutive accepts are no evidence of a backlog, however long their turns take. */
const ACCEPTS_MIN = 8
/** How long a worker expects a connection that the primary process has announced. */
const HANDOVER_MS_MAX = 100

/**
 * Infers whether connections are waiting in the kernel or in the primary process. Node.js accepts one per event loop turn, so the backlog
 * has been empty only when a turn accepts none.
 */
export class AcceptBacklog {
  #accepts = 0
  #sinceMs = 0
  #hasAcceptedInTurn = false
  #announcedUntilMs = -Infinity

  get isEmpty(): boolean {
    return this.#accepts === 0
  }

  /** Returns the time since the backlog was last empty. */
  ageMs(nowMs: number): number {
    return this.#accepts < ACCEPTS_MIN ? 0 : nowMs - this.#sinceMs
  }

  noteAccepted(nowMs: number, hasMore: boolean): void {
    if (this.#accepts++ === 0) this.#sinceMs = nowMs
    this.#hasAcceptedInTurn = true
    this.#announcedUntilMs = hasMore ? nowMs + HANDOVER_MS_MAX : -Infinity
  }

  /** Returns true if the turn accepted a connection. */
  endTurn(nowMs: number): boolean {
    const hasAccepted = this.#hasAcceptedInTurn
    this.#hasAcceptedInTurn = false
    if (!hasAccepted && nowMs >= this.#announcedUntilMs) this.#accepts = 0
    return hasAccepted
  }
}
