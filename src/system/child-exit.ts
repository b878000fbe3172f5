import type { ChildProcess } from 'node:child_process'

/** Calls `listener` once with how the child process ended or why it failed to start, such as "exited with code 1". */
export function onChildExit(child: ChildProcess, listener: (how: string) => void): void {
  let hasExited = false
  const once = (how: string): void => {
    if (hasExited) return
    hasExited = true
    listener(how)
  }
  child.once('error', error => once(`could not be started (${error.message})`))
  child.once('exit', (code, signal) =>
    once(signal === null ? `exited with code ${code ?? 'unknown'}` : `was killed by ${signal}`),
  )
}
