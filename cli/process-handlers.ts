import { closeSync, openSync } from 'node:fs'
import { errorMessage, systemErrorCode } from '../core/errors.ts'
import type { Logger } from '../core/ports/logger.ts'

const PEER_RESETS = new Set(['ECONNRESET', 'EPIPE', 'ECONNABORTED'])
/** Errors that libp2p throws from its own timers and event handlers when a single connection closes. */
const CONNECTION_ERRORS = new Set([
  'StreamStateError',
  'StreamResetError',
  'StreamClosedError',
  'MuxerClosedError',
  'ConnectionClosedError',
])
const TIMER_MS_MAX = 2 ** 31 - 1

/** Repeated signals within this time are ignored: the terminal and npm may both deliver the same Ctrl-C. */
const SIGNAL_DEBOUNCE_MS = 1000

export interface StopRequest {
  /** The uncaught error that caused the stop, if any. */
  readonly fault: unknown
  /** Whether there is time for a graceful stop. False after an uncaught error or when the IPC channel to the parent has closed. */
  readonly isGraceful: boolean
  /** Resolves when the stop must be immediate: on a signal repeated after `SIGNAL_DEBOUNCE_MS`, an uncaught error or IPC disconnect. */
  readonly forced: Promise<void>
}

/**
 * Installs the handlers of a process that runs nodes, and keeps it alive. Call it once. Resolves on SIGINT, SIGTERM,
 * SIGHUP, a closed IPC channel, or an uncaught error other than the loss of one connection. If `onReload` is given,
 * SIGHUP calls it instead, unless the process has lost its terminal.
 */
export function untilStopped(logger: Logger, onReload?: () => void): Promise<StopRequest> {
  const { promise: forced, resolve: force } = Promise.withResolvers<void>()
  return new Promise(resolve => {
    let askedAtMs: number | undefined
    const onSignal = (): void => {
      askedAtMs ??= performance.now()
      if (performance.now() - askedAtMs > SIGNAL_DEBOUNCE_MS) force()
      resolve({ fault: undefined, isGraceful: true, forced })
    }
    const stopNow = (fault: unknown): void => {
      force()
      resolve({ fault, isGraceful: false, forced })
    }
    for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, onSignal)
    const hadTerminal = hasTerminal()
    process.on('SIGHUP', () => {
      if (onReload === undefined || (hadTerminal && !hasTerminal())) onSignal()
      else onReload()
    })
    process.on('disconnect', () => stopNow(undefined))
    if (process.send !== undefined && !process.connected) stopNow(undefined)
    process.on('uncaughtException', error => {
      const code = systemErrorCode(error)
      // A peer that resets during a dial or a write can surface here. Only that connection is affected.
      if ((code !== undefined && PEER_RESETS.has(code)) || CONNECTION_ERRORS.has(error.name)) {
        logger.debug('a connection was reset', {
          event: 'process.connection-reset',
          error: errorMessage(error),
        })
        return
      }
      logger.error('unexpected error; the process stops', {
        event: 'process.crashed',
        error: errorMessage(error),
        stack: error.stack,
      })
      stopNow(error)
    })
    setInterval(() => undefined, TIMER_MS_MAX)
  })
}

/** Returns a signal that the first SIGINT or SIGTERM aborts, with `reason` or else an AbortError. */
export function untilInterrupted(reason?: Error): AbortSignal {
  const stop = new AbortController()
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => stop.abort(reason))
  return stop.signal
}

/** Resolves with the parent's next IPC message, or with undefined if the IPC channel is closed. */
export function nextParentMessage(): Promise<unknown> {
  return new Promise(resolve => {
    process.once('message', resolve)
    process.once('disconnect', () => resolve(undefined))
    if (!process.connected) resolve(undefined)
  })
}

function hasTerminal(): boolean {
  try {
    closeSync(openSync('/dev/tty', 'r'))
    return true
  } catch {
    return false
  }
}
