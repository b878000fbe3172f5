/** An ext4 file system in an image file, whose power can be cut. It needs root, loop devices and `xfs_io`. */
import { execFile } from 'node:child_process'
import { mkdir, rm, truncate, writeFile } from 'node:fs/promises'
import { promisify } from 'node:util'

const run = promisify(execFile)

export class LoopDisk {
  readonly path: string
  readonly #image: string

  private constructor(path: string) {
    this.path = path
    this.#image = `${path}.img`
  }

  /** Mounts an empty disk at `path`. The image is sparse. */
  static async create(path: string, bytes: number): Promise<LoopDisk> {
    const disk = new LoopDisk(path)
    await mkdir(path)
    await writeFile(disk.#image, '')
    await truncate(disk.#image, bytes)
    await run('mkfs.ext4', ['-q', disk.#image])
    await disk.#mount()
    return disk
  }

  /** Discards everything that has not been synced, and fails all further access until `restorePower`. */
  async cutPower(): Promise<void> {
    // Without a mount at this path, the shutdown would hit the file system that holds the image.
    await run('mountpoint', ['-q', this.path])
    await run('xfs_io', ['-x', '-c', 'shutdown', this.path])
  }

  async restorePower(): Promise<void> {
    await run('umount', ['--lazy', this.path])
    await this.#mount()
  }

  async remove(): Promise<void> {
    await run('umount', ['--lazy', this.path])
    await rm(this.#image)
  }

  async #mount(): Promise<void> {
    // A new device, because another mount namespace may still hold the former one, with its dead file system.
    const device = (await run('losetup', ['--find', '--show', this.#image])).stdout.trim()
    // The device is detached only when it is no longer mounted.
    await run('mount', [device, this.path]).finally(() => run('losetup', ['--detach', device]))
  }
}
