import { createWriteStream, existsSync } from 'node:fs'
import { rename, rm } from 'node:fs/promises'
import { pipeline } from 'node:stream/promises'
import type { CommandModule } from 'yargs'
import { errorMessage, GrapevineError } from '../../../../core/errors.ts'
import { verifyBackup } from '../../../backup/backup-file.ts'
import { addAdminOptions, adminClient, type AdminArguments } from '../../admin/admin-options.ts'
import { progressBar } from '../../progress-bar.ts'
import { printResult } from '../../print-result.ts'
import { mebibytes } from '../../views/table.ts'

interface BackupArguments extends AdminArguments {
  readonly file: string
}

export const backupCommand: CommandModule<object, BackupArguments> = {
  command: 'backup <file>',
  describe: 'Save a consistent backup of the running node at --admin, with all its workers',
  builder: yargs =>
    addAdminOptions(yargs).positional('file', {
      type: 'string',
      demandOption: true,
      describe: 'the file to create',
    }),
  handler: async argv => {
    const { file } = argv
    const client = adminClient(argv)
    if (existsSync(file))
      throw new GrapevineError('BACKUP_FAILED', `${file} already exists; choose another name`)
    const body = await client.download('/api/v1/backup', 'application/gzip')
    const partial = `${file}.partial`
    const bar = progressBar('backup')
    let bytes = 0
    async function* counted(): AsyncGenerator<Uint8Array> {
      for await (const chunk of body) {
        bytes += chunk.length
        bar.showText(mebibytes(bytes))
        yield chunk
      }
    }
    try {
      await rm(partial, { force: true })
      await pipeline(counted(), createWriteStream(partial, { flags: 'wx', mode: 0o600, flush: true }))
      bar.showText(`verifying ${mebibytes(bytes)}`)
      const { header, rows } = await verifyBackup(partial)
      await rename(partial, file)
      bar.close()
      const { node: nodeId, members, takenAtMs } = header
      const saved = { nodeId, file, workers: members.length, takenAtMs, rows, bytes }
      printResult(
        argv,
        saved,
        () =>
          `saved a backup of ${nodeId}${members.length > 1 ? ` (${members.length} workers)` : ''} to ${file}: ${mebibytes(bytes)}`,
      )
    } catch (error) {
      bar.close()
      await rm(partial, { force: true }).catch(() => undefined)
      throw new GrapevineError(
        'BACKUP_FAILED',
        `${file} was not saved (${errorMessage(error)}); check its directory, the free disk space and the log of the node, then retry`,
      )
    }
  },
}
