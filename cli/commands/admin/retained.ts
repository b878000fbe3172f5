import { counted } from '../../../core/plural.ts'
import {
  messageOps,
  type RetainedPageView,
  type WholeRetainedView,
} from '../../../src/schemas/admin/messages.ts'
import type { AdminClient } from '../../admin/admin-client.ts'
import { addAdminOptions, adminClient } from '../../admin/admin-options.ts'
import { fetchListing, LISTING_OPTIONS, listingNotes } from '../../admin/listing.ts'
import { say, UsageError } from '../../errors.ts'
import { printResult, setExitCode } from '../../io.ts'
import { dateTime } from '../../../core/time-text.ts'
import { itemTable, printable, printableName } from '../../views/table.ts'
import { pollWithProgress } from '../../waiting.ts'
import { defineCommand, toggle, type ArgumentsOf } from '../../define-command.ts'

type RetainedArguments = ArgumentsOf<typeof retainedCommand>

const ACTIONS = ['list', 'show', 'delete']

export const retainedCommand = defineCommand({
  command: 'retained [action] [filter]',
  describe: 'List, show or delete the retained messages of the cluster',
  builder: yargs =>
    addAdminOptions(yargs)
      .positional('action', { type: 'string', default: 'list', describe: 'list, show or delete' })
      .positional('filter', {
        type: 'string',
        describe: "a topic filter such as 'site/7/#'; for show, a topic",
      })
      .option('dry-run', toggle('count what delete would remove'))
      .options(LISTING_OPTIONS),
  handler: async (argv): Promise<void> => {
    const client = adminClient(argv)
    const { action, filter } = actionOf(argv)
    if (action === 'list') {
      printResult(argv, await fetchListing(client, messageOps.listRetained, { filter }, argv), renderList)
    } else if (filter === undefined) {
      throw new UsageError(`retained ${action} needs a ${action === 'show' ? 'topic' : 'topic or filter'}`)
    } else if (action === 'show') {
      printResult(argv, await client.call(messageOps.showRetained, { topic: filter }), renderMessage)
    } else {
      await deleteMatching(client, filter, argv)
    }
  },
})

function actionOf(argv: RetainedArguments): Pick<RetainedArguments, 'action' | 'filter'> {
  const { action, filter } = argv
  if (argv['dry-run'] && action !== 'delete')
    throw new UsageError('--dry-run applies only to retained delete')
  if (action === 'delete' && (argv.limit !== undefined || argv.next !== undefined))
    throw new UsageError('retained delete removes every match; --limit and --next apply only to list')
  if (ACTIONS.includes(action)) return argv
  if (filter === undefined) return { action: 'list', filter: action }
  throw new UsageError(`${action} is unknown; the actions are ${ACTIONS.join(', ')}`)
}

async function deleteMatching(client: AdminClient, filter: string, argv: RetainedArguments): Promise<void> {
  const dryRun = argv['dry-run']
  const result = { filter, dryRun, count: 0, complete: false }
  const summary = (): string =>
    `${dryRun ? 'would delete' : 'deleted'} ${counted(result.count, 'retained message')}`
  let next: string | undefined
  const poll = async (): Promise<void> => {
    const step = await client.call(messageOps.deleteRetained, { filter, dryRun, next })
    next = step.next ?? undefined
    result.count += step.count ?? 0
    result.complete = next === undefined
  }
  await poll()
  try {
    await pollWithProgress(() => `the remaining topics: ${summary()} so far`, {
      intervalMs: 0,
      isDone: () => result.complete,
      poll,
    })
  } finally {
    printResult(argv, result, summary)
    if (!result.complete) {
      say('stopped before the end; run the command again')
      setExitCode(1)
    }
  }
}

function renderList(page: RetainedPageView): string {
  const lines = page.messages.length === 0 ? ['no retained message matches'] : messageTable(page.messages)
  return [...lines, ...listingNotes(page)].join('\n')
}

function renderMessage(message: WholeRetainedView): string {
  const reason =
    message.withheld === true
      ? 'the payload requires an operator token'
      : 'the nodes that store the payload are unreachable'
  const text = message.payload ?? `(${reason})`
  const lines = message.encoding === 'base64' ? [`base64: ${text}`] : text.split('\n').map(printable)
  return [...messageTable([message]), '', ...lines].join('\n')
}

function messageTable(messages: RetainedPageView['messages']): string[] {
  return itemTable(messages, {
    TOPIC: ({ topic }) => printableName(topic),
    QOS: ({ qos }) => qos,
    BYTES: ({ bytes }) => bytes,
    'PUBLISHED (UTC)': ({ publishedAtMs: atMs }) => (atMs === null ? 'by the broker' : dateTime(atMs)),
    EXPIRES: ({ expiresAtMs }) => (expiresAtMs === null ? 'never' : dateTime(expiresAtMs)),
  })
}
