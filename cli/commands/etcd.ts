/** The commands for a managed etcd. They load their code on demand, since it includes gRPC. */
import { resolve } from 'node:path'
import type { Argv, CommandModule } from 'yargs'
import { configError } from '../../core/errors.ts'
import { counted } from '../../core/plural.ts'
import { votersOf } from '../../src/config/etcd-voters.ts'
import { loadConfig } from '../../src/config/load-config.ts'
import type { NodeConfig } from '../../src/config/schema.ts'
import type { MemberRequest } from '../../src/managed-etcd/member-directory.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { CONFIG_OPTION, defineCommand, JSON_OPTION, requiredText, TEXT, toggle } from '../define-command.ts'
import { addHiddenConfigFlags, configSources } from '../config-flags.ts'
import { COMMAND_MISSING, UsageError } from '../errors.ts'
import { print, printResult, setExitCode } from '../io.ts'
import { untilStopped } from '../process-handlers.ts'
import { withStoredNodeId } from '../stored-node-id.ts'
import { renderEtcd } from '../views/etcd-view.ts'
import { withProgress } from '../waiting.ts'
import { withEtcdMember } from '../with-etcd-member.ts'
import { commandLogger } from '../command-logger.ts'

interface ConfigArguments {
  readonly config?: string | undefined
}

const certsCommand = defineCommand({
  command: 'certs <dir>',
  describe: 'Create a CA and the certificates of all nodes; existing ones are kept',
  builder: yargs => addConfigOptions(yargs).positional('dir', requiredText('the directory for the files')),
  handler: async argv => {
    const voters = votersOf((await managedConfig(argv)).coordination.etcd)
    const { createCertificates } = await import('../../src/managed-etcd/create-certificates.ts')
    const folders = await createCertificates(argv.dir, voters, new SystemClock().wallNow())
    if (folders.length === 0) return print(`${argv.dir} already has all certificates`)
    for (const folder of folders) print(`created ${folder}`)
    print('give each voter its own folder, and every other node the client folder; keep ca.key off the nodes')
  },
})

const initCommand = defineCommand({
  command: 'init',
  describe: 'Create the etcd cluster; run it once, on one voter',
  builder: yargs =>
    addConfigOptions(yargs)
      .option(
        'force',
        toggle(
          'replace an etcd whose quorum is permanently lost with a new one that has its settings; the lost voters must be wiped or off for good',
        ),
      )
      .option('empty', toggle('with --force: do not recover the settings from the voters’ disks')),
  handler: async argv => {
    if (argv.empty && !argv.force) throw new UsageError('--empty requires --force')
    if (!argv.force) return submit(argv, 'init', 'creates the etcd cluster')
    const { MemberDirectory } = await import('../../src/managed-etcd/member-directory.ts')
    const { hasData } = new MemberDirectory(await managedConfig(argv))
    await submit(argv, argv.empty ? 'init --force --empty' : 'init --force', 'creates the etcd cluster')
    if (argv.empty)
      print('warning: users, tenants, rules, queues and bans return only from running nodes or a backup')
    else
      print(
        hasData
          ? 'warning: users, tenants, rules, queues and bans are recovered from the surviving voters, but the last changes may be missing; start all of them before you change a setting'
          : 'warning: this voter has no etcd data; users, tenants, rules, queues and bans are missing until a surviving voter runs',
      )
    print(
      'warning: the lost nodes will not fail over; their sessions and queue partitions return only from a backup',
    )
  },
})

const joinCommand = defineCommand({
  command: 'join',
  describe: "Set this voter's etcd data aside, and join the other voters as a new member",
  builder: yargs => addConfigOptions(yargs).option('force', toggle('confirm that the data is set aside')),
  handler: async argv => {
    if (!argv.force)
      throw new UsageError(
        'a voter without etcd data joins by itself; to set existing data aside, add --force',
      )
    await submit(argv, 'join --force', 'joins as a new etcd member')
  },
})

