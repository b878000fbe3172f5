/** `grapevine init` and `grapevine join`. They load their code on demand, since it includes gRPC. */
import { resolve } from 'node:path'
import type { Argv } from 'yargs'
import { errorMessage, GrapevineError, systemErrorCode } from '../../core/errors.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { defineCommand, LIST, requiredText, TEXT, toggle, withLists } from '../define-command.ts'
import { configFlags } from '../config-flags.ts'
import { setupFailed, UsageError } from '../errors.ts'
import { print } from '../io.ts'
import { afterInit, afterJoin } from '../setup/next-steps.ts'
import type { SetupOptions } from '../setup/node-plan.ts'
import { parseTlsName } from '../setup/tls-names.ts'
import { withProgress } from '../waiting.ts'

/** The configuration keys that the setup itself depends on. All others are edited in the file afterwards. */
const KEY_OPTIONS = {
  'node.id': { ...TEXT, describe: 'name of this node, unique in the cluster' },
  'node.dataDir': { ...TEXT, describe: 'data directory; by default, data in <dir>' },
  'coordination.etcd.managed.dataDir': { ...TEXT, describe: 'separate directory for the data of etcd' },
  'coordination.etcd.managed.program': { ...TEXT, describe: 'the etcd executable, if it is not on PATH' },
} as const

export const initCommand = defineCommand({
  command: 'init <dir>',
  describe: 'Set up the first node of a secured cluster, and create the cluster token',
  builder: yargs =>
    addNodeOptions(yargs)
      .demandOption('node.id')
      .option('voters', {
        ...TEXT,
        demandOption: true,
        describe: 'the 3 or 5 nodes that run etcd, as a=HOST,b=HOST,c=HOST',
      })
      .option('token-file', {
        ...TEXT,
        default: 'cluster.token',
        describe: 'file to create for the token, outside <dir>',
      })
      .option('node.cluster', { ...TEXT, default: 'grapevine', describe: 'cluster name' }),
  handler: async argv => {
    const options = { ...setupOptions(argv), voters: argv.voters }
    const { initCluster } = await import('../setup/set-up-node.ts')
    print(afterInit(await settingUp(initCluster(options, new SystemClock())), options))
  },
})

export const joinCommand = defineCommand({
  command: 'join <dir>',
  describe: 'Set up another node, or a replacement, with the cluster token',
  builder: yargs =>
    addNodeOptions(yargs)
      .option('token-file', {
        ...TEXT,
        demandOption: true,
        describe: 'file or pipe with the token from grapevine init',
      })
      .option('voters', { ...TEXT, describe: 'all voters, if they have changed since grapevine init' })
      .option('host', { ...TEXT, describe: 'host name or IP address of a node that is not a voter' })
      .option('settings-from', {
        ...TEXT,
        describe: "copy of a running node's node.yaml, whose settings and admin tokens this node takes",
      })
      .option('renew', toggle('only renew the certificates of the node in <dir>')),
  handler: async argv => {
    const options = {
      ...setupOptions(argv),
      voters: argv.voters,
      host: argv.host,
      settingsFrom: argv['settings-from'],
    }
    if (argv.renew) return renew(options)
    if (argv['node.id'] === undefined) throw new UsageError('--node.id is required')
    const { joinCluster } = await import('../setup/set-up-node.ts')
    print(afterJoin(await settingUp(joinCluster(options, new SystemClock())), options))
  },
})

async function renew(options: SetupOptions): Promise<void> {
  const { voters, settingsFrom, flags, tlsNames = [] } = options
  const [flag] =
    Object.entries({ voters, 'settings-from': settingsFrom, ...flags }).find(
      ([, value]) => value !== undefined,
    ) ?? []
  if (flag !== undefined)
    throw new UsageError(`--renew reads the node's configuration file; remove --${flag}`)
  const { renewCertificates } = await import('../setup/renew-certificates.ts')
  for (const file of await settingUp(renewCertificates(options, new SystemClock().wallNow())))
    print(`renewed ${file}`)
  if (tlsNames.length > 0)
    print(
      'renewals keep the added names, but the token is unchanged: pass the same --tls-san on every node, and to every later join',
    )
  print('a running node loads the certificates within a minute; delete the token from this machine')
}

function addNodeOptions<T>(yargs: Argv<T>) {
  return withLists(yargs, ['tls-san'])
    .positional('dir', requiredText('new or empty directory for the configuration and keys'))
    .options(KEY_OPTIONS)
    .option('tls-san', {
      ...LIST,
      describe:
        "additional name or IP address for the TLS certificate, such as a load balancer's; repeatable. Those of init apply to every node",
    })
    .epilogue(
      "Run it on the node's machine, as the node's user. For other settings, edit node.yaml in <dir> afterwards.",
    )
}

function setupOptions(argv: {
  readonly dir: string
  readonly 'token-file': string
  readonly voters?: string | undefined
  readonly 'settings-from'?: string | undefined
  readonly 'tls-san'?: readonly string[] | undefined
}): SetupOptions {
  for (const name of ['dir', 'token-file', 'voters', 'settings-from'] as const)
    if (argv[name]?.trim() === '') throw new UsageError(`${name} must not be empty`)
  return {
    dir: resolve(argv.dir),
    tokenFile: argv['token-file'],
    tlsNames: (argv['tls-san'] ?? []).map(parseTlsName),
    flags: configFlags(argv),
  }
}

function settingUp<T>(work: Promise<T>): Promise<T> {
  return withProgress(() => 'the voters to respond', work).catch((error: unknown) => {
    if (error instanceof GrapevineError || systemErrorCode(error) === undefined) throw error
    throw setupFailed(
      `${errorMessage(error)}; check the path, its owner and the free space, and run the command again`,
    )
  })
}
