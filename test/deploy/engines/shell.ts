import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'

export const checkout = join(import.meta.dirname, '../../..')

const cache = process.env['ENGINES_CACHE'] ?? assert.fail('run these tests with npm run test:engines')
/** The source tree of the latest release, which run.sh extracts. */
export const releasedTree = join(cache, 'release')

/** Runs a script in Bash, and returns its stdout. Rejects as soon as one of its commands fails. */
export type Shell = (script: string, variables?: Readonly<Record<string, string>>) => Promise<string>

export function shell(cwd: string, common: Readonly<Record<string, string>> = {}): Shell {
  return async (script, variables) => {
    const options = { cwd, env: { ...process.env, ...common, ...variables }, maxBuffer: 2 ** 28 }
    const running = promisify(execFile)('bash', ['-e', '-o', 'pipefail', '-c', script], options)
    running.child.stdin?.end()
    return (await running).stdout.trim()
  }
}

/** Returns an `afterEach` hook that saves the output of `script` if the test has failed. */
export function saveLogsOfFailure(sh: Shell, script: string): (this: Mocha.Context) => Promise<void> {
  return async function () {
    if (this.currentTest?.isFailed() !== true) return
    const file = `logs/${this.currentTest.fullTitle().replaceAll(/\W+/g, '-')}.log`
    writeFileSync(join(cache, file), await sh(`{ ${script}; } 2>&1 || true`))
    console.log(`      ${this.currentTest.err?.message}\n      See ${file} in the cache.`)
  }
}

/** Returns the shell blocks in a section of a page in docs/operate. */
export function manualCommands(page: string, heading: string): string[] {
  const sections = readFileSync(join(checkout, 'docs/operate', page), 'utf8').split(/^##+ /m)
  const section = sections.find(text => text.startsWith(`${heading}\n`))
  assert.ok(section !== undefined, `${page} has no section "${heading}"`)
  return [...section.matchAll(/^ *```sh\n(.*?)^ *```/gms)].map(([, commands = '']) => commands)
}

/** Replaces a part of the manual's commands that does not fit the test. */
export function adapt(commands: string | undefined, part: string, replacement: string): string {
  assert.ok(commands?.includes(part) === true, `the manual no longer has "${part}" in:\n${commands}`)
  return commands.replaceAll(part, replacement)
}
