/** A cluster backup is a directory with one backup file per node and this manifest, which is written last. */
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { backupInvalid, errorMessage, systemErrorCode } from '../../core/errors.ts'
import { isNodeIdValue } from '../../core/ids.ts'
import { isInteger, listOf, objectOf, type Fields } from '../../core/json-value.ts'

export interface Manifest {
  readonly cluster: string
  /** True if every node took its snapshot before any resumed its writes. Only releases up to 0.7.0 wrote false. */
  readonly isConsistent: boolean
  /** `takenAtMs` is that of the file's header, and tells the file from other backups of the node. */
  readonly nodes: readonly { readonly nodeId: string; readonly takenAtMs: number; readonly bytes: number }[]
}

const MANIFEST_FILE = 'manifest.json'
const FORMAT = 1

const isNodeList = listOf(objectOf({ nodeId: isNodeIdValue, takenAtMs: isInteger }))

export function nodeFile(dir: string, nodeId: string): string {
  return join(dir, `${nodeId}.backup`)
}

export function writeManifest(dir: string, manifest: Manifest): Promise<void> {
  const text = `${JSON.stringify({ format: FORMAT, ...manifest }, null, 2)}\n`
  return writeFile(join(dir, MANIFEST_FILE), text, { flush: true })
}

/** Throws BACKUP_INVALID. */
export async function readManifest(dir: string): Promise<Manifest> {
  try {
    const manifest = JSON.parse(await readFile(join(dir, MANIFEST_FILE), 'utf8')) as Fields | null
    if (manifest?.['format'] !== FORMAT) throw new Error('unknown format')
    if (!isNodeList(manifest['nodes'])) throw new Error('malformed list of nodes')
    return manifest as unknown as Manifest
  } catch (error) {
    throw backupInvalid(
      `${dir} is not a complete cluster backup: cannot read its ${MANIFEST_FILE} (${systemErrorCode(error) ?? errorMessage(error)}); ` +
        'use a directory written by grapevine backup --all, or name the file of one node',
    )
  }
}
