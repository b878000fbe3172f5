/**
 * Defers non-urgent work while the event loop is overloaded, so that connected clients and lease renewal get the CPU.
 */
export interface LoadShedding {
  /** True if the event loop has been delayed for much of the last few seconds. */
  readonly isSaturated?: boolean
  /** Await between steps of background work. The wait is bounded, so the work still ends on a node that stays overloaded. */
  backgroundTurn(): Promise<void>
  /** Briefly slows background work, even without overload, because a client is waiting for foreground work. */
  noteUrgentWork(): void
}
