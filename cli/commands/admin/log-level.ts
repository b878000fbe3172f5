import { errorMessage } from '../../../core/errors.ts'
import { nodeSettingOps, type LogLevelView } from '../../../src/schemas/admin/node-settings.ts'
import { LOG_LEVEL_SECONDS_MAX, LOG_LEVELS } from '../../../core/ports/logger.ts'
import { addAdminOptions, adminClient, quantity } from '../../admin/admin-options.ts'
import { defineCommand, TEXT, toggle } from '../../define-command.ts'
import { UsageError } from '../../errors.ts'
import { printResult } from '../../io.ts'
import { dateTime } from '../../../core/time-text.ts'
import { table } from '../../views/table.ts'
import type { AdminClient } from '../../admin/admin-client.ts'
import { collect, fetchAdminNodes, reportFailure } from '../../admin/member-clients.ts'

export const logLevelCommand = defineCommand({
  command: 'log-level [level]',
  describe: 'Show or change the log level of a running node',
  builder: yargs =>
    addAdminOptions(yargs)
      .positional('level', { type: 'string', choices: LOG_LEVELS })
      .option('for', { ...TEXT, describe: 'return to the previous level after this time, such as 10m' })
      .option('all', toggle('on every node')),
  handler: async argv => {
    const { level } = argv
    const seconds =
      argv.for === undefined ? undefined : quantity('for', argv.for, 'seconds', 1, LOG_LEVEL_SECONDS_MAX)
    if (level === undefined && seconds !== undefined)
      throw new UsageError('--for needs a level; example: grapevine log-level debug --for 10m')
    const client = adminClient(argv)
    const ask = (node: AdminClient) =>
      level === undefined
        ? node.call(nodeSettingOps.logLevel)
        : node.call(nodeSettingOps.setLogLevel, { level, seconds })
    const askMember = ({ nodeId }: { nodeId: string }) =>
      ask(client.viaProxy(nodeId)).catch((error: unknown) => {
        throw new Error(`${nodeId}: ${errorMessage(error)}`)
      })
    const views = argv.all
      ? await collect((await fetchAdminNodes(client)).map(askMember))
      : [await ask(client)]
    printResult(argv, argv.all ? views : views[0], () => render(views))
    for (const worker of views.flatMap(({ unresponsive = [] }) => unresponsive))
      reportFailure(`${worker} did not respond; run the command again`)
  },
})

function render(views: readonly LogLevelView[]): string {
  const rows = views.map(({ nodeId, level, untilMs }) => [
    nodeId,
    level,
    untilMs === null ? '' : `until ${dateTime(untilMs)} UTC`,
  ])
  return table(rows).join('\n')
}
