/** A private directory for the Unix sockets that connect the processes of one node or `dev` cluster. */
import { hash } from 'node:crypto'
import { mkdtemp, open, readdir, rm, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { errorMessage, GrapevineError } from '../../core/errors.ts'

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
  const [preferred, fallback] = await prefixesFor(dataDir)
  const path = await mkdtemp(preferred)
    .catch(() => mkdtemp(fallback))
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

/** Removes the socket directories that killed processes of this node have left. Call it only while the node holds the lock on its store. */
export async function removeStaleRuntimeDirectories(dataDir: string, own: RuntimeDirectory): Promise<void> {
  for (const prefix of await prefixesFor(dataDir))
    for (const name of await readdir(dirname(prefix)).catch(() => [])) {
      const path = join(dirname(prefix), name)
      if (path.startsWith(prefix) && path !== own.path) await rm(path, { recursive: true, force: true })
    }
}

/** The data directory is identified by its inode, because containers that share a temporary directory may use the same path. */
async function prefixesFor(dataDir: string): Promise<[preferred: string, fallback: string]> {
  const { dev, ino } = await stat(dataDir, { bigint: true })
  const id = hash('sha256', `${dev}/${ino}`, 'base64url').slice(0, 8)
  return [resolve(tmpdir(), `grapevine-${id}-`), resolve(dataDir, 'sockets-')]
}
