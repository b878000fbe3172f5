/**
 * Builds a given version of etcd and etcdctl from their Go modules, to test against the releases that users run.
 *
 * `node_modules/.bin/node scripts/build-etcd.ts 3.6` prints the folder with both programs. Builds are kept in the user's cache.
 * Requires Go, and takes a few minutes of CPU time per version.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { cached, isCached } from './tool-cache.ts'

/** The version to build for each release series. */
export const etcdReleases: Readonly<Record<string, string>> = {
  '3.5': '3.5.36',
  '3.6': '3.6.17',
  '3.7': '3.7.5',
}

/** etcd 3.5 needs this old OpenTelemetry release; Go would otherwise select a later one that other modules require. */
const OLD_TELEMETRY =
  'replace go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc => ' +
  'go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc v0.46.0\n'

const MAIN = `package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() { etcdmain.Main(os.Args) }
`

/**
 * Returns the folder with `etcd` and `etcdctl`, or undefined if they are not cached and Go is missing. Throws if the
 * build fails.
 */
export function buildEtcd(version: string): string | undefined {
  const name = `etcd-${version}`
  if (!isCached(name) && spawnSync('go', ['version']).status !== 0) return undefined
  return cached(name, folder => {
    const modules = ['server', 'etcdctl'].map(part => `require go.etcd.io/etcd/${part}/v3 v${version}\n`)
    if (version.startsWith('3.5.')) modules.push(OLD_TELEMETRY)
    writeFileSync(join(folder, 'go.mod'), `module etcd\n\n${modules.join('')}`)
    writeFileSync(join(folder, 'main.go'), MAIN)
    for (const [program, source] of [
      ['etcd', '.'],
      ['etcdctl', 'go.etcd.io/etcd/etcdctl/v3'],
    ] as const) {
      execFileSync('go', ['build', '-mod=mod', '-o', program, source], {
        cwd: folder,
        stdio: ['ignore', 2, 2],
      })
    }
  })
}

if (process.argv[1] === import.meta.filename) {
  const wanted = process.argv[2] ?? '3.6'
  const folder = buildEtcd(etcdReleases[wanted] ?? wanted)
  if (folder === undefined) {
    console.error('build-etcd: this needs Go, and there is no `go` on PATH; see https://go.dev/doc/install')
    process.exitCode = 1
  } else console.log(folder)
}
