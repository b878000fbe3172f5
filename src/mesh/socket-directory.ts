import { mkdir, open, rm, type FileHandle } from 'node:fs/promises'
import { join } from 'node:path'

/** Maximum length of a Unix socket path on Linux. Longer paths are truncated or rejected. */
const PATH_BYTES_MAX = 107

/** A directory of Unix sockets. A socket whose full path is too long is addressed through `/proc/self/fd`. */
export class SocketDirectory {
  readonly #path: string
  readonly #handle: FileHandle

  private constructor(path: string, handle: FileHandle) {
    this.#path = path
    this.#handle = handle
  }

  /** Opens the directory, creating it with owner-only permissions if it is missing. */
  static async open(path: string): Promise<SocketDirectory> {
    await mkdir(path, { recursive: true, mode: 0o700 })
    return new SocketDirectory(path, await open(path))
  }

  /** Returns the path to listen on or connect to. `name` is at most 64 bytes. */
  socket(name: string): string {
    const path = join(this.#path, name)
    return Buffer.byteLength(path) <= PATH_BYTES_MAX ? path : `/proc/self/fd/${this.#handle.fd}/${name}`
  }

  /** Removes a stale socket, such as one left by a killed process. */
  async remove(name: string): Promise<void> {
    await rm(join(this.#path, name), { force: true })
  }

  async close(): Promise<void> {
    await this.#handle.close()
  }
}
