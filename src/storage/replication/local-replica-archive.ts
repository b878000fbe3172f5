import { open, readdir, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { NodeId } from '../../../core/ids.ts'
import type { ReplicaArchive } from '../../../core/ports/replication/replica-stores.ts'
import { cloneLevel } from '../level-clone.ts'

/** Keeps each replica that was set aside as a LevelDB in a subdirectory. Only an operator deletes them. */
export class LocalReplicaArchive implements ReplicaArchive {
  readonly #replicasDir: string
  readonly #dir: string

  constructor(replicasDir: string, dir: string) {
    this.#replicasDir = replicasDir
    this.#dir = dir
  }

  /** Returns their paths. Never rejects. */
  async list(): Promise<readonly string[]> {
    const names = await readdir(this.#dir).catch((): string[] => [])
    return names.filter(name => !name.startsWith('.')).map(name => join(this.#dir, name))
  }

  async add(nodeId: NodeId, name: string): Promise<string> {
    const path = join(this.#dir, name)
    if ((await this.list()).includes(path)) return path
    const partial = join(this.#dir, `.${nodeId}`)
    await rm(partial, { recursive: true, force: true })
    await cloneLevel(join(this.#replicasDir, nodeId), partial)
    for (const file of await readdir(partial)) await sync(join(partial, file))
    await rename(partial, path)
    // Some file systems cannot fsync a directory.
    for (const dir of [path, this.#dir]) await sync(dir).catch(() => undefined)
    return path
  }
}

async function sync(path: string): Promise<void> {
  const file = await open(path)
  await file.sync().finally(() => file.close())
}
