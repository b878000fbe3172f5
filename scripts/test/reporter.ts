import { writeFileSync } from 'node:fs'
import Mocha from 'mocha'

const REASON_CHARACTERS_MAX = 600

export interface Results {
  passed: number
  readonly failed: string[]
  readonly skipped: string[]
  /** Time spent in tests and hooks, by the test file's absolute path. */
  readonly fileMs: Record<string, number>
}

/** Mocha's spec reporter, which also writes `Results` as JSON to the file named by its option `output`. */
export default class Reporter extends Mocha.reporters.Spec {
  constructor(runner: Mocha.Runner, options: Mocha.MochaOptions) {
    super(runner, options)
    const results: Results = { passed: 0, failed: [], skipped: [], fileMs: {} }
    const addTime = ({ file, duration = 0 }: Mocha.Runnable): void => {
      if (file !== undefined) results.fileMs[file] = (results.fileMs[file] ?? 0) + duration
    }
    runner.on('pass', () => results.passed++)
    runner.on('fail', (test, error: Error) => {
      // CI may keep only the end of the output, so the summary repeats the reason.
      results.failed.push(`${test.fullTitle()}\n    ${error.message.slice(0, REASON_CHARACTERS_MAX)}`)
    })
    runner.on('pending', test => results.skipped.push(test.fullTitle()))
    runner.on('test end', addTime)
    runner.on('hook end', addTime)
    const { output } = options.reporterOptions as { output: string }
    runner.once('end', () => writeFileSync(output, JSON.stringify(results)))
  }
}
