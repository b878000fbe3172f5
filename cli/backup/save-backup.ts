import { createWriteStream } from 'node:fs'
import { rename, rm } from 'node:fs/promises'
import { pipeline } from 'node:stream/promises'
import { backupFailed, errorMessage } from '../../core/errors.ts'
import { verifyBackup } from '../../src/backup/backup-file.ts'
import { withProgress } from '../waiting.ts'

export interface SavedBackup {
  readonly nodeId: string
  readonly file: string
  readonly workers: number
  readonly takenAtMs: number
  readonly rows: number
  readonly bytes: number
}

/** Writes a download to `file`, which gets that name only after it has been verified. Throws BACKUP_FAILED. */
export async function saveBackup(
  body: AsyncIterable<Uint8Array>,
  file: string,
  onReceived: (bytes: number) => void,
): Promise<SavedBackup> {
  const partial = `${file}.partial`
  let bytes = 0
  async function* counted(): AsyncGenerator<Uint8Array> {
    for await (const chunk of body) {
      bytes += chunk.length
      onReceived(chunk.length)
      yield chunk
    }
  }
  try {
    await rm(partial, { force: true })
    await pipeline(counted(), createWriteStream(partial, { flags: 'wx', mode: 0o600, flush: true }))
    const { header, rows } = await withProgress(() => `the verification of ${file}`, verifyBackup(partial))
    await rename(partial, file)
    const { node: nodeId, members, takenAtMs } = header
    return { nodeId, file, workers: members.length, takenAtMs, rows, bytes }
  } catch (error) {
    await rm(partial, { force: true }).catch(() => undefined)
    throw backupFailed(
      `${file} was not saved (${errorMessage(error)}); check its directory, the free disk space and the log of the node, then retry`,
    )
  }
}
