import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { run } from '../../cli/main.ts'

export const grapevine = join(import.meta.dirname, '..', '..', 'bin', 'grapevine.js')

export interface CliResult {
  readonly code: number | null
  readonly stdout: string
  readonly stderr: string
}

/** Returns the environment for a child process, without the developer's GRAPEVINE_ variables. */
export function cleanEnvironment(): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('GRAPEVINE_')))
}

/** Runs a command in this process. */
export async function runCli(
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
  input = '',
): Promise<CliResult> {
  let stdout = ''
  let stderr = ''
  const code = await run(args, {
    stdin: Readable.from([input], { objectMode: false }),
    stdout: { write: text => (stdout += text) },
    stderr: { write: text => (stderr += text) },
    env: { ...cleanEnvironment(), ...env },
  })
  return { code, stdout, stderr }
}

/**
 * Runs a command in a new process, which costs about a CPU second, and waits for it to exit. Use it to test the process itself, and for
 * commands that start nodes, keep signal handlers installed or would block the test's event loop.
 */
export function spawnCli(
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Promise<CliResult> {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, [grapevine, ...args], { env: { ...cleanEnvironment(), ...env } })
    let stdout = ''
    let stderr = ''
    child.stdout.setEncoding('utf8').on('data', (text: string) => (stdout += text))
    child.stderr.setEncoding('utf8').on('data', (text: string) => (stderr += text))
    child.once('error', reject)
    child.once('close', code => resolve({ code, stdout, stderr }))
  })
}
