import { existsSync } from 'node:fs'
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { errorMessage, systemErrorCode } from '../../core/errors.ts'
import { numberOf, parseLog, sortedLogs, type LogContent } from './level-log.ts'
import { Manifest } from './salvage/level-manifest.ts'

/**
 * Looks for corruption that LevelDB would skip silently, losing batches. Reads the manifest and the logs that LevelDB would
 * replay. A torn write at the end of the last log is normal after a crash and is not reported.
 *
 * `files` lists the entries of `dir`. Returns a description of the damage, or undefined if there is none.
 * Rejects if a file exists but cannot be read, because LevelDB would skip an unreadable log and then delete it.
 */
export async function findLogDamage(
  dir: string,
  manifest: string,
  files: readonly string[],
): Promise<string | undefined> {
  const edits = await readLog(dir, manifest)
  if (edits === undefined) return undefined // LevelDB reports a missing manifest itself
  if (edits.brokenAt !== undefined && !edits.isTorn) return damaged(manifest, edits.brokenAt)
  const { logNumber: oldest, lastSequence } = new Manifest(edits.writes)
  const oldestFile = `${String(oldest).padStart(6, '0')}.log`
  if (oldest > 0 && !existsSync(join(dir, oldestFile))) return `its file ${oldestFile} is missing`
  const logs = sortedLogs(files).filter(file => numberOf(file) >= oldest)
  let tornBefore: string | undefined
  // LevelDB numbers operations consecutively, so a log that starts above this number follows lost writes.
  let nextSequence = lastSequence + 1
  for (const file of logs) {
    const log = await readLog(dir, file)
    if (log === undefined) {
      nextSequence = Infinity
      continue
    }
    // A torn log counts as damage if a later log has writes, because LevelDB would replay those without the lost ones.
    if (tornBefore !== undefined && log.writes.length > 0) return tornBefore
    const [first] = log.writes
    if (first !== undefined) {
      if (numberOf(file) > oldest && sequencesOf(first).from > nextSequence)
        return `writes are missing before its file ${file}`
      nextSequence = sequencesOf(log.writes.at(-1) ?? first).next
    }
    if (log.brokenAt === undefined) continue
    if (!log.isTorn) return damaged(file, log.brokenAt)
    tornBefore ??= damaged(file, log.brokenAt)
  }
  return undefined
}

/** True if the newest log ends in an incomplete write, which opening the database discards. Never rejects. */
export async function hasTornLog(dir: string): Promise<boolean> {
  const newest = sortedLogs(await readdir(dir).catch(() => [])).at(-1)
  if (newest === undefined) return false
  return (await readLog(dir, newest).catch(() => undefined))?.brokenAt !== undefined
}

function damaged(file: string, offset: number): string {
  return `its file ${file} has invalid data from byte ${offset} on`
}

/** Reads a write's header: the sequence number of its first operation (8 bytes) and its operation count (4). */
function sequencesOf(fragments: readonly Uint8Array[]): { from: number; next: number } {
  const header = Buffer.concat(fragments, 12)
  const from = Number(header.readBigUInt64LE(0))
  return { from, next: from + header.readUInt32LE(8) }
}

/** Parses a log file. Returns undefined if it is missing, as when the process that has the store open has just removed it. */
async function readLog(dir: string, file: string): Promise<LogContent | undefined> {
  try {
    return parseLog(await readFile(join(dir, file)))
  } catch (error) {
    if (systemErrorCode(error) === 'ENOENT') return undefined
    throw new Error(`cannot read its file ${file}: ${errorMessage(error)}`, { cause: error })
  }
}
