import { queueOps, type QueueView, type RepublishView } from '../../../src/schemas/admin/queues.ts'
import type { Unit } from '../../../src/config/quantity.ts'
import {
  addAdminOptions,
  adminClient,
  quantity,
  wholeNumber,
  type AdminArguments,
} from '../../admin/admin-options.ts'
import { say, UsageError } from '../../errors.ts'
import {
  renderCauses,
  renderRepublish,
  renderQueue,
  renderQueues,
  renderRedrive,
} from '../../views/queues-view.ts'
import { counted } from '../../../core/plural.ts'
import { defineCommand, TEXT, withLists } from '../../define-command.ts'
import { printResult, setExitCode } from '../../io.ts'

export const queuesCommand = defineCommand({
  command: 'queues [action] [name]',
  describe:
    'Durable queues: list, show, create, update, resize, purge or delete; count dead letters by cause, redrive them to their source queues, or republish them',
  builder: yargs =>
    withLists(addAdminOptions(yargs), ['filter'])
      .positional('action', {
        type: 'string',
        choices: [
          'list',
          'show',
          'create',
          'update',
          'resize',
          'causes',
          'redrive',
          'republish',
          'purge',
          'delete',
        ],
        default: 'list',
      })
      .positional('name', { type: 'string', describe: 'queue name; consumers subscribe to $queue/NAME' })
      .option('filter', {
        ...TEXT,
        array: true,
        describe:
          'topic filter whose messages the queue stores; may be repeated. An update replaces all filters; --no-filter removes them',
      })
      .option('max-bytes', {
        ...TEXT,
        describe:
          'size limit, such as 10GB, above which the oldest messages are dropped; --no-max-bytes restores the default, a share of the disk',
      })
      .option('max-age-ms', {
        ...TEXT,
        describe: 'age at which messages expire, such as 7d; --no-max-age-ms removes the limit',
      })
      .option('stream-only', {
        type: 'boolean',
        describe:
          'make the queue a log, which has no consumers and drops its oldest messages at its limit; --no-stream-only reverts that',
      })
      .option('inflight-max', { ...TEXT, describe: 'maximum unacknowledged messages per consumer' })
      .option('ack-timeout-ms', { ...TEXT, describe: 'acknowledgement timeout, such as 30s' })
      .option('attempts-max', { ...TEXT, describe: 'attempts before a message is dead-lettered' })
      .option('deliveries-max', {
        ...TEXT,
        describe:
          'deliveries, including those to crashed consumers, before a message is dead-lettered; --no-deliveries-max removes the limit',
      })
      .option('dead-letters', {
        ...TEXT,
        describe: 'name of the dead-letter queue; --no-dead-letters removes it',
      })
      .option('ack-topics', {
        type: 'boolean',
        describe: 'consumers acknowledge messages by publishing to $queue/NAME/$ack (create only)',
      })
      .option('partitions', {
        ...TEXT,
        describe:
          'number of partitions (create, resize); they are spread over the nodes, and messages are assigned by key',
      })
      .option('ordered', {
        type: 'boolean',
        describe:
          'deliver messages with the same partition-key (or else topic) one at a time, in order (create only)',
      })
      .option('force', {
        type: 'boolean',
        describe:
          'let an update lower --max-bytes even if stored messages will be dropped, or set --stream-only on a queue with consumers',
      }),
  handler: async argv => {
    const client = adminClient(argv)
    const { action, name } = argv
    if (action === 'list') return printResult(argv, await client.call(queueOps.list), renderQueues)
    if (name === undefined) throw new UsageError(`queues ${action} needs the name of a queue`)
    if (action === 'create') {
      printChanged(argv, await client.call(queueOps.create, { name, ...optionsOf({ ...argv }, undefined) }))
    } else if (action === 'update') {
      const changes = optionsOf({ ...argv }, null)
      if (Object.values(changes).every(value => value === undefined))
        throw new UsageError('queues update needs an option to change, such as --max-bytes 10GB')
      printChanged(argv, await client.call(queueOps.update, { name, ...changes, force: argv.force }))
      if (changes['maxAgeMs'] !== undefined)
        say('the age limit applies to new messages; stored messages keep their expiry time')
    } else if (action === 'resize') {
      const { partitions, ...others } = optionsOf({ ...argv }, null)
      if (Object.values(others).some(value => value !== undefined))
        throw new UsageError('queues resize changes only --partitions; use queues update for other options')
      if (typeof partitions !== 'number') throw new UsageError('queues resize needs --partitions')
      printChanged(argv, await client.call(queueOps.resize, { name, partitions }))
    } else if (action === 'causes') {
      printResult(argv, await client.call(queueOps.causes, { name }), renderCauses)
    } else if (action === 'purge') {
      // A user who adds --filter expects the other messages to stay.
      if (Object.values(optionsOf({ ...argv }, null)).some(value => value !== undefined))
        throw new UsageError('queues purge discards all messages of the queue, and takes no queue options')
      const view = await client.call(queueOps.purge, { name })
      printMoved(argv, view, ({ purged }) => `discarded ${counted(purged, 'message')} from queue ${name}`)
    } else if (action === 'redrive') {
      printMoved(argv, await client.call(queueOps.redrive, { name }), renderRedrive)
    } else if (action === 'republish') {
      printMoved(argv, await client.call(queueOps.republish, { name }), renderRepublish)
    } else if (action === 'delete') {
      const view = await client.call(queueOps.delete, { name })
      printResult(argv, view, () => `deleted queue ${name} and its messages`)
    } else {
      const view = (await client.call(queueOps.list)).queues.find(queue => queue.name === name)
      if (view === undefined) throw new UsageError(`there is no queue ${name}`)
      printResult(argv, view, renderQueue)
    }
  },
})

