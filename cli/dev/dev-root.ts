import { mkdir, readdir } from 'node:fs/promises'
import { errorMessage, foreignDataDir, GrapevineError, systemErrorCode } from '../../core/errors.ts'
import { readMarker, removeMarkedDir, writeMarker } from '../../src/node/data-dir.ts'
import { lockDirectory, type DirectoryLock } from './directory-lock.ts'

/** Creates and locks a `dev` cluster's data directory. Throws DATA_DIR_LOCKED if another `dev` uses it, or DATA_DIR_UNWRITABLE. */
export async function lockDevRoot(path: string): Promise<DirectoryLock> {
  let lock: DirectoryLock | undefined
  try {
    await mkdir(path, { recursive: true })
    lock = await lockDirectory(path)
  } catch (error) {
    throw new GrapevineError(
      'DATA_DIR_UNWRITABLE',
      `the data directory ${path} cannot be used (${systemErrorCode(error) ?? errorMessage(error)}); choose another with --data-dir`,
      { cause: error },
    )
  }
  if (lock === undefined) {
    throw new GrapevineError(
      'DATA_DIR_LOCKED',
      `another grapevine dev uses ${path}; stop it, or start this one with a different --data-dir, --port and --admin-port`,
    )
  }
  return lock
}

/** Marks the directory as `dev` data, emptying it first if `fresh`. Throws DATA_DIR_FOREIGN if it has other data. */
export async function claimDevRoot(path: string, coordination: string, fresh: boolean): Promise<void> {
  const marker = await readMarker(path)
  if (marker !== undefined && marker['kind'] !== 'dev')
    throw foreign(`${path} holds the data of a single node, not of grapevine dev`)
  if (fresh) await removeMarkedDir(path)
  if (fresh || marker === undefined) {
    const entries = await readdir(path).catch(() => [])
    if (entries.length > 0) throw foreign(`${path} is not empty and was not created by grapevine dev`)
    await writeMarker(path, { kind: 'dev', coordination })
    return
  }
  if (marker['coordination'] !== coordination) {
    throw foreign(
      `${path} holds a mesh with coordination ${String(marker['coordination'])}, not ${coordination}`,
    )
  }
}

function foreign(what: string): GrapevineError {
  return foreignDataDir(`${what}; choose another with --data-dir, or move it away`)
}
