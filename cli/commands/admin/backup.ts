import { existsSync } from 'node:fs'
import { backupFailed } from '../../../core/errors.ts'
import { counted } from '../../../core/plural.ts'
import { addAdminOptions, adminClient } from '../../admin/admin-options.ts'
import { backUpCluster } from '../../backup/cluster-backup.ts'
import { saveBackup } from '../../backup/save-backup.ts'
import { defineCommand, requiredText, TEXT, toggle, type ArgumentsOf } from '../../define-command.ts'
import { UsageError } from '../../errors.ts'
import { progressBar } from '../../progress-bar.ts'
import { printResult } from '../../io.ts'
import { mebibytes } from '../../views/table.ts'
import { recoveryOps } from '../../../src/schemas/admin/recovery.ts'

type BackupArguments = ArgumentsOf<typeof backupCommand>

export const backupCommand = defineCommand({
  command: 'backup <file>',
  describe: 'Save a consistent backup of the running node at --admin, or with --all of its whole cluster',
  builder: yargs =>
    addAdminOptions(yargs)
      .positional('file', requiredText('the file to create; with --all, the directory'))
      .option('all', toggle('back up every node of the cluster'))
      .option('admin-urls', {
        ...TEXT,
        describe:
          'with --all: comma-separated admin URLs of nodes whose own address is not reachable from here',
      }),
  handler: async (argv): Promise<void> => {
    if (!argv.all && argv['admin-urls'] !== undefined) throw new UsageError('--admin-urls requires --all')
    if (existsSync(argv.file)) throw backupFailed(`${argv.file} already exists; choose another name`)
    await (argv.all ? saveCluster(argv) : saveNode(argv))
  },
})

async function saveNode(argv: BackupArguments): Promise<void> {
  const { body } = await adminClient(argv).download(recoveryOps.backup, {})
  printResult(
    argv,
    await showingBytes(onReceived => saveBackup(body, argv.file, onReceived)),
    ({ nodeId, workers, file, bytes }) =>
      `saved a backup of ${nodeId}${workers > 1 ? ` (${workers} workers)` : ''} to ${file}: ${mebibytes(bytes)}`,
  )
}

async function saveCluster(argv: BackupArguments): Promise<void> {
  const urls = argv['admin-urls']?.split(',') ?? []
  const manifest = await showingBytes(onReceived =>
    backUpCluster(adminClient(argv), argv.file, urls, onReceived),
  )
  printResult(argv, { directory: argv.file, ...manifest }, ({ cluster, nodes }) =>
    [
      `saved a backup of cluster ${cluster} (${counted(nodes.length, 'node')}) to ${argv.file}`,
      ...nodes.map(({ nodeId, bytes }) => `  ${nodeId}: ${mebibytes(bytes)}`),
    ].join('\n'),
  )
}

function showingBytes<T>(download: (onReceived: (bytes: number) => void) => Promise<T>): Promise<T> {
  const bar = progressBar('backup')
  let total = 0
  return download(bytes => bar.showText(mebibytes((total += bytes)))).finally(() => bar.close())
}
