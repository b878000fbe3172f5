import { sessionOps, type SubscribersView } from '../../../src/schemas/admin/sessions.ts'
import { addAdminOptions, adminClient } from '../../admin/admin-options.ts'
import { fetchListing, LISTING_OPTIONS, listingNotes } from '../../admin/listing.ts'
import { printResult } from '../../io.ts'
import { printableName, table } from '../../views/table.ts'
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
  const rows = view.subscribers.map(({ clientId, nodeId = '', filter, qos, connected, denied }) => [
    printableName(clientId),
    nodeId,
    printableName(filter),
    String(qos),
    (connected ? 'connected' : 'offline') + (denied ? ', denied by the ACL' : ''),
  ])
  const lines =
    rows.length === 0 ? ['no subscribers'] : table([['CLIENT ID', 'NODE', 'FILTER', 'QOS', 'STATE'], ...rows])
  return [...lines, ...listingNotes(view)].join('\n')
}
