import {
  pino,
  destination as openDestination,
  stdTimeFunctions,
  type DestinationStream,
  type Logger as PinoLogger,
} from 'pino'
import type { LogFields, Logger } from '../../core/ports/logger.ts'
import { LogLevel, type LogLevelName } from './log-level.ts'

export interface LoggerOptions {
  readonly level: LogLevelName
  /** `auto`: pretty when stderr is a terminal, JSON lines elsewhere. */
  readonly format: 'auto' | 'json' | 'pretty'
  /** Replaces stderr as the output. */
  readonly destination?: { write(line: string): unknown }
}

/** Creates a logger, by default on stderr. Writes to stderr are synchronous, so lines logged before a crash are not lost. */
export function createLogger({ level, format, destination }: LoggerOptions): Logger {
  const pretty = format === 'pretty' || (format === 'auto' && process.stderr.isTTY)
  const sink = destination ?? openStderr()
  const isColoured = destination === undefined && process.stderr.isTTY
  const stream = {
    write: (line: string) =>
      sink.write(`${pretty ? prettyLine(line, isColoured) : escapeControls(line.trimEnd())}\n`),
  }
  const options = {
    // The adapter applies the level, so that a change reaches all child loggers.
    level: 'debug',
    base: null,
    timestamp: stdTimeFunctions.isoTime,
    formatters: { level: (label: string) => ({ level: label }) },
  }
  return new PinoAdapter(pino(options, stream), new LogLevel(level))
}

/** Returns undefined for a logger that `createLogger` did not make. */
export function logLevelOf(logger: Logger): LogLevel | undefined {
  return logger instanceof PinoAdapter ? logger.level : undefined
}

/** Returns a stream that never throws: it drops lines while stderr cannot be written, as on a full disk. */
function openStderr(): DestinationStream {
  const stream = openDestination({ dest: 2, sync: true })
  let hasFailed = false
  return {
    write(line) {
      try {
        // The stream buffers whatever it fails to write. An empty write retries that without growing the buffer.
        if (hasFailed) stream.write('')
        hasFailed = false
        stream.write(line)
      } catch {
        hasFailed = true
      }
    },
  }
}

/** Characters that a terminal interprets, or that reorder or break a line. JSON escapes only those below U+0020. */
const TERMINAL_CONTROLS = /[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}]/gu

/** Uses JSON's escapes, so that a JSON line keeps its values. */
function escapeControls(text: string): string {
  return text.replace(TERMINAL_CONTROLS, found => `\\u${found.charCodeAt(0).toString(16).padStart(4, '0')}`)
}

const COLOURS: Readonly<Record<string, number>> = { debug: 34, info: 32, warn: 33, error: 31 }

/** Formats a pino line in local time, as in `[12:34:56.789] INFO: node-0  link up {"peer":"node-1"}`. */
function prettyLine(line: string, isColoured: boolean): string {
  const { level, time, node, msg, ...rest } = JSON.parse(line) as Record<string, string | undefined>
  const at = new Date(time ?? 0)
  const ms = String(at.getMilliseconds()).padStart(3, '0')
  const label = (level ?? '').toUpperCase()
  const shown = isColoured ? `\u001b[${COLOURS[level ?? ''] ?? 0}m${label}\u001b[0m` : label
  const who = node === undefined ? '' : `${node}  `
  const fields = Object.keys(rest).length === 0 ? '' : ` ${JSON.stringify(rest)}`
  return `[${at.toTimeString().slice(0, 8)}.${ms}] ${shown}: ${escapeControls(who + (msg ?? '') + fields)}`
}

class PinoAdapter implements Logger {
  readonly level: LogLevel
  readonly #pino: PinoLogger

  constructor(pino: PinoLogger, level: LogLevel) {
    this.level = level
    this.#pino = pino
  }

  debug(message: string, fields: LogFields | (() => LogFields) = {}): void {
    if (this.level.current !== 'debug') return
    this.#pino.debug(typeof fields === 'function' ? fields() : fields, message)
  }

  info(message: string, fields: LogFields = {}): void {
    const isAudit = fields['event'] === 'admin.audit'
    if (isAudit || this.level.includes('info')) this.#pino.info(fields, message)
  }

  warn(message: string, fields: LogFields = {}): void {
    if (this.level.includes('warn')) this.#pino.warn(fields, message)
  }

  error(message: string, fields: LogFields = {}): void {
    this.#pino.error(fields, message)
  }

  child(fields: LogFields): Logger {
    return new PinoAdapter(this.#pino.child(fields), this.level)
  }
}
