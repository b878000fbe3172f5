/** Fields of a log line. Values are JSON; pass an error as its message. */
export type LogFields = Readonly<Record<string, string | number | boolean | readonly string[] | undefined>>

/**
 * Identifies a kind of log line, as `subject.what-happened`: `replica.lagging`. Operators alert on it, so it never
 * changes once released. The message may be reworded.
 */
export type LogEvent = `${string}.${string}`

export type LogEventFields = LogFields & { readonly event: LogEvent }

/**
 * The operator log, one line per event: `info` for state changes, `warn` for conditions to watch, `error` for conditions that need action,
 * `debug` for developers. Must not throw. The built-in logger writes to stderr synchronously, so it blocks if the reader stalls; it drops
 * lines while stderr cannot be written.
 */
export interface Logger {
  /** Pass expensive `fields` as a function, which is called only if the line is written. */
  debug(message: string, fields: LogEventFields | (() => LogEventFields)): void
  info(message: string, fields: LogEventFields): void
  warn(message: string, fields: LogEventFields): void
  error(message: string, fields: LogEventFields): void
  child(fields: LogFields): Logger
}

/** The logger of an embedding application, whose own lines need no `event`. The package exports it as `Logger`. */
export interface ApplicationLogger {
  /** If `fields` is a function, call it only when the line is written. */
  debug(message: string, fields?: LogFields | (() => LogFields)): void
  info(message: string, fields?: LogFields): void
  warn(message: string, fields?: LogFields): void
  error(message: string, fields?: LogFields): void
  child(fields: LogFields): ApplicationLogger
}

export const LOG_LEVELS = ['debug', 'info', 'warn', 'error'] as const
/** Maximum duration of a temporary log level. */
export const LOG_LEVEL_SECONDS_MAX = 7 * 86_400