function printChanged(argv: AdminArguments, view: QueueView): void {
  printResult(argv, view, renderQueue)
  if (view.status?.isRouted !== true)
    say('the change is stored, but not every node has applied it yet; see grapevine nodes')
}

/** Prints the result of a redrive, republish or purge, and fails the command if it left messages behind. */
function printMoved<View extends Pick<RepublishView, 'remaining' | 'unreachablePartitions'>>(
  argv: AdminArguments,
  view: View,
  render: (view: View) => string,
): void {
  const { remaining = 0, unreachablePartitions = 0 } = view
  printResult(argv, view, render)
  if (unreachablePartitions > 0)
    say(
      `${counted(unreachablePartitions, 'partition')} did not respond; run the command again when all nodes are reachable`,
    )
  if (remaining + unreachablePartitions > 0) setExitCode(1)
}

/** Converts flags to queue options. `--no-dead-letters` and a negated numeric flag set their option to the `removed` argument. */
function optionsOf(
  argv: Readonly<Record<string, unknown>>,
  removed: null | undefined,
): Record<string, unknown> {
  const number = (flag: string, unit?: Unit): number | null | undefined => {
    const value = argv[flag]
    if (value === false) return removed
    if (typeof value !== 'string') return undefined
    return unit === undefined ? wholeNumber(flag, value, 1, 2 ** 50) : quantity(flag, value, unit, 1, 2 ** 50)
  }
  return {
    filters: (argv['filter'] as unknown[] | undefined)?.filter(filter => filter !== false),
    maxBytes: number('max-bytes', 'bytes'),
    maxAgeMs: number('max-age-ms', 'milliseconds'),
    streamOnly: argv['stream-only'],
    inflightMax: number('inflight-max'),
    ackTimeoutMs: number('ack-timeout-ms', 'milliseconds'),
    attemptsMax: number('attempts-max'),
    deliveriesMax: number('deliveries-max'),
    deadLetters: argv['dead-letters'] === false ? removed : argv['dead-letters'],
    partitions: number('partitions'),
    ordered: argv['ordered'],
    ackTopics: argv['ack-topics'],
  }
}
