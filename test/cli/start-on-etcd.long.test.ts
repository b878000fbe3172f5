import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { writeFile } from 'node:fs/promises'
import { execFileSync, spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { EtcdEndpoint } from '../../coordination/etcd/etcd-endpoints.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { cleanEnvironment, grapevine, spawnCli, type CliResult } from './run-cli.ts'

/** Covers an etcd that is unavailable or needs credentials, and conflicting node identities. */
describe('grapevine start on etcd', function () {
  this.timeout(60_000)
  let directory: string
  let etcd: PrivateEtcd
  const running: ChildProcess[] = []

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-start-'))
    etcd = await startPrivateEtcd()
  })
  after(async () => {
    for (const child of running) {
      if (child.exitCode !== null) continue
      child.kill('SIGKILL')
      await once(child, 'exit')
    }
    await etcd.close()
    await rm(directory, { recursive: true, force: true })
  })

  function startArguments(nodeId: string, dataDir: string, more: readonly string[] = []): string[] {
    const flags = {
      'node.id': nodeId,
      'node.dataDir': join(directory, dataDir),
      'mqtt.host': '127.0.0.1',
      'mqtt.port': '0',
      'mesh.host': '127.0.0.1',
      'mesh.port': '0',
      'admin.port': '0',
      'coordination.store': 'etcd',
      'coordination.etcd.endpoints': etcd.url,
      'coordination.leaseTtlMs': '2000',
      'coordination.renewIntervalMs': '500',
      'coordination.leaseMarginMs': '300',
      'auth.anonymous': 'true',
      'log.format': 'json',
    }
    return ['start', ...Object.entries(flags).flatMap(([key, value]) => [`--${key}`, value]), ...more]
  }

  const start = (...args: Parameters<typeof startArguments>): Promise<CliResult> =>
    spawnCli(startArguments(...args))

  /** Starts a long-running node; resolves once it is ready. */
  async function run(...args: Parameters<typeof startArguments>): Promise<ChildProcess> {
    const child = spawn(process.execPath, [grapevine, ...startArguments(...args)], {
      env: cleanEnvironment(),
    })
    running.push(child)
    let output = ''
    await new Promise<void>((resolve, reject) => {
      child.stdout.setEncoding('utf8').on('data', (text: string) => {
        output += text
        if (/^ready$/m.test(output)) resolve()
      })
      child.stderr.setEncoding('utf8').on('data', (text: string) => (output += text))
      child.once('exit', code => reject(new Error(`exited with ${code}: ${output}`)))
    })
    return child
  }

  /** Asserts exit code 1 and that the last line of stderr matches every pattern. */
  function assertFault({ code, stderr }: CliResult, ...patterns: RegExp[]): void {
    const last = stderr.trimEnd().split('\n').at(-1) ?? ''
    assert.equal(code, 1, stderr)
    for (const pattern of patterns) assert.match(last, pattern)
  }

  /** Starts a node while etcd is down, and resolves once the node has logged that etcd is unreachable. `until` waits for further output. */
  async function startWithoutEtcd(nodeId: string, more: readonly string[] = []) {
    await etcd.kill()
    const flags = startArguments(nodeId, nodeId, ['--coordination.etcd.timeoutMs', '1000', ...more])
    const child = spawn(process.execPath, [grapevine, ...flags], { env: cleanEnvironment() })
    running.push(child)
    let output = ''
    let wake = (): void => {}
    for (const stream of [child.stdout, child.stderr])
      stream.setEncoding('utf8').on('data', (text: string) => {
        output += text
        wake()
      })
    child.once('close', () => wake())
    const until = async (pattern: RegExp): Promise<void> => {
      while (!pattern.test(output)) {
        assert.equal(child.exitCode, null, output)
        await new Promise<void>(resolve => (wake = resolve))
      }
    }
    await until(/start etcd, or correct.*etcd is unreachable/)
    const stop = async (): Promise<void> => {
      child.kill()
      assert.deepEqual(await once(child, 'exit'), [0, null])
    }
    return { until, stop }
  }

  for (const workers of ['1', '2'])
    it(`waits for etcd to come up and then becomes ready, with node.workers=${workers} @ci`, async () => {
      const flags = ['--node.workers', workers, '--node.cluster', `early-${workers}`]
      const node = await startWithoutEtcd(`early-${workers}`, flags).finally(() => etcd.restart())
      await node.until(/^ready$/m)
      await node.stop()
    })

  it('exits with 0 when it is stopped while it waits for etcd @ci', async () => {
    await startWithoutEtcd('impatient')
      .then(node => node.stop())
      .finally(() => etcd.restart())
  })

  it('exits with 1 on the data directory of another cluster, node or coordination store @ci', async () => {
    const child = await run('a', 'a')
    const stopped = once(child, 'exit')
    child.kill('SIGTERM')
    await stopped
    assertFault(
      await start('a', 'a', ['--node.cluster', 'other']),
      /belongs to cluster "grapevine", this node has cluster "other"/,
      /--node\.dataDir/,
    )
    assertFault(await start('b', 'a'), /belongs to node "a", this node has node "b"/)
    assertFault(await start('a', 'a', ['--coordination.store', 'embedded']), /belongs to coordination "etcd"/)
  })

  it('leaves no restart notice when a second start of a node with workers is refused', async () => {
    const flags = ['--node.workers', '2', '--node.cluster', 'refused']
    const child = await run('double', 'double', flags)
    assert.equal((await start('double', 'double', flags)).code, 1)
    const list = ['--endpoints', etcd.url, 'get', '--prefix', '--keys-only', '/grapevine/refused/restarting/']
    assert.equal(execFileSync('etcdctl', list, { encoding: 'utf8' }), '')
    child.kill('SIGTERM')
    await once(child, 'exit')
  })

  it('exits with 1 when a live node has the same id, and leaves that node running', async () => {
    const child = await run('twin', 'twin-1')
    assertFault(await start('twin', 'twin-2'), /twin/, /node\.id/)
    assert.equal(child.exitCode, null)
  })

  it('allows the same node id in two clusters that share one etcd', async () => {
    await run('same-id', 'one')
    await run('same-id', 'two', ['--node.cluster', 'other'])
  })

  describe('with etcd authentication enabled', () => {
    before(async () => {
      const { client } = new EtcdEndpoint(etcd.url, {})
      await client.auth.userAdd({ name: 'root', password: 'secret' })
      await client.auth.userGrantRole({ user: 'root', role: 'root' })
      await client.auth.userAdd({ name: 'reader', password: 'secret' })
      await client.auth.roleAdd({ name: 'reader' })
      const perm = { permType: 'Read' as const, key: Buffer.from([0]), range_end: Buffer.from([0]) }
      await client.auth.roleGrantPermission({ name: 'reader', perm })
      await client.auth.userGrantRole({ user: 'reader', role: 'reader' })
      await client.auth.authEnable()
      client.close()
      await writeFile(join(directory, 'wrong'), 'guess\n')
      await writeFile(join(directory, 'right'), 'secret\n')
    })

    it('exits with 1 without credentials, naming the keys to set @ci', async () => {
      assertFault(await start('a', 'a'), /coordination\.etcd\.username and passwordFile/)
    })

    it('exits with 1 if its role may read but not write', async () => {
      const file = join(directory, 'right')
      const login = ['--coordination.etcd.username', 'reader', '--coordination.etcd.passwordFile', file]
      assertFault(await start('reader', 'reader', login), /permission/)
    })

    it('exits with 1 on a wrong password, naming the passwordFile key', async () => {
      const login = [
        '--coordination.etcd.username',
        'root',
        '--coordination.etcd.passwordFile',
        join(directory, 'wrong'),
      ]
      assertFault(await start('a', 'a', login), /rejected the user name or password/, /passwordFile/)
    })
  })
})
