/** Runs `grapevine migrate`, `backup` and `restore` against real node processes. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cp, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { stringify } from 'yaml'
import { readMarker } from '../../src/node/data-dir.ts'
import { cleanEnvironment, grapevine, spawnCli } from '../cli/run-cli.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { RawClient } from '../support/raw-client.ts'
import {
  assertSample,
  assertSession,
  createSession,
  publish,
  resume,
  tryResume,
  writeSample,
} from './sample-data.ts'
import { eventually, polling } from '../support/polling.ts'
import { BrokerProcess } from '../support/broker-process.ts'
import { processTree, untilGone } from '../support/process-tree.ts'

describe('migrate, backup and restore', function () {
  this.timeout(600_000)
  let directory: string
  let etcd: PrivateEtcd
  const running = new Set<BrokerProcess>()

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-data-'))
    etcd = await startPrivateEtcd()
  })

  afterEach(async () => {
    await kill(...running)
    await etcd.close()
    await rm(directory, { recursive: true, force: true })
  })

  const path = (name: string): string => join(directory, name)
  const onEtcd = (): Record<string, string> => ({
    'coordination.store': 'etcd',
    'coordination.etcd.endpoints': etcd.url,
    'mesh.host': '127.0.0.1',
    'mesh.port': '0',
    'sessions.failoverAfterMs': '10000',
  })

  function start(id: string, flags: Record<string, string> = {}, dir = id): Promise<BrokerProcess> {
    const node = BrokerProcess.withFlags(path(dir), {
      'node.id': id,
      'routing.subackBarrier': 'all',
      ...flags,
    })
    running.add(node)
    void node.exited.then(() => running.delete(node))
    return node.untilReady()
  }

  async function kill(...victims: BrokerProcess[]): Promise<void> {
    const pids = victims
      .filter(victim => running.has(victim) && victim.pid > 0)
      .flatMap(({ pid }) => processTree(pid))
    for (const pid of pids) {
      try {
        process.kill(pid, 'SIGKILL')
      } catch {
        // The process has already exited.
      }
    }
    await untilGone(pids)
  }

  /** Writes a configuration file for a node with data directory `dir`, and returns the `--config` arguments. */
  async function configOption(id: string, dir: string, store: 'etcd' | 'embedded'): Promise<string[]> {
    const coordination = { store, ...(store === 'etcd' && { etcd: { endpoints: [etcd.url] } }) }
    const config = { node: { id, dataDir: path(dir) }, auth: { anonymous: true }, coordination }
    await writeFile(path(`${dir}.yaml`), stringify(config))
    return ['--config', path(`${dir}.yaml`)]
  }

  async function run(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await spawnCli(args)
    assert.equal(code, 0, stderr)
    return stdout
  }

  function untilReplicated({ adminUrl }: BrokerProcess, workers = 1): Promise<void> {
    return eventually(async () => {
      const metrics = await (await fetch(`${adminUrl}/metrics`)).text()
      assert.equal(metrics.match(/^grapevine_replica_in_sync(\{.*\})? 1$/gm)?.length, workers)
    })
  }

  for (const workers of [1, 2]) {
    it(`loses no data when a node with ${workers} worker(s) is migrated to etcd, joined by two nodes and permanently lost`, async () => {
      const flags = { 'node.workers': String(workers) }
      const standalone = await start('a', flags)
      await writeSample(standalone, 'sample')
      await standalone.stop()
      const config = await configOption('a', 'a', 'etcd')

      // Kill the first `migrate` once it has changed the directory's marker file. With etcd paused, the migration is unlikely to
      // finish before the kill.
      const first = spawn(process.execPath, [grapevine, 'migrate', ...config], {
        env: cleanEnvironment(),
        stdio: 'ignore',
      })
      const exited = once(first, 'exit')
      await polling({ intervalMs: 1 }).until(
        async () => first.exitCode !== null || (await readMarker(path('a')))?.['coordination'] !== 'embedded',
      )
      await etcd.pause()
      first.kill('SIGKILL')
      await exited
      etcd.resume()
      assert.match(
        await run('migrate', ...config),
        /^migrated a to etcd: 6 sessions, 1 queue, 1 ban|already uses etcd/,
      )

      const a = await start('a', { ...onEtcd(), ...flags })
      const [b, c] = await Promise.all([start('b', onEtcd()), start('c', onEtcd())])
      await untilReplicated(a, workers)
      await eventually(async () => {
        for (const { adminUrl } of [a, b, c])
          assert.doesNotMatch(
            await (await fetch(`${adminUrl}/metrics`)).text(),
            /^grapevine_retained_payloads_misplaced(\{.*\})? [1-9]/m,
          )
      })
      await kill(a)
      await rm(path('a'), { recursive: true })
      await assertSample(c, 'sample')
    })
  }

  it('takes one consistent snapshot of all workers under load', async () => {
    const flags = { 'node.workers': '2' }
    const node = await start('a', flags)
    await writeSample(node, 'sample')
    const readers = Array.from({ length: 8 }, (_, index) => `reader-${index}`)
    for (const reader of readers) await createSession(node, reader)
    const publisher = await RawClient.open(node.mqttPort, 5)
    await publisher.connect({ clientId: 'publisher' })
    let acknowledged = 0
    let isPublishing = true
    const publishing = (async () => {
      for (; isPublishing; acknowledged++)
        await publisher.publishThrough(`to/${readers[acknowledged % readers.length]}`, String(acknowledged), {
          qos: 1,
        })
    })()
    await eventually(async () => assert(acknowledged > 20))
    const before = acknowledged
    // Retry, because the backup fails if an overloaded machine does not schedule a worker in time.
    assert.match(
      await eventually(() => run('backup', path('a.backup'), '--admin', node.adminUrl)),
      /2 workers/,
    )
    isPublishing = false
    await publishing
    await kill(node)

    await run('restore', path('a.backup'), ...(await configOption('a', 'restored', 'embedded')))
    const restored = await start('a', flags, 'restored')
    await assertSample(restored, 'sample')
    await publish(
      restored,
      readers.map(reader => [`to/${reader}`, 'end']),
    )
    const found = new Set<number>()
    for (const reader of readers) {
      const { client } = await resume(restored, reader)
      for (;;) {
        const { payload, messageId = 0 } = await client.take('publish')
        if (String(payload) === 'end') break
        found.add(Number(payload))
        client.send({ cmd: 'puback', messageId })
      }
    }
    // Each message was sent after the previous one was acknowledged, so a consistent snapshot has no gap.
    assert(found.size >= before)
    assert.equal(Math.max(...found), found.size - 1)
  })

  it('leaves failed-over sessions with their new owner when the backup of the failed node is restored', async () => {
    const [a, b] = await Promise.all([start('a', onEtcd()), start('b', onEtcd())])
    await createSession(a, 'device')
    await publish(a, [['to/device', 'before']])
    await run('backup', path('a.backup'), '--admin', a.adminUrl)
    await assertSession(a, 'device', ['before'])
    await publish(a, [['to/device', 'after']])
    await untilReplicated(a)
    await kill(a)
    await b.until(() => b.stderr.includes('failover complete'))

    const output = await run('restore', path('a.backup'), ...(await configOption('a', 'restored', 'etcd')))
    assert.match(output, /0 sessions.*\nleft out .* other nodes own: 1/)
    await assertSession(await start('a', onEtcd(), 'restored'), 'device', ['after'])
  })

  describe('after all nodes crashed and etcd survived', () => {
    const flags = (): Record<string, string> => ({ ...onEtcd(), 'sessions.failoverAfterMs': '600000' })
    const startBoth = (prefix = '') =>
      Promise.all([start('a', flags(), `${prefix}a`), start('b', flags(), `${prefix}b`)])

    it('restores every node, and starts a new session for a client that first connected after the backup', async () => {
      const [a, b] = await startBoth()
      await writeSample(a, 'sample')
      for (const [id, node] of Object.entries({ a, b }))
        await run('backup', path(`${id}.backup`), '--admin', node.adminUrl)
      await createSession(a, 'later')
      await kill(a, b)
      for (const id of ['a', 'b']) {
        const config = await configOption(id, `new-${id}`, 'etcd')
        // The restore is refused until the lease of the crashed node has expired.
        await eventually(() => run('restore', path(`${id}.backup`), ...config, '--discard-replica'))
      }
      const [, restored] = await startBoth('new-')
      await assertSample(restored, 'sample')
      assert.equal((await resume(restored, 'later')).sessionPresent, false)
    })

    it('tells the operator to fence the old processes when the nodes start on copied directories', async () => {
      const [a, b] = await startBoth()
      await writeSample(a, 'sample')
      await kill(a, b)
      for (const id of ['a', 'b']) await cp(path(id), path(`copy-${id}`), { recursive: true })
      const [copy, other] = await startBoth('copy-')
      await eventually(async () => {
        await assert.rejects(tryResume(copy, 'sample-0'), /closed while waiting for connack/)
        assert.match(copy.stderr, /run: grapevine nodes fence/)
      })
      assert.match(
        await run('nodes', 'fence', '--admin', other.adminUrl),
        /^fenced the earlier processes of a, b/,
      )
      await assertSample(other, 'sample')
      assert.match(await run('nodes', 'fence', '--admin', other.adminUrl), /^no member/)
    })
  })
})
