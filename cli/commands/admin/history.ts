import { historyOps, type ClientHistoryView } from '../../../src/schemas/admin/history.ts'
import { addAdminOptions, adminClient } from '../../admin/admin-options.ts'
import { UsageError } from '../../errors.ts'
import { dateTime } from '../../../core/time-text.ts'
import { itemTable, printableName } from '../../views/table.ts'
import { printResult } from '../../io.ts'
import { defineCommand } from '../../define-command.ts'

export const historyCommand = defineCommand({
  command: 'history [client]',
  describe: 'Show the recent history of a client on all nodes: connects, disconnects and their reasons',
  builder: yargs =>
    addAdminOptions(yargs).positional('client', {
      type: 'string',
      describe: 'a client id; put it after -- if it begins with a dash',
    }),
  handler: async argv => {
    const clientId = argv.client
    if (clientId === undefined)
      throw new UsageError('a client id is required; example: grapevine history sensor-7')
    const history = await adminClient(argv).call(historyOps.show, { clientId })
    printResult(argv, history, render)
  },
})

function render({ clientId, events, unresponsive }: ClientHistoryView): string {
  const rows = itemTable(events, {
    UTC: ({ atMs }) => dateTime(atMs),
    NODE: ({ nodeId }) => nodeId,
    EVENT: ({ event }) => event,
    FROM: ({ remote }) => remote ?? '',
    USER: ({ username }) => printableName(username ?? ''),
    '': ({ detail }) => detail,
  })
  const none = `no history for ${printableName(clientId)}: it has not connected recently, or the client id is misspelled`
  const lines = events.length === 0 ? [none] : rows
  if (unresponsive.length > 0)
    lines.push('', `${unresponsive.join(', ')} did not respond, so the history may be incomplete`)
  return lines.join('\n')
}
