import type { Logger } from '../core/ports/logger.ts'
import { createLogger, type LoggerOptions } from '../src/observability/logger.ts'
import { io } from './io.ts'

/** Creates a logger on the current command's stderr. */
export function commandLogger(options: LoggerOptions): Logger {
  return createLogger(io() === process ? options : { ...options, destination: io().stderr })
}
