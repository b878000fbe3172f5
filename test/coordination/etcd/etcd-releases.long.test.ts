import assert from 'node:assert/strict'
import { execFile, spawnSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { buildEtcd, etcdReleases } from '../../../scripts/build-etcd.ts'

const root = join(import.meta.dirname, '../../..')
const all = readdirSync(import.meta.dirname).filter(
  name =>
    /(?<!\.long)\.test\.ts$/.test(name) &&
    readFileSync(join(import.meta.dirname, name), 'utf8').includes('startPrivateEtcd'),
)

const managed = [
  'supervisor',
  'recovery',
  'recovery.long',
  'membership.long',
  'brokers.long',
  'machine-loss.long',
  'containers.long',
  'cluster-backup.long',
].map(name => `../../managed-etcd/${name}.test.ts`)

/** Test files to run per release. 3.4 is Debian's build on PATH; it cannot be built like the others. */
const runs: readonly (readonly [version: string, files: readonly string[]])[] = [
  ['3.4', all],
  ...Object.values(etcdReleases).map(version => [version, [...all, ...managed]] as const),
  // This release allows only root to read the etcd status. The test checks that `store.status()` does not throw for another user.
  ['3.6.9', ['documented-user.test.ts']],
]

describe('coordination on commonly deployed etcd releases @soak', function () {
  this.timeout(1_800_000)

  for (const [version, files] of runs) {
    describe(`etcd ${version}`, () => {
      const env = { ...process.env }

      before(function () {
        const isOnPath = version === '3.4'
        const folder = isOnPath ? undefined : buildEtcd(version)
        if (folder !== undefined) env['PATH'] = folder + delimiter + (env['PATH'] ?? '')
        const { status, stdout } = spawnSync('etcd', ['--version'], { env, encoding: 'utf8' })
        if (status === 0 && stdout.includes(`etcd Version: ${version}`)) return
        const remedy = isOnPath ? 'on Debian, install etcd-server' : 'install Go, with which it is built'
        console.log(`      skipped: there is no etcd ${version} here; ${remedy}`)
        this.skip()
      })

      for (const file of files) {
        it(`passes ${file}`, async () => {
          const { failed, output } = await runMocha(join(import.meta.dirname, file), env)
          assert.ok(!failed, output)
        })
      }
    })
  }
})

function runMocha(file: string, env: NodeJS.ProcessEnv): Promise<{ failed: boolean; output: string }> {
  const mocha = join(root, 'node_modules/mocha/bin/mocha.js')
  const options = { cwd: root, env, maxBuffer: 2 ** 26 }
  return new Promise(resolve => {
    execFile(process.execPath, [mocha, file], options, (error, stdout, stderr) => {
      resolve({ failed: error !== null, output: stdout + stderr })
    })
  })
}
