import { mkdir, readdir, readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { getHeapStatistics } from 'node:v8'
import { isMainThread } from 'node:worker_threads'
import { Level } from 'level'
import { errorMessage, GrapevineError, systemErrorCode } from '../../core/errors.ts'
import type { StorePage } from '../../core/ports/storage/store.ts'
import { findLogDamage } from './level-log-check.ts'
import { openFilesFor } from './open-tables.ts'
import { WRITE_BUFFER_BYTES } from './write-buffer.ts'

/**
 * Files that show that a LevelDB may have been written to. MANIFEST-000001 does not: LevelDB creates it before CURRENT, and replaces it
 * with another manifest and a log before the first write.
 */
const LEVEL_FILE = /^(MANIFEST-(?!000001$)\d+|\d+\.(ldb|sst|log))$/

/** Keys are UTF-8, values bytes. The types of `level` omit these methods, which only its Node.js implementation has. */
export type LevelDatabase = Level<string, Uint8Array> & {
  compactRange(from: string, to: string): Promise<void>
  getProperty(name: string): string
}

/** True if this thread opens databases in multithreading mode, which lets worker threads that also use that mode share them. */
export const isSharedWithThreads = isMainThread
const opened = new Map<string, LevelDatabase>()

/**
 * Opens the database in `dir`, an absolute path, creating what is missing. Throws `GrapevineError` DATA_DIR_LOCKED,
 * DATA_DIR_UNWRITABLE or STORE_CORRUPT.
 */
export async function openLevel(dir: string, writeBufferBytes = WRITE_BUFFER_BYTES): Promise<LevelDatabase> {
  // LevelDB would create the directory with the permissions of the umask.
  const damage = await mkdir(dir, { recursive: true, mode: 0o700 })
    .then(() => findDamage(dir))
    .catch((error: unknown) => {
      throw unwritable(dir, errorMessage(error), error)
    })
  if (damage !== undefined) throw corrupt(dir, damage)
  if (isOpenHere(dir)) throw locked(dir)
  // Constructed only after the check, because it opens itself automatically.
  const database = new Level<string, Uint8Array>(dir, {
    keyEncoding: 'utf8',
    valueEncoding: 'view',
    multithreading: isSharedWithThreads,
    writeBufferSize: writeBufferBytes,
    maxOpenFiles: openFilesFor(getHeapStatistics().heap_size_limit),
  }) as LevelDatabase
  opened.set(dir, database)
  database.once('closed', () => opened.delete(dir))
  try {
    await database.open()
    return database
  } catch (error) {
    const reason = unwrap(error)
    const code = systemErrorCode(reason)
    if (code === 'LEVEL_LOCKED') throw locked(dir, error)
    if (code === 'LEVEL_CORRUPTION') throw corrupt(dir, errorMessage(reason), error)
    throw unwritable(dir, errorMessage(reason), error)
  }
}

/** Throws DATA_DIR_LOCKED if any process has the database open. Reads none of its files. */
export async function assertUnlocked(dir: string): Promise<void> {
  if (isOpenHere(dir)) throw locked(dir)
  // These options make every opening fail, but only after LevelDB has tried the lock.
  await new Level(dir, { createIfMissing: false, errorIfExists: true }).open().catch((error: unknown) => {
    if (systemErrorCode(unwrap(error)) === 'LEVEL_LOCKED') throw locked(dir, error)
  })
}

function isOpenHere(dir: string): boolean {
  return (opened.get(dir)?.status ?? 'closed') !== 'closed'
}

/**
 * Returns an id that changes whenever any program opens the database in `dir`, because LevelDB then replaces the file
 * CURRENT. A copy of the directory yields another id. Undefined if there is no database.
 */
export async function lastOpening(dir: string): Promise<string | undefined> {
  const file = join(dir, 'CURRENT')
  try {
    const { ino, mtimeNs, birthtimeNs } = await stat(file, { bigint: true })
    return [(await readFile(file, 'latin1')).trim(), ino, mtimeNs, birthtimeNs].join(' ')
  } catch {
    return undefined
  }
}

/** Implements `Store.page`. Another thread evaluates this function's source text, so it must not refer to module scope. */
export async function readPage(
  database: Level<string, Uint8Array>,
  from: string,
  to: string,
  max: number,
): Promise<StorePage> {
  const bytesMax = 256 * 1024
  // A closed iterator keeps a native copy of its last read, and the capacity for it, until a major garbage collection, so a scan could hold
  // much of the store in memory. Reads are therefore small, and the last one of a full page takes a single row.
  const rowsPerRead = 256
  const iterator = database.iterator({ gte: from, lt: to, highWaterMarkBytes: bytesMax })
  try {
    const page: [string, Uint8Array][] = []
    for (let bytes = 0; page.length < max - 1 && bytes < bytesMax;) {
      const rows = await iterator.nextv(Math.min(max - 1 - page.length, rowsPerRead))
      if (rows.length === 0) return page
      for (const [key, value] of rows) bytes += key.length + value.length
      page.push(...rows)
    }
    page.push(...(await iterator.nextv(1)))
    return page
  } finally {
    await iterator.close()
  }
}

/** Maps a read error to STORE_CORRUPT if LevelDB reports corruption; returns other errors unchanged. */
export function levelReadError(dir: string, error: unknown): unknown {
  return isCorruption(error) ? corrupt(dir, errorMessage(unwrap(error)), error) : error
}

export function isCorruption(error: unknown): boolean {
  return systemErrorCode(unwrap(error)) === 'LEVEL_CORRUPTION'
}

/** Returns LevelDB's own error, which abstract-level may have wrapped. */
function unwrap(error: unknown): unknown {
  return error instanceof Error && error.cause !== undefined ? error.cause : error
}

/**
 * Detects corruption that LevelDB does not report as such. Without CURRENT, LevelDB would create a new database and delete the old
 * table files. LevelDB reports a missing manifest as an I/O error, and it skips corrupt log records.
 */
async function findDamage(dir: string): Promise<string | undefined> {
  // A missing or unreadable directory is not damage: LevelDB creates the former and reports the latter.
  const files = await readdir(dir).catch((): string[] => [])
  if (!files.includes('CURRENT')) {
    return files.some(file => LEVEL_FILE.test(file)) ? 'its file CURRENT is missing' : undefined
  }
  const current = await readFile(join(dir, 'CURRENT'), 'latin1').catch(() => undefined)
  if (current === undefined) return undefined
  const manifest = current.slice(0, -1)
  if (!current.endsWith('\n') || !files.includes(manifest)) {
    return 'its file CURRENT does not name an existing manifest'
  }
  return findLogDamage(dir, manifest, files)
}

function locked(dir: string, cause?: unknown): GrapevineError {
  return new GrapevineError(
    'DATA_DIR_LOCKED',
    `${dir} is open in another process, so this one cannot use it; stop that process or choose another data directory`,
    { cause },
  )
}

export function unwritable(dir: string, reason: string, cause: unknown): GrapevineError {
  return new GrapevineError(
    'DATA_DIR_UNWRITABLE',
    `the store in ${dir} cannot be opened (${reason}); ` +
      'check the path, permissions and free space, or choose another data directory',
    { cause },
  )
}

export function corrupt(dir: string, reason: string, cause?: unknown): GrapevineError {
  return new GrapevineError(
    'STORE_CORRUPT',
    `the store in ${dir} is corrupt (${reason}), so its data cannot be trusted; ` +
      'restore the directory from a backup, or move it away to start empty',
    { cause },
  )
}
