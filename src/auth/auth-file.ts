/** Reads authentication files. Size limits, a heap budget and parsing in slices keep a large file from aborting or stalling a node. */
import type { Hash } from 'node:crypto'
import { readFile, stat } from 'node:fs/promises'
import { setImmediate } from 'node:timers/promises'
import { decodeText } from '../../core/decode-text.ts'
import { errorMessage, GrapevineError, systemErrorCode } from '../../core/errors.ts'
import { freeHeapBytes } from '../system/free-heap.ts'

const MIB = 1024 * 1024
/** Size limit for password, SCRAM and ACL files, enough for about 400,000 users. */
export const LINE_FILE_BYTES_MAX = 64 * MIB
/** Limit for keys, key sets and CA bundles. */
export const KEY_FILE_BYTES_MAX = 4 * MIB
/** Fits the longest user name or topic that MQTT allows, with room for a hash. */
const LINE_LENGTH_MAX = 70_000
/** Estimated heap that one parsed line occupies, excluding `LEVEL_HEAP_BYTES` per topic level. */
const ENTRY_HEAP_BYTES = 500
const LEVEL_HEAP_BYTES = 40
/** Minimum heap budget for loading a file, because uncollected garbage can make the heap look full. */
const HEAP_BUDGET_MIN = 16 * MIB
/** Characters parsed before yielding to the event loop. A long stall could let the node's lease expire. */
const SLICE_LENGTH = 64 * 1024

/** A file with one user or ACL rule per line. */
export interface AuthFile {
  readonly path: string
  /** Description for error messages, such as "the SCRAM verifiers". */
  readonly what: string
  /** The configuration key that names the file. */
  readonly key: string
  /** A hash that the reader updates with the file's entries, so that nodes can compare their files. */
  readonly digest?: Hash | undefined
  /** Begins a comment line; `#` by default. */
  readonly commentPrefix?: string
  /** Called with each trimmed comment. Comments are not part of `digest`. */
  readonly onComment?: ((text: string) => void) | undefined
}

/** Reads a regular file of at most `bytesMax` bytes. The caller adds the path to any error. */
export async function readLimitedFile(path: string, bytesMax: number): Promise<Buffer> {
  const stats = await stat(path).catch((error: unknown) => {
    throw systemErrorCode(error) === 'ENOENT' ? new Error('there is no such file', { cause: error }) : error
  })
  if (!stats.isFile()) throw new Error('it is not a regular file')
  if (stats.size > bytesMax) throw new Error(`it is larger than the limit of ${bytesMax / MIB} MiB`)
  return readFile(path)
}

/**
 * Calls `visit` with each trimmed line and its number, skipping empty lines and comments. Rejects with AUTH_FILE_INVALID if the file
 * is unreadable, is too large, has an overlong line, or is unlikely to fit into the free heap. `visit` can charge the heap budget with
 * `spend`.
 */
export async function forEachAuthLine(
  file: AuthFile,
  visit: (text: string, number: number, spend: (heapBytes: number) => void) => void,
): Promise<void> {
  const budget = Math.max(HEAP_BUDGET_MIN, freeHeapBytes())
  let spent = 0
  const spend = (bytes: number): void => {
    spent += bytes
    if (spent <= budget) return
    const reason = `it needs more than the ${Math.floor(budget / MIB)} MiB of heap that are free (raise the limit with NODE_OPTIONS=--max-old-space-size=MIB)`
    throw unreadable(file, reason)
  }
  const contents = await contentsOf(file, spend)
  // Nodes of different releases compare this digest, so its input must stay the JSON array `[key, ...lines]`.
  file.digest?.update(`[${JSON.stringify(file.key)}`)
  for (let start = 0, number = 1, yieldAt = SLICE_LENGTH; start < contents.length; number++) {
    const newline = contents.indexOf('\n', start)
    const end = newline === -1 ? contents.length : newline
    const text = contents.slice(start, end).trim()
    start = end + 1
    if (text.startsWith(file.commentPrefix ?? '#')) file.onComment?.(text)
    else if (text !== '') {
      if (text.length > LINE_LENGTH_MAX)
        throw lineError(file, number, `the line is longer than ${LINE_LENGTH_MAX} characters`)
      spend(ENTRY_HEAP_BYTES + LEVEL_HEAP_BYTES * text.split('/').length)
      file.digest?.update(`,${JSON.stringify(text)}`)
      visit(text, number, spend)
    }
    if (start < yieldAt) continue
    yieldAt = start + SLICE_LENGTH
    await setImmediate()
  }
  file.digest?.update(']')
}

/** Reads a file with one user per line. `parse` returns a line's user and entry, or an error message that quotes no secret. */
export async function readUsers<Entry>(
  file: AuthFile,
  parse: (text: string) => readonly [username: string, entry: Entry] | string,
): Promise<ReadonlyMap<string, Entry>> {
  const entries = new Map<string, Entry>()
  const lineOf = new Map<string, number>()
  await forEachAuthLine(file, (text, number) => {
    const parsed = parse(text)
    if (typeof parsed === 'string') throw lineError(file, number, parsed)
    const [username, entry] = parsed
    const earlier = lineOf.get(username)
    if (earlier !== undefined) throw lineError(file, number, `the user is on line ${earlier} already`)
    lineOf.set(username, number)
    entries.set(username, entry)
  })
  return entries
}

/** The error for an invalid line. `fault` must not quote secrets. */
export function lineError({ path }: AuthFile, line: number, fault: string): GrapevineError {
  return new GrapevineError(
    'AUTH_FILE_INVALID',
    `${path} line ${line}: ${fault}; the file is not used until the line is corrected`,
  )
}

async function contentsOf(file: AuthFile, spend: (heapBytes: number) => void): Promise<string> {
  try {
    const bytes = await readLimitedFile(file.path, LINE_FILE_BYTES_MAX)
    // Charge the heap budget two bytes per file byte for the decoded text, plus an allowance for converting each CR to LF.
    spend(2 * bytes.length)
    for (let at = bytes.indexOf(0x0d); at !== -1; at = bytes.indexOf(0x0d, at + 1)) spend(100)
    return decodeText(bytes)
  } catch (error) {
    throw error instanceof GrapevineError ? error : unreadable(file, errorMessage(error), error)
  }
}

function unreadable({ path, what, key }: AuthFile, reason: string, cause?: unknown): GrapevineError {
  const message = `cannot read ${what} ${path}: ${reason}; correct ${key} or the file`
  return new GrapevineError('AUTH_FILE_INVALID', message, { cause })
}
