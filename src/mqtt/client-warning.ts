import { limits } from '../../core/limits.ts'
import { printable } from '../../core/logging/printable.ts'
import { ThrottledLog } from '../../core/logging/throttled-log.ts'
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import type { LogEventFields } from '../../core/ports/logger.ts'

/** A warning that clients can cause often. It is throttled, and names the latest client and, if given, its topic. */
export class ClientWarning {
  readonly #log: ThrottledLog
  #topic: string | undefined

  constructor({ clock, logger }: ClockAndLogger, message: string, fields: LogEventFields) {
    this.#log = new ThrottledLog(clock, (clientId, count) => {
      const topic = this.#topic && { topic: loggedName(this.#topic) }
      logger.warn(message, { ...fields, clientId: loggedName(clientId), ...topic, count })
    })
  }

  note(clientId: string, topic?: string): void {
    this.#topic = topic
    this.#log.note(clientId)
  }
}

/** Sanitizes a client id, user name or topic for the log. */
export function loggedName(text: string): string {
  return printable(text, limits.loggedNameLengthMax)
}