const removeCommand = defineCommand({
  command: 'remove <voter>',
  describe: 'Remove the etcd member of a node that is permanently lost or no longer a voter',
  builder: yargs => addConfigOptions(yargs).positional('voter', requiredText('the node id')),
  handler: async argv => {
    const config = await managedConfig(argv)
    const { removeMember } = await import('../../src/managed-etcd/operator-commands.ts')
    await askingEtcd(removeMember(config, argv.voter, new SystemClock()))
    print(`removed the etcd member of ${argv.voter}`)
  },
})

const statusCommand = defineCommand({
  command: 'status',
  describe: 'Show the etcd members, even if no broker runs; exits with 1 if there is a warning',
  builder: yargs => addConfigOptions(yargs).option('json', JSON_OPTION),
  handler: async argv => {
    const config = await managedConfig(argv)
    const { readEtcdStatus } = await import('../../src/managed-etcd/operator-commands.ts')
    const status = await askingEtcd(readEtcdStatus(config, new SystemClock()))
    printResult(argv, status, renderEtcd)
    setExitCode(status.warnings.length === 0 ? 0 : 1)
  },
})

const runCommand = defineCommand({
  command: 'run',
  describe: "Run this voter's etcd member without the broker, for restore, migrate and etcd copy",
  builder: yargs => addConfigOptions(yargs),
  handler: async argv => {
    const config = await managedConfig(argv)
    const logger = commandLogger(config.log)
    const { fault } = await withEtcdMember(config, logger, () => untilStopped(logger))
    setExitCode(fault === undefined ? 0 : 1)
  },
})

const copyCommand = defineCommand({
  command: 'copy',
  describe: 'Copy the settings of a stopped cluster from its old etcd to a new one, managed or external',
  builder: yargs =>
    addConfigOptions(yargs).option('from', {
      ...TEXT,
      ...requiredText('configuration file with the old etcd'),
    }),
  handler: async argv => {
    const { config } = await loadConfig(configSources(argv.config, argv))
    const { config: from } = await loadConfig(configSources(argv.from, {}))
    const { copySettings } = await import('../../src/data-tools/copy-settings.ts')
    const { queues, bans } = await askingEtcd(copySettings(from, config, commandLogger(config.log)))
    print(
      `copied the cluster's settings, including ${counted(queues, 'queue')} and ${counted(bans, 'ban')}; stop the old etcd, and start every node with the new configuration`,
    )
  },
})

export const etcdCommand: CommandModule = {
  command: 'etcd',
  describe: 'Set up and repair the etcd that the nodes run themselves',
  builder: yargs =>
    yargs
      .command(certsCommand)
      .command(initCommand)
      .command(statusCommand)
      .command(joinCommand)
      .command(removeCommand)
      .command(runCommand)
      .command(copyCommand)
      .demandCommand(1, COMMAND_MISSING),
  handler: () => undefined,
}

function addConfigOptions<T>(yargs: Argv<T>): Argv<T & ConfigArguments> {
  return addHiddenConfigFlags(yargs)
    .option('config', CONFIG_OPTION)
    .epilogue(
      "Run it as the node's user, with the same configuration file, variables and flags as grapevine start.",
    )
}

async function managedConfig(argv: ConfigArguments): Promise<NodeConfig> {
  const { config } = await withStoredNodeId(await loadConfig(configSources(argv.config, argv)))
  if (config.coordination.etcd.managed.voters.length > 0) return config
  throw configError(
    "coordination.etcd.managed.voters: is not set, so etcd is not managed; pass the node's configuration with --config",
  )
}

async function submit(argv: ConfigArguments, request: MemberRequest, effect: string): Promise<void> {
  const config = await managedConfig(argv)
  const { submitRequest } = await import('../../src/managed-etcd/operator-commands.ts')
  await askingEtcd(submitRequest(config, request, new SystemClock()))
  print(
    `${config.node.id} (${resolve(config.node.dataDir)}) ${effect} now if it is running, or else when it starts; check with grapevine etcd status`,
  )
}

function askingEtcd<T>(work: Promise<T>): Promise<T> {
  return withProgress(() => 'etcd to respond', work)
}
