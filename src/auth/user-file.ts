import { randomBytes } from 'node:crypto'
import type { Stats } from 'node:fs'
import { chmod, chown, realpath, rename, rm, stat, writeFile } from 'node:fs/promises'
import { decodeText } from '../../core/decode-text.ts'
import { errorMessage, GrapevineError, systemErrorCode } from '../../core/errors.ts'
import { LINE_FILE_BYTES_MAX, readLimitedFile } from './auth-file.ts'

/** Separates a SCRAM verifier from its user name, which may itself contain colons. */
export const SCRAM_SEPARATOR = ':SCRAM-SHA-256$'

/**
 * Parses the line of a SCRAM file that holds `ScramOptions.probeSecret`; undefined for any other line. The line is a
 * comment, so that older releases accept the file.
 */
export function probeSecretOf(line: string): Uint8Array | undefined {
  const hex = /^# unknown-user-secret: ([0-9a-f]{64})$/.exec(line.trim())?.[1]
  return hex === undefined ? undefined : Buffer.from(hex, 'hex')
}

/**
 * Replaces or appends the user's line in a password or SCRAM file; an undefined `line` removes it. Other entries and
 * comments are kept. The file is replaced atomically; if it did not exist, it gets mode 0600. Returns whether the user existed.
 *
 * Writing a SCRAM verifier also adds the secret for deriving unknown users' salts, if the file has none.
 */
export async function changeUser(file: string, username: string, line: string | undefined): Promise<boolean> {
  try {
    const path = await realpath(file).catch((error: unknown) => {
      if (systemErrorCode(error) === 'ENOENT' && line !== undefined) return file
      throw error
    })
    const before = await stat(path).catch(() => undefined)
    const lines =
      before === undefined ? [] : decodeText(await readLimitedFile(path, LINE_FILE_BYTES_MAX)).split('\n')
    if (
      line !== undefined &&
      lines.some(
        other => isEntry(other) && other.includes(SCRAM_SEPARATOR) !== line.includes(SCRAM_SEPARATOR),
      )
    )
      throw new Error(
        'it has entries of the other kind; passwords and SCRAM verifiers (--scram) are two files',
      )
    const index = lines.findIndex(other => userOf(other) === username)
    if (index === -1 && line === undefined) return false
    while (lines.at(-1)?.trim() === '') lines.pop()
    if (line === undefined) lines.splice(index, 1)
    else if (index === -1) lines.push(line)
    else lines[index] = line
    if (line?.includes(SCRAM_SEPARATOR) === true && lines.every(other => probeSecretOf(other) === undefined))
      lines.push(`# unknown-user-secret: ${randomBytes(32).toString('hex')}`)
    await replaceFile(path, lines.map(text => `${text}\n`).join(''), before)
    return index !== -1
  } catch (error) {
    const reason = systemErrorCode(error) === 'ENOENT' ? 'there is no such file' : errorMessage(error)
    throw new GrapevineError('AUTH_FILE_INVALID', `${file} stays as it is: ${reason}`, { cause: error })
  }
}

function isEntry(line: string): boolean {
  const text = line.trim()
  return text !== '' && !text.startsWith('#')
}

function userOf(line: string): string | undefined {
  if (!isEntry(line)) return undefined
  const mark = line.lastIndexOf(SCRAM_SEPARATOR)
  const end = mark === -1 ? line.indexOf(':') : mark
  return end === -1 ? undefined : line.slice(0, end).trim()
}

async function replaceFile(path: string, text: string, before: Stats | undefined): Promise<void> {
  const next = `${path}.new`
  try {
    await writeFile(next, text, { mode: 0o600, flag: 'wx' })
    if (before !== undefined) {
      await chown(next, before.uid, before.gid)
      await chmod(next, before.mode & 0o777)
    }
    await rename(next, path)
  } catch (error) {
    if (systemErrorCode(error) === 'EEXIST')
      throw new Error(
        `${next} exists: another edit is in progress or was interrupted; if none is running, remove that file`,
        { cause: error },
      )
    await rm(next, { force: true })
    throw error
  }
}
