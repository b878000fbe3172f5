import { errorMessage, GrapevineError, systemErrorCode, type ErrorCode } from '../core/errors.ts'
import { io } from './io.ts'

/** A `UsageError` with this message prints the help text. */
export const COMMAND_MISSING = 'a command is missing'

/** The command line itself is wrong. */
export class UsageError extends Error {
  override readonly name = 'UsageError'
  /** The command whose help text the user is referred to. */
  readonly command: string

  constructor(message: string, command = 'grapevine') {
    super(message)
    this.command = command
  }
}

/** The user has left a prompt, as with Ctrl-C. A prompt reads that key itself, so the process gets no SIGINT. */
export class InterruptedError extends Error {
  override readonly name = 'InterruptedError'
}

/** The status that a shell reports for a command that SIGINT has ended. */
const INTERRUPTED_EXIT_CODE = 130

export function setupFailed(message: string): GrapevineError {
  return new GrapevineError('SETUP_FAILED', message)
}

/** Errors in the configuration or arguments. The process exits with 2, so a supervisor can be set not to restart it. */
const USAGE: readonly ErrorCode[] = ['CONFIG_INVALID', 'CONFIG_FILE_UNREADABLE', 'TOPIC_INVALID']
/** Errors in files named by the configuration. `start` exits with 2 for these, as for an invalid configuration. */
const START_USAGE: readonly ErrorCode[] = ['AUTH_FILE_INVALID', 'TLS_FILES_UNUSABLE', 'ETCD_FILES_UNUSABLE']

export function exitCodeOf(code: ErrorCode, command?: string): 1 | 2 {
  return USAGE.includes(code) || (command === 'start' && START_USAGE.includes(code)) ? 2 : 1
}

/** Prints the error on stderr without a stack trace, and returns the exit code. */
export function reportError(error: unknown, command?: string): number {
  if (error instanceof UsageError) {
    say(`${error.message}  (${error.command} --help)`)
    return 2
  }
  if (error instanceof InterruptedError) {
    say('interrupted; nothing was changed')
    return INTERRUPTED_EXIT_CODE
  }
  if (error instanceof GrapevineError) {
    say(`${error.code}: ${error.message}`)
    return exitCodeOf(error.code, command)
  }
  const code = systemErrorCode(error)
  say(`failed: ${errorMessage(error)}${code === undefined ? '' : ` (${code})`}`)
  return 1
}

/** Errors quote arguments, and a user may pass the token in place of a file name. */
const CLUSTER_TOKEN = /grapevine-token\.\d+\.ey[\w.-]+/g

/** Prints a message on stderr; stdout is reserved for a command's result. */
export function say(line: string): void {
  io().stderr.write(`grapevine: ${line.replace(CLUSTER_TOKEN, '[cluster token]')}\n`)
}
