/** What a command can find out about the container that it runs in. */
import { existsSync, readFileSync } from 'node:fs'
import { basename } from 'node:path'
import { io } from './io.ts'

/** Returns the arguments after `grapevine start` in the command line of the first process, if that process runs a node. */
export function containerStartArguments(): string[] | undefined {
  const words = firstCommandLine()
  const program = words.findIndex(word => /^grapevine(\.js)?$/.test(basename(word)))
  return program !== -1 && words[program + 1] === 'start' ? words.slice(program + 2) : undefined
}

/** Returns the file that `GRAPEVINE_DEFAULT_CONFIG` names, if it exists. The image sets that variable, whether or not a file is mounted. */
export function defaultConfigFile(): string | undefined {
  const file = io().env['GRAPEVINE_DEFAULT_CONFIG']
  return file !== undefined && existsSync(file) ? file : undefined
}

function firstCommandLine(): string[] {
  try {
    return readFileSync('/proc/1/cmdline', 'utf8').split('\0').slice(0, -1)
  } catch {
    // Only Linux has this file, and it may hide the processes of other users.
    return []
  }
}
