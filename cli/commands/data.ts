/** The commands that work on the data directory of a stopped node. They load their code on demand, since it includes the stores. */
import { existsSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import type { Argv } from 'yargs'
import { nodeFile } from '../../src/backup/manifest.ts'
import { loadConfig } from '../../src/config/load-config.ts'
import type { ImportReport, Progress } from '../../src/data-tools/cluster-import.ts'
import type { RestoredDirectory } from '../../src/data-tools/restored-directory.ts'
import { printable } from '../../core/logging/printable.ts'
import { counted } from '../../core/plural.ts'
import { addConfigFlags, configSources } from '../config-flags.ts'
import { progressBar } from '../progress-bar.ts'
import { withStoredNodeId } from '../stored-node-id.ts'
import { withProgress } from '../waiting.ts'
import { CONFIG_OPTION, defineCommand, requiredText, TEXT, toggle } from '../define-command.ts'
import { commandLogger } from '../command-logger.ts'
import { print } from '../io.ts'

const NAMES_SHOWN_MAX = 100

export const migrateCommand = defineCommand({
  command: 'migrate',
  describe: 'Convert the data directory of a stopped node from the embedded store to the configured etcd',
  builder: yargs =>
    addConfigOptions(yargs)
      .option('dry-run', toggle('check for conflicts, but migrate nothing'))
      .option(
        'discard-conflicts',
        toggle("if the cluster has a session or queue of the same name, keep it and discard this node's"),
      ),
  handler: async argv => {
    const { config } = await withStoredNodeId(await loadConfig(configSources(argv.config, argv)))
    const { migrate } = await import('../../src/data-tools/migrate.ts')
    const options = { discardConflicts: argv['discard-conflicts'], isDryRun: argv['dry-run'] }
    const logger = commandLogger(config.log)
    const report = await showingProgress('migrate', progress =>
      migrate(config, { ...options, logger, progress }),
    )
    if (report === undefined) return print(`${config.node.id} already uses etcd; there is nothing to migrate`)
    print(
      `${options.isDryRun ? 'would migrate' : 'migrated'} ${config.node.id} to etcd: ${contentsOf(report)}`,
    )
  },
})

export const restoreCommand = defineCommand({
  command: 'restore <file>',
  describe: 'Restore a backup into the empty data directory of a stopped node',
  builder: yargs =>
    addConfigOptions(yargs)
      .positional(
        'file',
        requiredText('a file written by grapevine backup, or a directory written by grapevine backup --all'),
      )
      .option(
        'discard-replica',
        toggle('restore even if another node holds a replica of this one; its newer data is then lost'),
      )
      .option('skip', {
        ...TEXT,
        describe:
          'restore nothing, but let the restored cluster start without the data of the node with this id',
      })
      .option(
        'trial',
        toggle(
          'try the backup without disturbing production: connectors and webhooks stay stopped, and etcd must be a scratch one',
        ),
      ),
  handler: async argv => {
    const { config, origins } = await loadConfig(configSources(argv.config, argv))
    const logger = commandLogger(config.log)
    const { restoreFromDirectory, skipRestore } = await import('../../src/data-tools/cluster-restore.ts')
    if (argv.skip !== undefined) {
      const remaining = await withProgress(() => 'etcd to respond', skipRestore(argv.skip, config, logger))
      print(
        `skipped ${argv.skip}; start it with the others, or run grapevine nodes forget ${argv.skip} once they run`,
      )
      return print(nextStep(remaining, argv.file))
    }
    const isDirectory = (await stat(argv.file).catch(() => undefined))?.isDirectory() === true
    const restore = isDirectory
      ? restoreFromDirectory
      : (await import('../../src/data-tools/restore.ts')).restore
    const options = {
      discardReplica: argv['discard-replica'],
      isTrial: argv.trial,
      isNodeIdConfigured: origins.get('node.id') !== 'default',
    }
    const report = await showingProgress('restore', progress =>
      restore(argv.file, config, { ...options, logger, progress }),
    )
    const { node, takenAtMs } = report.header
    print(`restored ${node} as of ${new Date(takenAtMs).toISOString()}: ${contentsOf(report)}`)
    if (report.directory !== undefined) print(directorySummary(report.directory))
    const senders = [
      ...report.connectors.map(({ name, type }) => `  connector ${name} (${type})`),
      ...config.webhooks.map(({ name }) => `  webhook ${name}`),
    ]
    const heading = argv.trial
      ? 'this is a trial: all connectors and webhooks stay stopped'
      : 'these will start with the node; to only try the backup, restore it with --trial instead'
    if (argv.trial || senders.length > 0) print([heading, ...senders].join('\n'))
    if (isDirectory) print(nextStep(report.remaining, argv.file))
  },
})

function directorySummary({ withPassword, withoutPassword, disabled, roleCount }: RestoredDirectory): string {
  const list = (label: string, names: readonly string[]): string[] => {
    const shown = names.slice(0, NAMES_SHOWN_MAX).map(name => printable(name, Infinity))
    const rest = names.length - shown.length
    const more = rest > 0 ? ` and ${rest} more; see grapevine users list` : ''
    return names.length === 0 ? [] : [`  ${label}: ${shown.join(', ')}${more}`]
  }
  const userCount = withPassword.length + withoutPassword.length + disabled.length
  return [
    `put back ${counted(userCount, 'user')} and ${counted(roleCount, 'role')} as they were at the time of the backup`,
    ...list('enabled, with the password of that time', withPassword),
    ...list('enabled, without a password', withoutPassword),
    ...list('disabled', disabled),
    'warning: passwords that were replaced since then work again, and users that were deleted or disabled are back; repeat those changes before clients can connect',
  ].join('\n')
}

function nextStep(remaining: readonly string[] | undefined, dir: string): string {
  if (remaining === undefined)
    return 'warning: etcd was already in use, so no node waits for further restores; to restore the whole cluster, begin with an empty etcd and no running node'
  if (remaining.length === 0) return 'no node is left to restore; start the nodes now'
  const names = remaining.map(nodeId =>
    existsSync(nodeFile(dir, nodeId)) ? nodeId : `${nodeId} (its file is missing from ${dir})`,
  )
  return `still to restore: ${names.join(', ')}`
}

function addConfigOptions<T>(yargs: Argv<T>): Argv<T & { config: string | undefined }> {
  return addConfigFlags(yargs).option('config', {
    ...CONFIG_OPTION,
    describe: 'configuration file (YAML) that the node will start with',
  })
}

function showingProgress<T>(what: string, run: (progress: Progress) => Promise<T>): Promise<T> {
  const bar = progressBar(what)
  return run((step, share) =>
    bar.showText(share === undefined ? step : `${step}, ${Math.floor(share * 100)} %`),
  ).finally(() => bar.close())
}

function contentsOf({
  sessions,
  queues,
  bans,
  conflictingSessions,
  conflictingQueues,
  conflictingMode,
  hasConflictingDirectory,
}: ImportReport): string {
  const lines = [
    `${counted(sessions, 'session')}, ${counted(queues, 'queue')}, ${counted(bans, 'ban')} and the retained messages`,
  ]
  if (conflictingSessions > 0)
    lines.push(`left out sessions and queue partitions that other nodes own: ${conflictingSessions}`)
  if (conflictingQueues.length > 0)
    lines.push(
      `left out queues that the cluster has deleted or declared differently: ${conflictingQueues.join(', ')}`,
    )
  if (hasConflictingDirectory) lines.push('left out the users and roles, because the cluster has its own')
  if (conflictingMode !== undefined)
    lines.push(
      `left out the subscription mode, because the cluster has another; to switch, run grapevine mode set ${conflictingMode}`,
    )
  return lines.join('\n')
}
