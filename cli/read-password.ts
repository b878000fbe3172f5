import { buffer } from 'node:stream/consumers'
import { decodeText } from '../core/decode-text.ts'
import { errorMessage } from '../core/errors.ts'
import { InterruptedError, UsageError } from './errors.ts'
import { io } from './io.ts'

/** Prompts twice without echo on a terminal; otherwise reads the first line of standard input. */
export async function readPassword(username: string): Promise<string> {
  const password = io().stdin.isTTY ? await askTwice(username) : await firstLine()
  if (password === '') throw new UsageError('the password is empty')
  return password
}

async function askTwice(username: string): Promise<string> {
  const password = await ask(`password for ${username}:`)
  if ((await ask('repeat the password:')) !== password)
    throw new Error('the passwords do not match; nothing was changed')
  return password
}

async function ask(message: string): Promise<string> {
  const { default: prompt } = await import('@inquirer/password')
  // Only the real process has a terminal, and its stderr is a stream.
  const streams = { input: io().stdin, output: io().stderr as NodeJS.WritableStream }
  try {
    return await prompt({ message, theme: { shortcuts: { toggleMask: null } } }, streams)
  } catch (error) {
    throw error instanceof Error && error.name === 'ExitPromptError' ? new InterruptedError() : error
  }
}

async function firstLine(): Promise<string> {
  const bytes = await buffer(io().stdin)
  try {
    return decodeText(bytes).split('\n', 1)[0] ?? ''
  } catch (error) {
    throw new UsageError(`cannot read the password from standard input: ${errorMessage(error)}`)
  }
}
