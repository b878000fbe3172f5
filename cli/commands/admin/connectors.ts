import {
  connectorOps,
  type AppliedView,
  type ConnectorTestView,
} from '../../../src/schemas/admin/connectors.ts'
import { counted } from '../../../core/plural.ts'
import { loadConnectors } from '../../../src/config/load-config.ts'
import { connectorSchema } from '../../../src/connectors/types/connector-types.ts'
import type { AdminClient } from '../../admin/admin-client.ts'
import { addAdminOptions, adminClient, wholeNumber } from '../../admin/admin-options.ts'
import { say, UsageError } from '../../errors.ts'
import { renderConnector, renderConnectors } from '../../views/connectors-view.ts'
import { defineCommand, TEXT, type ArgumentsOf } from '../../define-command.ts'
import { printResult, setExitCode } from '../../io.ts'
import { previewMapping, renderPreviews } from './connector-preview.ts'

type ConnectorsArguments = ArgumentsOf<typeof connectorsCommand>
type TestResult = ConnectorTestView & { readonly name: string }

export const connectorsCommand = defineCommand({
  command: 'connectors [action] [name]',
  describe:
    'Bridges, cluster links, sinks and delayed messages: list, show, apply, test, resync, cancel or delete',
  builder: yargs =>
    addAdminOptions(yargs)
      .positional('action', {
        type: 'string',
        choices: ['list', 'show', 'apply', 'test', 'resync', 'cancel', 'delete'],
        default: 'list',
      })
      .positional('name', {
        type: 'string',
        describe: 'connector name; with --file, the default is all of its connectors',
      })
      .option('file', {
        ...TEXT,
        describe: 'YAML file with a connectors list, such as a configuration file (apply, test)',
      })
      .option('revision', {
        ...TEXT,
        describe: 'apply only if the connector still has this revision, as printed by show',
      })
      .option('topic', {
        ...TEXT,
        describe:
          'print how a message on this topic is mapped, instead of connecting (test); topic or filter of the delayed messages (cancel)',
      })
      .option('payload', { ...TEXT, implies: 'topic', describe: 'payload of that message' })
      .option('client-id', { ...TEXT, implies: 'topic', describe: 'publisher of that message' })
      .option('force', {
        type: 'boolean',
        describe: 'let apply lower maxBytes even if stored messages will be dropped',
      }),
  handler: async (argv): Promise<void> => {
    const client = adminClient(argv)
    const { action, name } = argv
    if (action === 'cancel') return cancel(client, argv)
    if (argv.topic !== undefined) return preview(client, argv, argv.topic)
    if (action === 'apply')
      return printResult(argv, await apply(client, argv), all => all.map(appliedLine).join('\n'))
    if (argv.revision !== undefined) throw new UsageError('--revision is only for connectors apply')
    if (action === 'test') {
      const results = await test(client, argv)
      if (results.some(({ ok }) => !ok)) setExitCode(1)
      return printResult(argv, results, all => all.map(testLine).join('\n'))
    }
    if (argv.file !== undefined) throw new UsageError('--file is only for connectors apply and test')
    if (action === 'list') return printResult(argv, await client.call(connectorOps.list), renderConnectors)
    if (name === undefined) throw new UsageError(`connectors ${action} needs the name of a connector`)
    if (action === 'resync') return resync(client, argv, name)
    if (action === 'show')
      return printResult(argv, await client.call(connectorOps.show, { name }), renderConnector)
    const view = await client.call(connectorOps.delete, { name })
    printResult(argv, view, () => `deleted connector ${name} and its backlog`)
  },
})

/** Validates every connector in the file, and returns the one called `name`, or all of them. */
async function definitionsOf(file: string, name: string | undefined): ReturnType<typeof loadConnectors> {
  const found = (await loadConnectors(file)).filter(one => name === undefined || one.name === name)
  if (found.length === 0)
    throw new UsageError(`${file} has no connector${name === undefined ? 's' : ` ${name}`}`)
  return found
}

