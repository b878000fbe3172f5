/** Installs Node-RED from npm into the user's cache, for a long test. It is not a dependency of the package. */
import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { cached } from './tool-cache.ts'

const VERSION = '5.0.7'

/** Returns the path of Node-RED's main script. Throws if the installation fails. */
export function fetchNodeRed(): string {
  const installed = cached(`node-red-${VERSION}`, folder => {
    writeFileSync(join(folder, 'package.json'), JSON.stringify({ dependencies: { 'node-red': VERSION } }))
    execFileSync('npm', ['install', '--prefix', folder, '--ignore-scripts', '--no-audit', '--no-fund'], {
      stdio: ['ignore', 2, 2],
    })
  })
  return join(installed, 'node_modules/node-red/red.js')
}
