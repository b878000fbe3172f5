/** The commands that work on the data directory of a stopped node. They load their code on demand, since it includes the stores. */
import { stat } from 'node:fs/promises'
import type { Argv, CommandModule } from 'yargs'
import { loadConfig } from '../../config/load-config.ts'
import type { ImportReport, Progress } from '../../data-tools/cluster-import.ts'
import type { ClusterRestoreReport } from '../../data-tools/cluster-restore.ts'
import type { RestoreReport } from '../../data-tools/restore.ts'
import { createLogger } from '../../observability/logger.ts'
import { counted } from '../../../core/plural.ts'
import { addConfigFlags, configSources } from '../config-flags.ts'
import { progressBar } from '../progress-bar.ts'
import { withStoredNodeId } from '../stored-node-id.ts'
import { CONFIG_OPTION } from '../common-options.ts'

interface ConfigArguments {
  readonly config?: string | undefined
}

export const migrateCommand: CommandModule<
  object,
  ConfigArguments & Record<'dry-run' | 'discard-conflicts', boolean>
> = {
  command: 'migrate',
  describe: 'Convert the data directory of a stopped node from the embedded store to the configured etcd',
  builder: yargs =>
    addConfigOptions(yargs)
      .option('dry-run', {
        type: 'boolean',
        default: false,
        describe: 'check for conflicts, but migrate nothing',
      })
      .option('discard-conflicts', {
        type: 'boolean',
        default: false,
        describe: "if the cluster has a session or queue of the same name, keep it and discard this node's",
      }),
  handler: async argv => {
    const { config } = await withStoredNodeId(await loadConfig(configSources(argv.config, argv)))
    const { migrate } = await import('../../data-tools/migrate.ts')
    const options = { discardConflicts: argv['discard-conflicts'], isDryRun: argv['dry-run'] }
    const logger = createLogger(config.log)
    const report = await showingProgress('migrate', progress =>
      migrate(config, { ...options, logger, progress }),
    )
    if (report === undefined)
      return console.log(`${config.node.id} already uses etcd; there is nothing to migrate`)
    console.log(
      `${options.isDryRun ? 'would migrate' : 'migrated'} ${config.node.id} to etcd: ${contentsOf(report)}`,
    )
  },
}

export const restoreCommand: CommandModule<
  object,
  ConfigArguments & { file: string; 'discard-replica': boolean; trial: boolean }
> = {
  command: 'restore <file>',
  describe: 'Restore a backup into the empty data directory of a stopped node',
  builder: yargs =>
    addConfigOptions(yargs)
      .positional('file', {
        type: 'string',
        demandOption: true,
        describe: 'a file written by grapevine backup, or a directory written by grapevine backup --all',
      })
      .option('discard-replica', {
        type: 'boolean',
        default: false,
        describe: 'restore even if another node holds a replica of this one; its newer data is then lost',
      })
      .option('trial', {
        type: 'boolean',
        default: false,
        describe:
          'try the backup without disturbing production: connectors and webhooks stay stopped, and etcd must be a scratch one',
      }),
  handler: async argv => {
    const { config, origins } = await loadConfig(configSources(argv.config, argv))
    const isDirectory = (await stat(argv.file).catch(() => undefined))?.isDirectory() === true
    const restore = isDirectory
      ? (await import('../../data-tools/cluster-restore.ts')).restoreFromDirectory
      : (await import('../../data-tools/restore.ts')).restore
    const options = {
      discardReplica: argv['discard-replica'],
      isTrial: argv.trial,
      isNodeIdConfigured: origins.get('node.id') !== 'default',
    }
    const logger = createLogger(config.log)
    const report = await showingProgress<RestoreReport | ClusterRestoreReport>('restore', progress =>
      restore(argv.file, config, { ...options, logger, progress }),
    )
    const { node, takenAtMs } = report.header
    console.log(`restored ${node} as of ${new Date(takenAtMs).toISOString()}: ${contentsOf(report)}`)
    const senders = [
      ...report.connectors.map(({ name, type }) => `  connector ${name} (${type})`),
      ...config.webhooks.map(({ name }) => `  webhook ${name}`),
    ]
    if (argv.trial)
      console.log(['this is a trial: all connectors and webhooks stay stopped', ...senders].join('\n'))
    else if (senders.length > 0)
      console.log(
        [
          'these will start with the node; to only try the backup, restore it with --trial instead',
          ...senders,
        ].join('\n'),
      )
    if ('remaining' in report) console.log(nextStep(report, argv.file))
  },
}

function nextStep({ remaining }: ClusterRestoreReport, dir: string): string {
  if (remaining.length === 0) return 'all nodes of this backup are restored; start them now'
  const names = remaining.map(({ nodeId, hasFile }) =>
    hasFile ? nodeId : `${nodeId} (its file is missing from ${dir})`,
  )
  return `still to restore, before any node of a restored cluster starts: ${names.join(', ')}`
}

function addConfigOptions<T>(yargs: Argv<T>): Argv<T & ConfigArguments> {
  return addConfigFlags(yargs).option('config', {
    ...CONFIG_OPTION,
    describe: 'configuration file (YAML) that the node will start with',
  })
}

async function showingProgress<T>(what: string, run: (progress: Progress) => Promise<T>): Promise<T> {
  const bar = progressBar(what)
  try {
    return await run((step, share) =>
      bar.showText(share === undefined ? step : `${step}, ${Math.floor(share * 100)} %`),
    )
  } finally {
    bar.close()
  }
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
