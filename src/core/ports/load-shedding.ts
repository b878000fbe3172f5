/**
 * Defers non-urgent work while the event loop is overloaded, so that connected clients and lease renewal get the CPU.
 */
export interface LoadShedding {
  /** Await between steps of background work. The wait is bounded, so the work still ends on a node that stays overloaded. */
  backgroundTurn(): Promise<void>
  /** Slows background work for a moment even without an overload, because a client is waiting for other work. */
  noteUrgentWork(): void
  /** Returns false if the client's CONNECT must wait. `continueReading` is then called later, and must ask again. */
  admitsConnect(client: { continueReading(): void }): boolean
}
