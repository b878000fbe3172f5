/** A private directory for the Unix sockets that connect the processes of one node or `dev` cluster. */
import { mkdtemp, open, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, join, resolve } from 'node:path'
import { errorMessage, GrapevineError } from '../../core/errors.ts'

const FALLBACK_PREFIX = 'sockets-'
/** A socket path may have 103 bytes on macOS and 107 on Linux; this leaves room for a short socket name such as `.coordination`. */
const PATH_BYTES_MAX = 80

export interface RuntimeDirectory {
  readonly path: string
  /** `path`, or on Linux a shorter alias if `path` is too long for a socket address. Valid until `remove` or this process's exit. */
  readonly shortPath: string
  remove(): Promise<void>
}

/**
 * Creates the directory, with mode 0700, in the system's temporary directory, or else in `dataDir`. Rejects with
 * DATA_DIR_UNWRITABLE if both fail.
 */
export async function createRuntimeDirectory(dataDir: string): Promise<RuntimeDirectory> {
  const path = await mkdtemp(resolve(tmpdir(), 'grapevine-'))
    .catch(() => mkdtemp(resolve(dataDir, FALLBACK_PREFIX)))
    .catch((error: unknown) => {
      throw new GrapevineError(
        'DATA_DIR_UNWRITABLE',
        `cannot create a directory for the workers' sockets in ${tmpdir()} or ${dataDir} (${errorMessage(error)}); set TMPDIR to a writable directory`,
        { cause: error },
      )
    })
  const isTooLong = Buffer.byteLength(path) > PATH_BYTES_MAX && process.platform === 'linux'
  const handle = isTooLong ? await open(path) : undefined
  return {
    path,
    shortPath: handle === undefined ? path : `/proc/${process.pid}/fd/${handle.fd}`,
    remove: async () => {
      await handle?.close()
      await rm(path, { recursive: true, force: true })
    },
  }
}

/** Removes socket directories left in `dataDir` by killed processes. Call it only while this node holds the lock on its local store. */
export async function removeStaleRuntimeDirectories(dataDir: string, own: RuntimeDirectory): Promise<void> {
  for (const name of await readdir(dataDir)) {
    if (name.startsWith(FALLBACK_PREFIX) && name !== basename(own.path))
      await rm(join(dataDir, name), { recursive: true, force: true })
  }
}
