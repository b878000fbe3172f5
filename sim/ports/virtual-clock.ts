import type { Clock, Timer } from '../../core/ports/clock.ts'
import { microtaskDrainer } from '../world/ambient.ts'

interface Task {
  readonly dueMs: number
  readonly order: number
  readonly intervalMs: number
  readonly run: () => void
  cancelled: boolean
}

/** Start of virtual wall time, in ms since the Unix epoch: 2026-01-01T00:00:00Z. */
const WALL_ORIGIN_MS = Date.UTC(2026, 0, 1)

/** Thrown when a run exceeds its event budget, which indicates a livelock. */
export class EventsExhausted extends Error {
  constructor(events: number, atMs: number) {
    super(`event budget exceeded: ${events} events by ${(atMs / 1000).toFixed(3)} s, probably a livelock`)
  }
}

/**
 * A manually advanced clock. `advance` runs due tasks one at a time, ordered by due time and then by scheduling order.
 * After each task it awaits `settled` (see the constructor), so that async code can proceed as it would between real timers.
 */
export class VirtualClock implements Clock {
  #nowMs = 0
  #order = 0
  #wallOffsetMs = WALL_ORIGIN_MS
  readonly #tasks: Task[] = [] // binary heap
  readonly #settle: () => Promise<void>
  readonly #eventsMax: number
  #events = 0

  /**
   * `settled` should resolve when every promise that can settle without time passing has done so. `eventsMax` is the total
   * number of tasks after which `advance` throws `EventsExhausted`.
   */
  constructor(settled: () => Promise<void> = microtaskDrainer(), eventsMax = Infinity) {
    this.#settle = settled
    this.#eventsMax = eventsMax
  }

  /** Tasks run so far. */
  get events(): number {
    return this.#events
  }

  now(): number {
    return this.#nowMs
  }

  wallNow(): number {
    return Math.floor(this.#nowMs) + this.#wallOffsetMs
  }

  suspendedMs(): number {
    return 0
  }

  /** Jumps the wall clock, as an operator or NTP would. Monotonic time is unaffected. */
  jumpWallClock(byMs: number): void {
    this.#wallOffsetMs += byMs
  }

  /** Moves the time forward without running a task. The next `advance` runs those that are overdue, at the new time. */
  skip(ms: number): void {
    this.#nowMs += ms
  }

  schedule(delayMs: number, task: () => void): Timer {
    return this.#add(delayMs, 0, task)
  }

  repeat(intervalMs: number, task: () => void): Timer {
    if (!(intervalMs > 0)) throw new Error(`interval must be > 0 ms, got ${intervalMs}`)
    return this.#add(intervalMs, intervalMs, task)
  }

  defer(task: () => void): void {
    this.#add(0, 0, task)
  }

  /** Runs every task due within the next `ms`, in order, and advances the time by `ms`. */
  async advance(ms: number): Promise<void> {
    const untilMs = this.#nowMs + ms
    await this.#settle()
    for (let task = this.#tasks[0]; task !== undefined && task.dueMs <= untilMs; task = this.#tasks[0]) {
      this.#pop()
      if (task.cancelled) continue
      this.#nowMs = Math.max(this.#nowMs, task.dueMs)
      if (++this.#events > this.#eventsMax) throw new EventsExhausted(this.#events, this.#nowMs)
      if (task.intervalMs > 0) this.#reschedule(task)
      task.run()
      await this.#settle()
    }
    this.#nowMs = untilMs
  }

  #add(delayMs: number, intervalMs: number, run: () => void): Timer {
    const first = {
      dueMs: this.#nowMs + Math.max(0, delayMs),
      order: this.#order++,
      intervalMs,
      run,
      cancelled: false,
    }
    this.#push(first)
    return {
      cancel: () => {
        first.cancelled = true
      },
    }
  }

  #reschedule(task: Task): void {
    // Reuse the task object, so that the timer already returned still cancels it.
    Object.assign(task, { dueMs: task.dueMs + task.intervalMs, order: this.#order++ })
    this.#push(task)
  }

  #push(task: Task): void {
    const heap = this.#tasks
    let at = heap.length
    for (
      let parent = (at - 1) >> 1;
      at > 0 && isEarlier(task, heap[parent] as Task);
      parent = (at - 1) >> 1
    ) {
      heap[at] = heap[parent] as Task
      at = parent
    }
    heap[at] = task
  }

  #pop(): void {
    const heap = this.#tasks
    const last = heap.pop()
    if (last === undefined || heap.length === 0) return
    let at = 0
    for (let child = 1; child < heap.length; child = at * 2 + 1) {
      if (child + 1 < heap.length && isEarlier(heap[child + 1] as Task, heap[child] as Task)) child++
      if (!isEarlier(heap[child] as Task, last)) break
      heap[at] = heap[child] as Task
      at = child
    }
    heap[at] = last
  }
}

function isEarlier(one: Task, other: Task): boolean {
  return one.dueMs < other.dueMs || (one.dueMs === other.dueMs && one.order < other.order)
}
