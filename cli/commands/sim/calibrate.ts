import { mkdir, writeFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { GrapevineError } from '../../../core/errors.ts'
import { say, UsageError } from '../../errors.ts'
import { wholeNumber } from './numbers.ts'
import { untilInterrupted } from '../../process-handlers.ts'
import { defineCommand, JSON_OPTION, TEXT } from '../../define-command.ts'
import { printResult, setExitCode } from '../../io.ts'

export const calibrateCommand = defineCommand({
  command: 'calibrate',
  describe: 'Measure the cost of operations on this machine, and compare the models with real nodes',
  builder: yargs =>
    yargs
      .option('write', {
        ...TEXT,
        default: '.grapevine/calibration.json',
        describe: 'output file for the measurements; other simulator commands take it as --constants',
      })
      .option('repeat', {
        ...TEXT,
        default: '3',
        describe:
          'number of repetitions of each part except compaction, cpu and convergence; medians are used',
      })
      .option('skip', {
        choices: ['etcd'] as const,
        requiresArg: true,
        describe:
          'skip the parts that need etcd; links, gossip, routing structures, durable queues and compaction are still measured',
      })
      .option('only', {
        ...TEXT,
        describe:
          'comma-separated parts to measure: gossip, structures, queues, compaction, etcd, traffic, copies, clients, connections, cpu (or retained), convergence; the others keep their built-in values',
      })
      .conflicts('only', 'skip')
      .option('json', JSON_OPTION),
  handler: async ({ write, repeat, skip, only, json }) => {
    const repetitions = wholeNumber('repeat', repeat, 1, 100)
    const calibration = await import('../../../sim/calibrate/calibrate.ts')
    const { calibrationParts, partsWithoutEtcd } = calibration
    const all = skip === 'etcd' ? partsWithoutEtcd : calibrationParts
    const parts = only === undefined ? all : partsOf(only, calibrationParts)
    const found = calibration.lookForEtcd()
    if (parts.some(part => !partsWithoutEtcd.includes(part)) && 'missing' in found) {
      throw new GrapevineError(
        'ETCD_NOT_FOUND',
        `calibration needs a real etcd and none is on PATH: install ${found.missing}; or skip the parts that need it with --skip etcd`,
      )
    }
    const { openLab } = await import('../../../sim/calibrate/lab.ts')
    const signal = untilInterrupted(new Error('stopped'))
    const lab = openLab({ repetitions, signal, progress: say })
    const today = new Date().toISOString().slice(0, 10)
    const result = await calibration.calibrate(lab, { parts, today })
    await mkdir(dirname(write), { recursive: true })
    await writeFile(write, `${JSON.stringify(result.constants, undefined, 2)}\n`)
    const { isWithin } = await import('../../../sim/calibrate/comparison.ts')
    const { calibrationReport } = await import('../../../sim/calibrate/calibration-report.ts')
    const { reportText } = await import('../../../bench/document/report-text.ts')
    printResult({ json }, result, () => reportText(calibrationReport(result)))
    say(`measurements written to ${write}; pass them to other simulator commands with --constants ${write}`)
    for (const name of result.unmeasured)
      say(
        `${name} was lost in the noise and keeps its built-in value; use an idle machine, or raise --repeat`,
      )
    setExitCode(result.unmeasured.length === 0 && result.comparisons.every(isWithin) ? 0 : 1)
  },
})

/** Parses a comma-separated list of parts. Throws a UsageError that lists the valid ones. */
function partsOf<T extends string>(text: string, known: readonly T[]): readonly T[] {
  const parts = text.split(',').map(part => (part === 'retained' ? 'cpu' : part))
  const unknown = parts.find(part => !known.some(each => each === part))
  if (unknown !== undefined)
    throw new UsageError(`only: unknown part "${unknown}"; the parts are ${known.join(', ')}`)
  return known.filter(part => parts.includes(part))
}
