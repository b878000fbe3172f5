import { availableParallelism } from 'node:os'
import { progressBar } from '../../progress-bar.ts'
import { constantsOf, constantsOption } from './constants-option.ts'
import { givenFlags, parameterOptions } from './parameter-options.ts'
import { untilInterrupted } from '../../process-handlers.ts'
import { reportOptions, writeReport } from './report-output.ts'
import { defineCommand } from '../../define-command.ts'
import { setExitCode } from '../../io.ts'

export const compareCommand = defineCommand({
  command: 'compare',
  describe:
    'Compare this architecture with others on one workload, marking figures as measured, simulated or assumed',
  builder: async yargs => {
    const capacity = await import('../../../sim/capacity/capacity-plan.ts')
    const { compareParameters } = await import('../../../sim/compare/compare-plan.ts')
    const { flagOf } = await import('../../../sim/parameters.ts')
    const { sizedDefaults } = await import('../../../sim/capacity/sized-plan.ts')
    return yargs
      .options(parameterOptions(capacity.workloadParameters, 'Workload:', flagOf, sizedDefaults))
      .options(parameterOptions(capacity.limitParameters, 'Limits:', flagOf, sizedDefaults))
      .options(parameterOptions(compareParameters, 'Comparison:', flagOf))
      .options({ ...constantsOption, ...reportOptions })
  },
  handler: async argv => {
    const { comparePlan } = await import('../../../sim/compare/compare-plan.ts')
    const { runCompare, compareJson } = await import('../../../sim/compare/compare-command.ts')
    const { compareReport } = await import('../../../sim/compare/compare-report.ts')
    const constants = await constantsOf(argv.constants)
    const plan = comparePlan(givenFlags(argv), constants)
    const signal = untilInterrupted()
    const bar = progressBar('simulating')
    const result = await runCompare(plan, {
      constants,
      threads: availableParallelism(),
      signal,
      onProgress: (done, total) => bar.show(done / total),
    }).finally(() => bar.close())
    await writeReport(argv, compareReport(result), compareJson(result))
    setExitCode(result.isComplete ? 0 : 1)
  },
})
