import { stat } from 'node:fs/promises'
import { decodeText } from '../../../core/decode-text.ts'
import { readBounded } from '../read-bounded.ts'

const BYTES_MAX = 16 * 1024 * 1024

/** Reads a file that a directive names. Returns undefined if that fails, because the converter may run on another machine. */
export async function readText(path: string): Promise<string | undefined> {
  try {
    const bytes = (await stat(path)).isFile() ? await readBounded(path, BYTES_MAX) : undefined
    return bytes && decodeText(bytes)
  } catch {
    return undefined
  }
}
