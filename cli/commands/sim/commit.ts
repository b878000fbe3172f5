import { execFileSync } from 'node:child_process'
import { packageDirectory, packageVersion } from '../../../src/config/package-version.ts'

/**
 * Identifies the running code: the commit and whether the working tree has changes. Returns the package version if git is missing or the
 * package is not the root of a repository, as in another project's node_modules.
 */
export function commit(): string {
  try {
    const run = (args: readonly string[]): string =>
      execFileSync('git', [...args], {
        cwd: packageDirectory(),
        encoding: 'utf8',
        stdio: ['ignore', 'pipe', 'ignore'],
      }).trim()
    if (run(['rev-parse', '--show-prefix']) !== '') return packageVersion()
    const hash = run(['rev-parse', '--short', 'HEAD'])
    return run(['status', '--porcelain', '--untracked-files=no']) === '' ? hash : `${hash} with changes`
  } catch {
    return packageVersion()
  }
}
