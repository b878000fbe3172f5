import type { LogFields, Logger } from '../../../core/ports/logger.ts'

/** Records info, warn and error lines as `<level> <message> <fields as JSON>` for assertions. */
export class RecordingLogger implements Logger {
  readonly lines: string[] = []

  debug(): void {
    // Debug lines are not recorded.
  }

  info(message: string, fields?: LogFields): void {
    this.#add('info', message, fields)
  }

  warn(message: string, fields?: LogFields): void {
    this.#add('warn', message, fields)
  }

  error(message: string, fields?: LogFields): void {
    this.#add('error', message, fields)
  }

  child(): Logger {
    return this
  }

  #add(level: string, message: string, fields: LogFields | undefined): void {
    this.lines.push(`${level} ${message}${fields === undefined ? '' : ` ${JSON.stringify(fields)}`}`)
  }
}
