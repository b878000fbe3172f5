/** The files of `init` and `join` hold private keys, absolute paths and expiring certificates, so the release writes them during the test. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { loadConfig } from '../../src/config/load-config.ts'
import { MemberDirectory } from '../../src/managed-etcd/member-directory.ts'
import { checkVoter } from '../../src/managed-etcd/preflight.ts'
import { cleanEnvironment, runCli } from '../cli/run-cli.ts'
import { reservePorts, type PortRange } from '../support/free-port-range.ts'
import { releasedSoftware } from './released-software.ts'
import { releasesSince } from './released.ts'

for (const release of releasesSince('7f2782d')) {
  describe(`the files that init of release ${release} wrote`, function () {
    this.timeout(180_000)
    let root: string
    let ports: PortRange

    const nodeArgs = (id: string): string[] => [join(root, id), '--token-file', join(root, 'token')]
    const configFile = (id: string): string => join(root, id, 'node.yaml')
    const configOf = async (id: string) =>
      (await loadConfig({ file: configFile(id), env: {}, flags: {} })).config

    before(async () => {
      root = await mkdtemp(join(tmpdir(), 'grapevine-compat-'))
      ports = await reservePorts(6)
      const voters = ['a', 'b', 'c'].map(
        (id, index) => `${id}=127.0.0.${index + 1}:${ports.first + 2 * index}`,
      )
      const program = join(await releasedSoftware(release), 'bin/grapevine.js')
      const args = [program, 'init', ...nodeArgs('a'), '--node.id', 'a', '--voters', voters.join()]
      await promisify(execFile)(process.execPath, args, { env: cleanEnvironment() })
    })
    after(async () => {
      ports.release()
      await rm(root, { recursive: true })
    })

    it('are a valid configuration that founds the cluster', async () => {
      await succeeds('config', 'check', configFile('a'))
      await checkVoter(await configOf('a'), Date.now())
      assert.equal(await new MemberDirectory(await configOf('a')).readRequest(), 'init')
    })

    it('set up another node', async () => {
      await succeeds('join', ...nodeArgs('b'), '--node.id', 'b')
      await checkVoter(await configOf('b'), Date.now())
      assert.equal((await configOf('b')).admin.token, (await configOf('a')).admin.token)
    })

    it('give their settings to another node', async () => {
      await succeeds('join', ...nodeArgs('c'), '--node.id', 'c', '--settings-from', configFile('a'))
      await checkVoter(await configOf('c'), Date.now())
      assert.equal((await configOf('c')).admin.tls.certFile, join(root, 'c/tls/node.pem'))
    })

    it('have certificates that can be renewed', async () => {
      assert.match(await succeeds('join', ...nodeArgs('a'), '--renew'), /renewed/)
      await checkVoter(await configOf('a'), Date.now())
    })
  })
}

async function succeeds(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runCli(args)
  assert.equal(code, 0, stderr)
  return stdout + stderr
}
