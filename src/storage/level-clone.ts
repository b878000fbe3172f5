import { constants, copyFile, link, mkdir, readdir, readFile, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { parseLog } from './level-log.ts'
import { Manifest } from './salvage/level-manifest.ts'

/**
 * Clones a LevelDB that another process has open into a new directory on the same file system. Table files never change, so they are
 * hard-linked. The clone may lack the latest writes. Rejects if a compaction completes meanwhile.
 */
export async function cloneLevel(from: string, to: string): Promise<void> {
  const current = await readFile(join(from, 'CURRENT'), 'latin1')
  const manifestFile = current.trimEnd()
  const manifest = await readFile(join(from, manifestFile))
  // A running compaction's tables have numbers that the clone will reuse. Through a link, the clone would overwrite them.
  const firstUnused = new Manifest(parseLog(manifest).writes).nextFile
  await mkdir(to, { recursive: true, mode: 0o700 })
  for (const file of await readdir(from)) {
    const isTable = file.endsWith('.ldb') && Number.parseInt(file, 10) < firstUnused
    const copy = (): Promise<void> => copyFile(join(from, file), join(to, file), constants.COPYFILE_EXCL)
    // Some file systems have no hard links.
    if (isTable) await link(join(from, file), join(to, file)).catch(copy)
    else if (file.endsWith('.log')) await copy()
  }
  if ((await stat(join(from, manifestFile))).size !== manifest.length)
    throw new Error(`${from} was compacted while it was being cloned`)
  await writeFile(join(to, manifestFile), manifest)
  await writeFile(join(to, 'CURRENT'), current)
}
