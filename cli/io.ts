/** Commands reach their streams, environment and exit code through this module, so that several can run in one process. */
import { AsyncLocalStorage } from 'node:async_hooks'
import type { Readable } from 'node:stream'

interface Output {
  write(text: string): unknown
  readonly isTTY?: boolean
  readonly columns?: number
}

/** The part of `process` that can be replaced for one command. Signals and the working directory are shared. */
export interface CommandIo {
  readonly stdin: Readable & { readonly isTTY?: boolean }
  readonly stdout: Output
  readonly stderr: Output
  readonly env: NodeJS.ProcessEnv
  exitCode?: typeof process.exitCode
}

const replacements = new AsyncLocalStorage<CommandIo>()

/** Returns the I/O of the current command: `process`, except inside `withIo`. */
export function io(): CommandIo {
  return replacements.getStore() ?? process
}

export function withIo<T>(replacement: CommandIo, command: () => T): T {
  return replacements.run({ ...replacement }, command)
}

/** Prints a line on stdout. */
export function print(line: string): void {
  io().stdout.write(`${line}\n`)
}

/** Prints a command's result on stdout: as JSON with `--json`, and otherwise as the text that `render` returns. */
export function printResult<View>(
  { json }: { readonly json: boolean },
  view: View,
  render: (view: View, nowMs: number) => string,
): void {
  print(json ? JSON.stringify(view, null, 2) : render(view, Date.now()))
}

export function setExitCode(code: number): void {
  io().exitCode = code
}
