import { existsSync, statSync } from 'node:fs'
import { chmod, mkdir, open, readdir, rename, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { GrapevineError } from '../../core/errors.ts'
import { setupFailed } from '../errors.ts'
import { lockDirectory } from '../dev/directory-lock.ts'
import { CONFIG_FILE } from './node-files.ts'

/**
 * The directory that `init` or `join` fills. The configuration is written first, as a draft, and gets its name last. A node therefore
 * never starts from an incomplete directory, and the draft tells a repeated command that the other files are its own and were never
 * used. Renaming a whole directory into place would fail for a mount point, and under a parent such as /etc.
 */
export class NodeDirectory {
  readonly #path: string
  readonly #draft: string

  constructor(path: string, command: 'init' | 'join') {
    this.#path = path
    this.#draft = join(path, `unfinished-${command}`)
  }

  /** True if the same command began here and has not finished. */
  get isUnfinished(): boolean {
    return existsSync(this.#draft)
  }

  /** Throws SETUP_FAILED unless the directory is missing, empty or unfinished. */
  async assertUnused(): Promise<void> {
    const names = existsSync(this.#path)
      ? (await readdir(this.#path)).filter(name => name !== 'lost+found')
      : []
    if (names.includes(CONFIG_FILE))
      throw this.#refusal(
        `is already set up; run "grapevine start --config ${join(this.#path, CONFIG_FILE)}"`,
      )
    if (names.length > 0 && !this.isUnfinished)
      throw this.#refusal(
        'is not empty; choose another directory, or repeat the command that was interrupted there',
      )
  }

  /** Writes the files, runs `beforeCommit`, and then makes the configuration usable. */
  async create(
    config: string,
    files: ReadonlyMap<string, string>,
    beforeCommit: () => Promise<void>,
  ): Promise<void> {
    await createPrivateDirectory(this.#path)
    await whileLocked(this.#path, async () => {
      await this.assertUnused()
      await chmod(this.#path, 0o700)
      await writeFile(this.#draft, config, PRIVATE_FILE)
      await syncParent(this.#draft)
      for (const [name, text] of files) await replaceFile(join(this.#path, name), text)
      await beforeCommit()
      await rename(this.#draft, join(this.#path, CONFIG_FILE))
      await syncParent(this.#draft)
    })
  }

  #refusal(reason: string): GrapevineError {
    return setupFailed(`nothing was changed, because ${this.#path} ${reason}`)
  }
}

const PRIVATE_FILE = { mode: 0o600, flush: true }

export async function whileLocked(dir: string, work: () => Promise<void>): Promise<void> {
  const lock = await lockDirectory(dir)
  if (lock === undefined) throw setupFailed(`another command is writing to ${dir}; wait for it`)
  await work().finally(() => lock.release())
}

/** Throws SETUP_FAILED if root is about to write private files for the owner of `path`, as under sudo. */
export function assertOwner(path: string): void {
  if (process.getuid?.() === 0 && existsSync(path) && statSync(path).uid !== 0)
    throw setupFailed(
      `run this command as the owner of ${path} (sudo -u USER), or the node could not read its files`,
    )
}

export async function createPrivateDirectory(path: string): Promise<void> {
  await mkdir(path, { recursive: true, mode: 0o700 })
}

/** Fails if the file exists. An interruption can leave it empty. */
export async function createFile(path: string, text: string): Promise<void> {
  await writeFile(path, text, { ...PRIVATE_FILE, flag: 'wx' })
  await syncParent(path)
}

/** Creates or replaces the file atomically. */
export async function replaceFile(path: string, text: string): Promise<void> {
  await createPrivateDirectory(dirname(path))
  await rm(`${path}.new`, { force: true })
  await writeFile(`${path}.new`, text, PRIVATE_FILE)
  await rename(`${path}.new`, path)
  await syncParent(path)
}

async function syncParent(path: string): Promise<void> {
  const parent = await open(dirname(path))
  await parent.sync().finally(() => parent.close())
}
