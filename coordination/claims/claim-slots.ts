import { limits } from '../../core/limits.ts'

/** Semaphore with a bounded number of waiters. The newest is served first, because the oldest is likeliest to time out anyway. */
export class ClaimSlots {
  readonly #waiting: (() => void)[] = []
  #slotsInUse = 0

  /** Takes a slot if one is free; the caller must then call `leave`. If it returns false, call `wait`. */
  tryEnter(): boolean {
    if (this.#slotsInUse >= limits.claimsInFlightMax) return false
    this.#slotsInUse++
    return true
  }

  /** Resolves to true with a slot, after which the caller must call `leave`, or to false if the queue is full. */
  async wait(): Promise<boolean> {
    if (this.#waiting.length >= limits.claimsWaitingMax) return false
    await new Promise<void>(resolve => {
      this.#waiting.push(resolve)
    })
    return true
  }

  leave(): void {
    const next = this.#waiting.pop()
    if (next === undefined) this.#slotsInUse--
    else next()
  }
}
