import { say } from '../../errors.ts'
import { progressBar } from '../../progress-bar.ts'
import { constantsOf, constantsOption } from './constants-option.ts'
import { givenFlags, parameterOptions } from './parameter-options.ts'
import { untilInterrupted } from '../../process-handlers.ts'
import { TEXT } from '../../common-options.ts'
import { reportOptions, writeReport } from './report-output.ts'
import { defineCommand } from '../../define-command.ts'
import { setExitCode } from '../../io.ts'

/** Fraction of the available memory that a run may use if `--memory-max` is 0, its default. */
const FREE_SHARE = 0.8

export const capacityCommand = defineCommand({
  command: 'capacity',
  describe:
    'Estimate the node and etcd resources for a workload; routing structures are built at full size, the rest is calculated',
  builder: async yargs => {
    const plan = await import('../../../sim/capacity/capacity-plan.ts')
    const { flagOf } = await import('../../../sim/parameters.ts')
    return yargs
      .options(parameterOptions(plan.workloadParameters, 'Workload:', flagOf))
      .options(parameterOptions(plan.deviceParameters, 'Workload:', flagOf))
      .options(parameterOptions(plan.limitParameters, 'Limits:', flagOf))
      .options(parameterOptions(plan.memoryParameters, 'Memory:', flagOf))
      .options(parameterOptions(plan.runParameters, 'Run:', flagOf))
      .option('sizes', {
        ...TEXT,
        default: plan.defaultSizes,
        describe: 'further client counts to check against the limits, comma-separated, or none',
      })
      .options({ ...constantsOption, ...reportOptions })
  },
  handler: async argv => {
    const { capacityPlan } = await import('../../../sim/capacity/capacity-plan.ts')
    const { runCapacity, capacityJson } = await import('../../../sim/capacity/capacity-command.ts')
    const plan = capacityPlan(givenFlags(argv))
    const memoryMaxBytes = plan.run.memoryMax * 1e9 || process.availableMemory() * FREE_SHARE
    const constants = await constantsOf(argv.constants)
    const signal = untilInterrupted()
    const { buildPlan } = await import('../../../sim/capacity/build-plan.ts')
    say(`building needs about ${(buildPlan(plan, constants).bytes / 1e9).toFixed(1)} GB of memory`)
    const startedAtMs = performance.now()
    const bar = progressBar('building')
    const run = await runCapacity(plan, {
      constants,
      memoryMaxBytes,
      signal,
      onProgress: share => bar.show(share),
    }).finally(() => bar.close())
    const seconds = (performance.now() - startedAtMs) / 1000
    const peakGb = (process.resourceUsage().maxRSS * 1024) / 1e9
    const { capacityReport } = await import('../../../sim/capacity/capacity-report.ts')
    await writeReport(argv, capacityReport(run, constants), capacityJson(run, constants))
    say(`took ${seconds.toFixed(1)} s and ${peakGb.toFixed(2)} GB of memory at peak`)
    setExitCode(run.result.isComplete ? 0 : 1)
  },
})
