import { addAdminOptions, adminClient, wholeNumber } from '../../admin/admin-options.ts'
import { interruptibly, sleep, withProgress } from '../../waiting.ts'
import { Rebalancer } from '../../rebalance/rebalancer.ts'
import { requestStep, surveyCluster } from '../../rebalance/requests.ts'
import { renderProgress, renderRebalance } from '../../rebalance/view.ts'
import { defineCommand, TEXT, toggle } from '../../define-command.ts'
import { printResult, setExitCode } from '../../io.ts'

const RATE_MAX = 1_000_000

export const rebalanceCommand = defineCommand({
  command: 'rebalance',
  describe: 'Move sessions and clients from fuller nodes until all are within 10 % of the mean',
  builder: yargs =>
    addAdminOptions(yargs)
      .option('rate', {
        ...TEXT,
        default: '100',
        describe: 'maximum sessions migrated or clients disconnected per second, in the whole cluster',
      })
      .option('dry-run', toggle('show the plan and change nothing')),
  handler: async argv => {
    const ratePerSecond = wholeNumber('rate', argv.rate, 1, RATE_MAX)
    const isDryRun = argv['dry-run']
    const client = adminClient(argv)
    const survey = await surveyCluster(client)
    const report = await interruptibly(async signal => {
      const rebalancer = new Rebalancer(
        {
          signal,
          survey: () => surveyCluster(client),
          step: transfer => requestStep(client, transfer),
          sleep: ms => sleep(ms, signal),
        },
        survey,
      )
      const progress = (): string => `the rebalance: ${renderProgress(rebalancer.report())}`
      return isDryRun ? rebalancer.report() : withProgress(progress, rebalancer.run(ratePerSecond))
    })
    printResult(argv, report, () => renderRebalance(report, isDryRun))
    if (!isDryRun && !report.balanced) setExitCode(1)
  },
})
