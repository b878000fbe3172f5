import { LOG_LEVELS } from '../../core/ports/logger.ts'

export type LogLevelName = (typeof LOG_LEVELS)[number]

/** The level that a logger shares with its children. It can change while the node runs. */
export class LogLevel {
  current: LogLevelName
  /** End of a temporary level, in wall clock ms. */
  untilMs: number | undefined
  readonly #listeners = new Set<(level: LogLevelName) => void>()
  #permanent: LogLevelName
  #timer: NodeJS.Timeout | undefined

  constructor(level: LogLevelName) {
    this.current = this.#permanent = level
  }

  /** With `seconds`, the last level that was set without a duration returns after that time. */
  set(level: LogLevelName, seconds?: number): void {
    clearTimeout(this.#timer)
    this.current = level
    this.untilMs = seconds === undefined ? undefined : Date.now() + seconds * 1000
    if (seconds === undefined) this.#permanent = level
    else this.#timer = setTimeout(() => this.set(this.#permanent), seconds * 1000).unref()
    for (const listener of this.#listeners) listener(level)
  }

  /** Calls `listener` now and after each change. Returns a function that removes it. */
  watch(listener: (level: LogLevelName) => void): () => void {
    listener(this.current)
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  includes(level: LogLevelName): boolean {
    return LOG_LEVELS.indexOf(level) >= LOG_LEVELS.indexOf(this.current)
  }
}
