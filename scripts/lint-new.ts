/**
 * Like `npm run lint`, for the files that have changed since the latest release. That release passed the full check, which takes ten CPU
 * minutes.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { releases } from '../test/compat/released.ts'

function changedFiles(): string[] {
  const args = ['diff', '--name-only', '--diff-filter=d', '-z', releases.at(-1)!]
  try {
    return execFileSync('git', args, { encoding: 'utf8' }).split('\0').filter(Boolean)
  } catch {
    // A shallow clone lacks the release.
    return ['.']
  }
}

function passes(command: string, args: readonly string[]): boolean {
  return spawnSync(command, args, { stdio: 'inherit' }).status === 0
}

const files = changedFiles()
const isClean =
  files.length === 0 ||
  (passes('eslint', ['--no-warn-ignored', ...files]) &&
    passes('prettier', ['--check', '--ignore-unknown', ...files]))
process.exitCode = isClean ? 0 : 1