async function apply(
  client: AdminClient,
  { file, name, force, ...argv }: ConnectorsArguments,
): Promise<AppliedView[]> {
  if (file === undefined)
    throw new UsageError('connectors apply needs --file, a YAML file with a connectors list')
  const definitions = await definitionsOf(file, name)
  const revision =
    argv.revision === undefined ? undefined : wholeNumber('revision', argv.revision, 0, 2 ** 40)
  if (revision !== undefined && definitions.length > 1)
    throw new UsageError('--revision needs the name of one connector')
  const applied: AppliedView[] = []
  for (const definition of definitions) {
    const view = await client
      .call(connectorOps.apply, { name: definition.name, definition: { ...definition }, revision, force })
      .catch((error: unknown) => {
        const done = applied.map(({ connector }) => connector.name).join(', ')
        if (definitions.length > 1) say(`stopped at ${definition.name}; applied so far: ${done || 'none'}`)
        throw error
      })
    if (!view.connector.isRouted)
      say(`${definition.name} is stored, but not every node has applied it yet; see grapevine nodes`)
    applied.push(view)
  }
  return applied
}

function appliedLine({ outcome, connector }: AppliedView): string {
  return `${connector.name}: ${outcome}, revision ${connector.revision}`
}

async function resync(client: AdminClient, argv: ConnectorsArguments, name: string): Promise<void> {
  const view = await client.call(connectorOps.resync, { name })
  const { partitions, missed } = view
  if (partitions === 0 || missed !== undefined) setExitCode(1)
  const remark =
    missed === undefined
      ? ''
      : `; not started: ${missed}, so run the command again when all nodes are reachable`
  printResult(argv, view, () =>
    partitions === 0
      ? `nothing was started: ${name} is not a running bridge or link, or its nodes are unreachable`
      : `resending the retained messages of ${name}; partitions: ${partitions}${remark}`,
  )
}

async function cancel(client: AdminClient, argv: ConnectorsArguments): Promise<void> {
  const { name, topic: filter } = argv
  if (name === undefined || filter === undefined)
    throw new UsageError('connectors cancel needs the name of the delay connector, and --topic')
  // Ignoring `--client-id`, for example, would cancel more than the operator meant to.
  if ([argv.file, argv.revision, argv.payload, argv['client-id']].some(value => value !== undefined))
    throw new UsageError('connectors cancel selects messages only by --topic')
  const view = await client.call(connectorOps.cancel, { name, filter })
  printResult(argv, view, ({ cancelled }) => `cancelled ${counted(cancelled, 'delayed message')}`)
}

async function preview(client: AdminClient, argv: ConnectorsArguments, topic: string): Promise<void> {
  const { action, file, name, payload = '', 'client-id': clientId } = argv
  if (action !== 'test') throw new UsageError('--topic is only for connectors test and cancel')
  const stored = async () => {
    if (name === undefined) throw new UsageError('connectors test needs the name of a connector, or --file')
    const view = await client.call(connectorOps.show, { name })
    return connectorSchema.parse(view.definition)
  }
  const definitions = file === undefined ? [await stored()] : await definitionsOf(file, name)
  const previews = definitions.map(definition => previewMapping(definition, { topic, payload, clientId }))
  if (previews.some(({ outcome }) => outcome === 'rejected')) setExitCode(1)
  printResult(argv, previews, renderPreviews)
}

async function test(client: AdminClient, { file, name }: ConnectorsArguments): Promise<TestResult[]> {
  const run = async (name: string, definition?: { type: string }) => ({
    name,
    ...(await client.call(connectorOps.test, { name, definition })),
  })
  if (file !== undefined) return Promise.all((await definitionsOf(file, name)).map(one => run(one.name, one)))
  if (name === undefined) throw new UsageError('connectors test needs the name of a connector, or --file')
  return [await run(name)]
}

function testLine({ name, ok, nodeId, error }: TestResult): string {
  return ok ? `${name}: connected from ${nodeId}` : `${name}: failed from ${nodeId}: ${error}`
}
