import { defineCommand, TEXT } from '../../define-command.ts'
import { setExitCode } from '../../io.ts'
import { untilInterrupted } from '../../process-handlers.ts'
import { progressBar } from '../../progress-bar.ts'
import { wholeNumber } from './numbers.ts'
import { checkWritable, reportOptions, writeReport } from './report-output.ts'

export const ageCommand = defineCommand({
  command: 'age',
  describe:
    'Simulate a year of restarts, replaced nodes and changing clients, and check that no state keeps growing',
  builder: yargs =>
    yargs.options({
      seed: { ...TEXT, default: '1', describe: 'the same seed gives the same events' },
      weeks: { ...TEXT, default: '52', describe: 'simulated weeks, 52 to 520; one node is replaced in each' },
      'node-workers': { ...TEXT, default: '1', describe: 'workers per broker, 1 to 4' },
      ...reportOptions,
    }),
  handler: async argv => {
    const options = {
      seed: wholeNumber('seed', argv.seed, 0, 2 ** 32 - 1),
      weeks: wholeNumber('weeks', argv.weeks, 52, 520),
      workers: wholeNumber('node-workers', argv['node-workers'], 1, 4),
    }
    await checkWritable('html', argv.html)
    const { age } = await import('../../../sim/age/age-command.ts')
    const { ageReport } = await import('../../../sim/age/age-report.ts')
    const bar = progressBar(`${options.weeks} weeks`)
    const run = await age(options, share => bar.show(share), untilInterrupted()).finally(() => bar.close())
    await writeReport(argv, ageReport(run), run)
    setExitCode(run.isPassed ? 0 : 1)
  },
})
