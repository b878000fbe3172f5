import { sessionOps, type SubscribersView } from '../../../src/schemas/admin/sessions.ts'
import { addAdminOptions, adminClient } from '../../admin/admin-options.ts'
import { fetchListing, LISTING_OPTIONS, listingNotes } from '../../admin/listing.ts'
import { printResult } from '../../io.ts'
import { itemTable, printableName } from '../../views/table.ts'
import { defineCommand, requiredText } from '../../define-command.ts'

export const subscribersCommand = defineCommand({
  command: 'subscribers <topic>',
  describe: 'List the clients on all nodes whose subscriptions match a topic',
  builder: yargs =>
    addAdminOptions(yargs)
      .positional('topic', requiredText('a topic name, without wildcards'))
      .options(LISTING_OPTIONS),
  handler: async argv => {
    const page = await fetchListing(adminClient(argv), sessionOps.subscribers, { topic: argv.topic }, argv)
    printResult(argv, page, render)
  },
})

function render(view: SubscribersView): string {
  const lines = itemTable(view.subscribers, {
    'CLIENT ID': ({ clientId }) => printableName(clientId),
    NODE: ({ nodeId = '' }) => nodeId,
    FILTER: ({ filter }) => printableName(filter),
    QOS: ({ qos }) => qos,
    STATE: ({ connected, denied }) =>
      (connected ? 'connected' : 'offline') + (denied ? ', denied by the ACL' : ''),
  })
  return [...(view.subscribers.length === 0 ? ['no subscribers'] : lines), ...listingNotes(view)].join('\n')
}
