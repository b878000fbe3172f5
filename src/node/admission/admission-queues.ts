import { OVERLOAD_WAIT_MS, type Applicant } from '../../../core/ports/admission.ts'

/** A shorter wait is ordinary pacing of a burst. */
export const DELAYED_WAIT_MS = 100
const WAIT_MS_MAX = 30_000
const QUEUE_LENGTH_MAX = 32_768
/** Per queue and call of `prune`, because a rejection closes a socket. */
const REJECTIONS_MAX = 128

interface Entry {
  readonly applicant: Applicant
  readonly sinceMs: number
}

/** The applicants that wait for admission. Invariant: no queue is empty. */
export class AdmissionQueues {
  /** Applicants that were removed after waiting for at least `DELAYED_WAIT_MS`. */
  delayedCount = 0
  size = 0
  /** In round-robin order; each queue is in order of arrival. */
  readonly #queues = new Map<unknown, Entry[]>()
  readonly #onRemoved: (applicant: Applicant) => void

  constructor(onRemoved: (applicant: Applicant) => void) {
    this.#onRemoved = onRemoved
  }

  get hasStartable(): boolean {
    return [...this.#queues.values()].some(isStartable)
  }

  longestWaitMs(nowMs: number): number {
    let longestMs = 0
    for (const queue of this.#queues.values()) longestMs = Math.max(longestMs, waitMsOf(queue, nowMs))
    return longestMs
  }

  add(key: unknown, applicant: Applicant, nowMs: number): void {
    this.#queues.getOrInsert(key, []).push({ applicant, sinceMs: nowMs })
    this.size++
  }

  /** Removes and returns the next applicant that is still connected. */
  take(nowMs: number): Applicant | undefined {
    for (const [key, queue] of this.#queues) {
      if (!isStartable(queue)) continue
      const entry = (waitMsOf(queue, nowMs) < OVERLOAD_WAIT_MS ? queue.shift() : queue.pop()) as Entry
      // Moves the queue to the end, where this loop reaches it again.
      this.#queues.delete(key)
      if (queue.length > 0) this.#queues.set(key, queue)
      this.#noteRemoved(entry, nowMs)
      if (!entry.applicant.hasLeft()) return entry.applicant
    }
    return undefined
  }

  /** Removes the oldest applicants if they have left, and rejects them if they exceed a limit. */
  prune(nowMs: number): void {
    for (const [key, queue] of this.#queues) {
      let removed = 0
      let rejected = 0
      for (const entry of queue) {
        if (!entry.applicant.hasLeft()) {
          const mayStay = nowMs - entry.sinceMs < WAIT_MS_MAX && queue.length - removed <= QUEUE_LENGTH_MAX
          if (mayStay || rejected++ === REJECTIONS_MAX) break
          entry.applicant.reject('the node is overloaded')
        }
        this.#noteRemoved(entry, nowMs)
        removed++
      }
      if (removed === queue.length) this.#queues.delete(key)
      else if (removed > 0) queue.splice(0, removed)
    }
  }

  #noteRemoved({ applicant, sinceMs }: Entry, nowMs: number): void {
    this.size--
    if (nowMs - sinceMs >= DELAYED_WAIT_MS) this.delayedCount++
    this.#onRemoved(applicant)
  }
}

function waitMsOf(queue: readonly Entry[], nowMs: number): number {
  return nowMs - (queue[0]?.sinceMs ?? nowMs)
}

function isStartable(queue: readonly Entry[]): boolean {
  return queue[0]?.applicant.isBlocked?.() !== true
}
