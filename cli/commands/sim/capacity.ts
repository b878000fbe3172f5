import { say } from '../../errors.ts'
import { progressBar } from '../../progress-bar.ts'
import { constantsOf, constantsOption } from './constants-option.ts'
import { givenFlags, parameterOptions } from './parameter-options.ts'
import { untilInterrupted } from '../../process-handlers.ts'
import { defineCommand, TEXT, toggle } from '../../define-command.ts'
import { reportOptions, writeReport } from './report-output.ts'
import { print, setExitCode } from '../../io.ts'

/** Fraction of the available memory that a run may use if `--memory-max` is 0, its default. */
const FREE_SHARE = 0.8
/** Flags that affect only the detailed report, and therefore select it. */
const DETAIL_FLAGS = ['html', 'seed', 'local-sample', 'memory-max', 'bench-peers']

export const capacityCommand = defineCommand({
  command: 'capacity',
  describe: 'Estimate the machines and settings for a workload, and the duration of a reconnect storm',
  builder: async yargs => {
    const plan = await import('../../../sim/capacity/capacity-plan.ts')
    const { flagOf } = await import('../../../sim/parameters.ts')
    const { sizedDefaults } = await import('../../../sim/capacity/sized-plan.ts')
    return yargs
      .options(parameterOptions(plan.workloadParameters, 'Workload:', flagOf, sizedDefaults))
      .options(parameterOptions(plan.deviceParameters, 'Workload:', flagOf, sizedDefaults))
      .options(parameterOptions(plan.limitParameters, 'Limits:', flagOf, sizedDefaults))
      .options(parameterOptions(plan.memoryParameters, 'Memory:', flagOf))
      .options(parameterOptions(plan.runParameters, 'Run (each implies --details):', flagOf))
      .option('sizes', {
        ...TEXT,
        defaultDescription: plan.defaultSizes,
        describe: 'further client counts for the detailed report, comma-separated, or none',
      })
      .option(
        'details',
        toggle(
          'also print the calculation; like --json and --html, this builds the routing structures at full size',
        ),
      )
      .options({ ...constantsOption, ...reportOptions })
  },
  handler: async argv => {
    const { sizedPlan } = await import('../../../sim/capacity/sized-plan.ts')
    const given = givenFlags(argv)
    const constants = await constantsOf(argv.constants)
    const plan = sizedPlan(given, constants)
    const hasSizes = given.has('sizes') && plan.sizes.length > 0
    const isDetailed =
      argv['details'] === true || argv.json || hasSizes || DETAIL_FLAGS.some(flag => given.has(flag))
    if (!isDetailed) {
      const { verdictReport } = await import('../../../sim/capacity/verdict-report.ts')
      const { reportText } = await import('../../../bench/document/report-text.ts')
      print(reportText(verdictReport(plan, constants)))
      return
    }
    const { runCapacity, capacityJson } = await import('../../../sim/capacity/capacity-command.ts')
    const memoryMaxBytes = plan.run.memoryMax * 1e9 || process.availableMemory() * FREE_SHARE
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
