import { availableParallelism } from 'node:os'
import { progressBar } from '../../progress-bar.ts'
import { commit } from './commit.ts'
import { wholeNumber } from './numbers.ts'
import { runOf, runOptions } from './run-options.ts'
import { untilInterrupted } from '../../process-handlers.ts'
import { defineCommand, TEXT } from '../../define-command.ts'
import { print, printResult, setExitCode } from '../../io.ts'

export const chaosCommand = defineCommand({
  command: 'chaos',
  describe: 'Inject faults into simulated clusters, one run per seed, and check the invariants',
  builder: yargs =>
    yargs
      .option('seeds', { ...TEXT, default: '20', describe: 'number of runs' })
      .option('from', { ...TEXT, default: '1', describe: 'the first seed' })
      .option('shrink', {
        type: 'boolean',
        default: true,
        describe: 'reduce a failing run to the faults that cause it; --no-shrink is faster',
      })
      .option('jobs', {
        ...TEXT,
        describe: 'seeds to run in parallel (default: one per CPU); does not affect the results',
      })
      .options(runOptions),
  handler: async argv => {
    const { chaos, describeFailure, describeSummary } = await import('../../../sim/chaos/chaos-command.ts')
    const signal = untilInterrupted()
    const { jobs } = argv
    const plan = {
      from: wholeNumber('from', argv.from, 0, 2 ** 32 - 1),
      seeds: wholeNumber('seeds', argv.seeds, 1, 1_000_000),
      isShrinking: argv.shrink,
      commit: commit(),
      threads: jobs === undefined ? availableParallelism() : wholeNumber('jobs', jobs, 1, 256),
      ...runOf(argv),
    }
    const bar = progressBar(`${plan.seeds} seeds`)
    const summary = await chaos(
      plan,
      ({ seed }, failure) => {
        if (failure !== undefined && !argv.json) {
          bar.close()
          print(describeFailure(failure))
        }
        bar.show((seed - plan.from + 1) / plan.seeds)
      },
      signal,
    ).finally(() => bar.close())
    printResult(argv, summary, () => describeSummary(summary))
    setExitCode(summary.failed.length === 0 && !summary.isInterrupted ? 0 : 1)
  },
})
