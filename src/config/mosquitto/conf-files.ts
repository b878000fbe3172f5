/** Reads a `mosquitto.conf` and the files of its `include_dir` lines. */
import { readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { errorMessage, GrapevineError } from '../../../core/errors.ts'
import { readBounded } from '../read-bounded.ts'

/** Limit for the main file and all included files together. */
export const CONF_BYTES_MAX = 1024 * 1024

export interface ConfLine {
  /** Line number, starting at 1. */
  readonly line: number
  readonly text: string
  /** For an `include_dir` line of the main file: the files that it includes. */
  readonly included?: readonly ConfFile[]
}

export interface ConfFile {
  readonly file: string
  readonly lines: readonly ConfLine[]
}

/** Throws CONFIG_FILE_UNREADABLE, even for a missing `include_dir`, whose files might restrict access. */
export async function readConf(file: string): Promise<ConfFile> {
  let bytesLeft = CONF_BYTES_MAX
  const read = async (path: string): Promise<ConfFile> => {
    const bytes = await readBounded(path, bytesLeft)
    if (bytes === undefined)
      throw new Error(`${path} exceeds the limit of 1 MiB for a mosquitto.conf and its included files`)
    // Each file counts as at least 256 bytes, which also limits the number of empty files that are read.
    bytesLeft -= Math.max(bytes.length, 256)
    if (bytesLeft < 0 && bytes.length === 0) throw new Error('too many files are included')
    return splitLines(path, bytes)
  }
  const main = await read(file).catch((error: unknown) => unreadable(`cannot read ${file}`, error))
  const lines: ConfLine[] = []
  for (const line of main.lines) {
    const directory = /^ *include_dir (.*)$/su.exec(line.text)?.[1]?.trim() ?? ''
    if (directory === '') {
      lines.push(line)
      continue
    }
    const included: ConfFile[] = []
    try {
      for (const path of await confFilesIn(directory)) {
        if (!(await stat(path)).isFile()) throw new Error(`${path} is not a regular file`)
        included.push(await read(path))
      }
    } catch (error) {
      unreadable(`${file} line ${line.line}: include_dir: cannot read the included files`, error)
    }
    lines.push({ ...line, included })
  }
  return { file, lines }
}

/** Only LF ends a line, as in Mosquitto. Bytes that are not UTF-8 become U+FFFD, which the parser accepts in comment lines only. */
export function splitLines(file: string, bytes: Uint8Array): ConfFile {
  const texts = new TextDecoder().decode(bytes).split('\n')
  return { file, lines: texts.flatMap((text, index) => (text === '' ? [] : { line: index + 1, text })) }
}

/** Lists the `.conf` files in Mosquitto's order: by letter, then upper case first (Ab.conf, aa.conf, B.conf). */
async function confFilesIn(directory: string): Promise<string[]> {
  const names = (await readdir(directory)).filter(name => name.endsWith('.conf') && name !== '.conf')
  const sortKey = (name: string): Buffer =>
    Buffer.from(
      [...Buffer.from(name)].flatMap(byte => [byte >= 0x61 && byte <= 0x7a ? byte - 0x20 : byte, byte]),
    )
  return names.sort((a, b) => Buffer.compare(sortKey(a), sortKey(b))).map(name => join(directory, name))
}

function unreadable(what: string, cause: unknown): never {
  throw new GrapevineError('CONFIG_FILE_UNREADABLE', `${what}: ${errorMessage(cause)}`, { cause })
}
