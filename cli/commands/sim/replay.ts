import { commit } from './commit.ts'
import { wholeNumber } from './numbers.ts'
import { runOf, runOptions } from './run-options.ts'
import { defineCommand, requiredText, TEXT, toggle } from '../../define-command.ts'
import { printResult, setExitCode } from '../../io.ts'

export const replayCommand = defineCommand({
  command: 'replay <seed>',
  describe: 'Replay one seed and print its events in order',
  builder: yargs =>
    yargs
      .positional('seed', requiredText('as printed by sim chaos'))
      .option('faults', { ...TEXT, describe: 'inject only these faults, by number, such as 0,3; or none' })
      .option('detail', toggle('also print every packet and frame'))
      .options(runOptions),
  handler: async argv => {
    const { describeRun, replay } = await import('../../../sim/chaos/chaos-command.ts')
    const code = commit()
    const result = await replay({
      seed: wholeNumber('seed', argv.seed, 0, 2 ** 32 - 1),
      isDetailed: argv.detail,
      keptFaults: indices(argv.faults),
      ...runOf(argv),
    })
    printResult(argv, { commit: code, ...result }, () => describeRun(result, code))
    setExitCode(result.violations.length === 0 ? 0 : 1)
  },
})

function indices(text: string | undefined): readonly number[] | undefined {
  if (text === undefined) return undefined
  return text === 'none' ? [] : text.split(',').map(part => wholeNumber('faults', part, 0, 100_000))
}
