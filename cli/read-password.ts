import { createInterface } from 'node:readline/promises'
import { Writable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { decodeText } from '../core/decode-text.ts'
import { errorMessage } from '../core/errors.ts'
import { UsageError } from './errors.ts'
import { io } from './io.ts'

/** Prompts twice without echo on a terminal; otherwise reads the first line of standard input. */
export async function readPassword(username: string): Promise<string> {
  const password = io().stdin.isTTY ? await askTwice(username) : await firstLine()
  if (password === '') throw new UsageError('the password is empty')
  return password
}

async function askTwice(username: string): Promise<string> {
  const silence = new Writable({ write: (_chunk, _encoding, done) => done() })
  const terminal = createInterface({ input: io().stdin, output: silence, terminal: true })
  const gone = new Promise<never>((_resolve, reject) => {
    terminal.once('close', () => reject(new Error('nothing was changed')))
  })
  const ask = async (question: string): Promise<string> => {
    io().stderr.write(question)
    const answer = await Promise.race([terminal.question(''), gone])
    io().stderr.write('\n')
    return answer
  }
  try {
    const password = await ask(`password for ${username}: `)
    if ((await ask('repeat the password: ')) !== password)
      throw new Error('the passwords do not match; nothing was changed')
    return password
  } finally {
    gone.catch(() => undefined)
    terminal.close()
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
