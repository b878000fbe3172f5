import { errorMessage } from '../../../core/errors.ts'
import type { LogLevelView } from '../../../src/admin/routes/log-level-routes.ts'
import { LOG_LEVELS, LOG_LEVEL_SECONDS_MAX } from '../../../src/observability/log-level.ts'
import { addAdminOptions, adminClient, quantity } from '../../admin/admin-options.ts'
import { fetchNodes } from '../../admin/admin-requests.ts'
import { TEXT } from '../../common-options.ts'
import { say, UsageError } from '../../errors.ts'
import { printResult } from '../../print-result.ts'
import { dateTime, table } from '../../views/table.ts'
import { defineCommand } from '../../define-command.ts'
import { setExitCode } from '../../io.ts'

export const logLevelCommand = defineCommand({
  command: 'log-level [level]',
  describe: 'Show or change the log level of a running node',
  builder: yargs =>
    addAdminOptions(yargs)
      .positional('level', { type: 'string', choices: LOG_LEVELS })
      .option('for', { ...TEXT, describe: 'return to the previous level after this time, such as 10m' })
      .option('all', { type: 'boolean', default: false, describe: 'on every node' }),
  handler: async argv => {
    const { level } = argv
    const seconds =
      argv.for === undefined ? undefined : quantity('for', argv.for, 'seconds', 1, LOG_LEVEL_SECONDS_MAX)
    if (level === undefined && seconds !== undefined)
      throw new UsageError('--for needs a level; example: grapevine log-level debug --for 10m')
    const change = level === undefined ? {} : ({ method: 'POST', body: { level, seconds } } as const)
    const request = { path: '/api/v1/log-level', mark: 'level', ...change }
    const client = adminClient(argv)
    const askAll = async (): Promise<LogLevelView[]> => {
      const nodes = (await fetchNodes(client)).nodes.filter(({ standIn }) => standIn === undefined)
      const responses = nodes.map(({ nodeId }) =>
        client
          .viaProxy(nodeId)
          .ask<LogLevelView>(request)
          .catch((error: unknown) => fail(`${nodeId}: ${errorMessage(error)}`)),
      )
      return (await Promise.all(responses)).filter(view => view !== undefined)
    }
    const views = argv.all ? await askAll() : [await client.ask<LogLevelView>(request)]
    printResult(argv, argv.all ? views : views[0], () => render(views))
    for (const worker of views.flatMap(({ silent = [] }) => silent))
      fail(`${worker} did not respond; run the command again`)
  },
})

function fail(message: string): undefined {
  say(message)
  setExitCode(1)
}

function render(views: readonly LogLevelView[]): string {
  const rows = views.map(({ nodeId, level, untilMs }) => [
    nodeId,
    level,
    untilMs === null ? '' : `until ${dateTime(untilMs)} UTC`,
  ])
  return table(rows).join('\n')
}
