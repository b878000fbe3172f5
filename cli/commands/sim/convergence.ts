import { setFlagsFromString } from 'node:v8'
import { readFile, writeFile } from 'node:fs/promises'
import { availableParallelism } from 'node:os'
import { resolve } from 'node:path'
import { configError } from '../../../core/errors.ts'
import type { Software } from '../../../sim/convergence/experiment.ts'
import { packageVersion } from '../../../src/config/package-version.ts'
import { defineCommand, TEXT } from '../../define-command.ts'
import { say } from '../../errors.ts'
import { io, setExitCode } from '../../io.ts'
import { untilInterrupted } from '../../process-handlers.ts'
import { progressBar } from '../../progress-bar.ts'
import { commit } from './commit.ts'
import { constantsOf, constantsOption } from './constants-option.ts'
import { checkWritable, reportOptions, writeReport } from './report-output.ts'
import { readScenario, scenarioNames } from './scenario-file.ts'
import { scenarioFlags, scenarioOptions } from './scenario-options.ts'

const HELP_COLUMNS = 120

export const convergenceCommand = defineCommand({
  command: 'convergence',
  describe: 'Simulate how fast subscriptions reach all nodes, by mode, cluster size, workload and network',
  builder: async yargs => {
    yargs.options(await scenarioOptions())
    const names = (await scenarioNames()).join(', ')
    return yargs
      .options({
        scenario: {
          ...TEXT,
          describe: `YAML file of the settings above in camelCase, which flags override, or a built-in scenario: ${names}`,
        },
        ...constantsOption,
        ...reportOptions,
        csv: { ...TEXT, describe: 'write one row per point and seed to this CSV file' },
      })
      .epilogue(
        'Example:\n  $0 sim convergence --nodes 5,20 --mode gossip,etcd --seeds 6 --csv out.csv --html out.html',
      )
      .wrap(Math.min(HELP_COLUMNS, io().stdout.columns || HELP_COLUMNS))
  },
  handler: async argv => {
    // The Bloom filters of 300 members take gigabytes, and V8 would begin a full garbage collection whenever they have grown a little.
    setFlagsFromString('--external-memory-accounted-in-global-limit')
    const { converge } = await import('../../../sim/convergence/convergence-command.ts')
    const constants = await constantsOf(argv.constants)
    const input = {
      ...(argv.scenario === undefined ? {} : await readScenario(argv.scenario)),
      ...(await scenarioFlags(argv)),
    }
    await checkOutputs(argv.csv, argv.html)
    const software = await runningSoftware()
    const signal = untilInterrupted()
    const bar = progressBar('simulating')
    const { isComplete, failures, document, report, csv } = await converge(input, constants, {
      software,
      threads: availableParallelism(),
      availableBytes: process.availableMemory(),
      onProgress: share => bar.show(share),
      signal,
    }).finally(() => bar.close())
    for (const failure of failures) say(failure)
    try {
      await writeReport(argv, report, document)
    } finally {
      if (argv.csv !== undefined) {
        await writeFile(argv.csv, csv)
        say(`the ${isComplete ? 'runs' : 'finished runs of the interrupted sweep'} are in ${argv.csv}`)
      }
    }
    setExitCode(isComplete ? 0 : 1)
  },
})

async function checkOutputs(csv: string | undefined, html: string | undefined): Promise<void> {
  if (csv !== undefined && html !== undefined && resolve(csv) === resolve(html))
    throw configError(`--csv and --html both name ${csv}; use two files`)
  await checkWritable('csv', csv)
  await checkWritable('html', html)
}

async function runningSoftware(): Promise<Software> {
  // The package does not export its package.json; its entry point is dist/src/index.js.
  const manifest = new URL('../../package.json', import.meta.resolve('@libp2p/gossipsub'))
  const { version: gossipsub } = JSON.parse(await readFile(manifest, 'utf8')) as { version: string }
  return { version: packageVersion(), commit: commit(), node: process.versions.node, gossipsub }
}
