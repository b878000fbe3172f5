import { availableParallelism } from 'node:os'
import { progressBar } from '../../progress-bar.ts'
import { constantsOf, constantsOption } from './constants-option.ts'
import { reportOptions, writeReport } from './report-output.ts'
import { readScenario } from './scenario-file.ts'
import { untilInterrupted } from '../../process-handlers.ts'
import { TEXT } from '../../common-options.ts'
import { defineCommand } from '../../define-command.ts'
import { setExitCode } from '../../io.ts'

export const convergenceCommand = defineCommand({
  command: 'convergence',
  describe:
    'Simulate how fast subscriptions reach all nodes, by cluster size, rate, network and gossip settings',
  builder: async yargs => {
    const { scenarioFields } = await import('../../../sim/convergence/scenario.ts')
    for (const [field, { description }] of Object.entries(scenarioFields)) {
      yargs.option(kebabCase(field), {
        ...TEXT,
        describe: description ?? '',
        ...(kebabCase(field) === field ? {} : { alias: field }),
        group: 'Scenario (some fields accept a list, such as 3,20,100):',
      })
    }
    return yargs
      .option('scenario', {
        ...TEXT,
        describe: 'YAML file of these fields, or the name of a built-in scenario; flags override it',
      })
      .options({ ...constantsOption, ...reportOptions })
  },
  handler: async argv => {
    const { scenarioFields } = await import('../../../sim/convergence/scenario.ts')
    const { converge } = await import('../../../sim/convergence/convergence-command.ts')
    const constants = await constantsOf(argv.constants)
    const input: Record<string, unknown> =
      argv.scenario === undefined ? {} : await readScenario(argv.scenario)
    for (const field of Object.keys(scenarioFields)) {
      const text = (argv as Record<string, unknown>)[field]
      if (typeof text === 'string') input[field] = valueOf(field, text)
    }
    const signal = untilInterrupted()
    const bar = progressBar('simulating')
    try {
      const { isComplete, document, report } = await converge(input, constants, {
        threads: availableParallelism(),
        onProgress: share => bar.show(share),
        signal,
      })
      bar.close()
      await writeReport(argv, report, document)
      setExitCode(isComplete ? 0 : 1)
    } finally {
      bar.close()
    }
  },
})

function kebabCase(field: string): string {
  return field.replace(/[A-Z]/g, letter => `-${letter.toLowerCase()}`)
}

/**
 * Parses a flag as a number, boolean, list or partition (10-20:zone). Anything else stays a string, for the schema to
 * validate.
 */
function valueOf(field: string, text: string): unknown {
  if (field === 'partition') {
    const [, from, to, cut] = /^([\d.]+)-([\d.]+):([a-z-]+)$/.exec(text) ?? []
    return cut === undefined ? text : { from: Number(from), to: Number(to), cut }
  }
  if (text.includes(',')) return text.split(',').map(part => valueOf(field, part.trim()))
  if (text === 'true' || text === 'false') return text === 'true'
  return /^-?\d+(\.\d+)?$/.test(text) ? Number(text) : text
}
