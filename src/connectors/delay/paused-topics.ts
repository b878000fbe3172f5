/**
 * Sets aside the due messages that a slow subscriber matches, while it applies backpressure. All of a topic's messages match the same
 * filters, so none overtakes another, provided that `onResumed` puts them back in order.
 */
import type { HeldPublisher, HoldFilters } from '../../../core/ports/routing.ts'
import { levelsMatch } from '../../../core/topic.ts'

interface Pause<Message> {
  /** Undefined if all topics are paused. */
  readonly levels: readonly string[] | undefined
  holdCount: number
  messages: Message[]
}

const ALL_TOPICS = [undefined]

export class PausedTopics<Message> implements HeldPublisher {
  readonly #byFilter = new Map<string | undefined, Pause<Message>>()
  readonly #onResumed: (messages: readonly Message[]) => void

  constructor(onResumed: (messages: readonly Message[]) => void) {
    this.#onResumed = onResumed
  }

  hold(filters: HoldFilters): void {
    for (const filter of filters.length === 0 ? ALL_TOPICS : filters) {
      const pause = this.#byFilter.getOrInsert(filter, {
        levels: filter?.split('/'),
        holdCount: 0,
        messages: [],
      })
      pause.holdCount++
    }
  }

  releaseHold(filters: HoldFilters): void {
    for (const filter of filters.length === 0 ? ALL_TOPICS : filters) {
      const pause = this.#byFilter.get(filter)!
      if (--pause.holdCount > 0) continue
      this.#byFilter.delete(filter)
      this.#onResumed(pause.messages)
    }
  }

  /** Keeps the message and returns true if its topic is paused. */
  setAside(topic: string, message: Message): boolean {
    if (this.#byFilter.size === 0) return false
    const topicLevels = topic.split('/')
    for (const { levels, messages } of this.#byFilter.values()) {
      if (levels !== undefined && !levelsMatch(levels, topicLevels)) continue
      messages.push(message)
      return true
    }
    return false
  }

  /** Removes and returns the messages that satisfy `matches`. */
  removeWhere(matches: (message: Message) => boolean): Message[] {
    return [...this.#byFilter.values()].flatMap(pause => {
      const { removed = [], kept = [] } = Object.groupBy(pause.messages, each =>
        matches(each) ? 'removed' : 'kept',
      )
      pause.messages = kept
      return removed
    })
  }
}
