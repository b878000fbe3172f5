import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { mkdir, readdir, readFile, stat, writeFile } from 'node:fs/promises'
import { gunzipSync, gzipSync } from 'node:zlib'
import type { LogFields } from '../../core/ports/logger.ts'
import { restore } from '../../src/data-tools/restore.ts'
import { readMarker, writeMarker } from '../../src/node/data-dir.ts'
import { runCli } from '../cli/run-cli.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { inProcessNodes, quiet } from './in-process-nodes.ts'
import { assertSample, assertSession, createSession, publish, resume, writeSample } from './sample-data.ts'
import { eventually } from '../support/polling.ts'

describe('backup and restore of a node with the embedded store', function () {
  this.timeout(60_000)
  const { path, configOf, start, backUp } = inProcessNodes()
  const options = { ...quiet, discardReplica: false, isNodeIdConfigured: true }

  it('restores sessions, queues, retained messages and bans to their state at the time of the backup', async () => {
    const node = await start(configOf('a'))
    await writeSample(node, 'sample')
    const file = path('a.backup')
    const saved = await runCli(['backup', file, '--admin', node.adminUrl])
    assert.match(saved.stdout, /^saved a backup of a to /, saved.stderr)
    assert.equal((await stat(file)).mode & 0o777, 0o600)
    await assertSample(node, 'sample')
    await createSession(node, 'later')

    const config = configOf('a', { dir: 'restored' })
    const flags = [
      '--node.cluster',
      config.node.cluster,
      '--node.dataDir',
      config.node.dataDir,
      '--auth.anonymous',
    ]
    const { stdout, stderr } = await runCli(['restore', file, ...flags])
    assert.match(
      stdout,
      /^restored a as of .*: 6 sessions, 1 queue, 1 ban and the retained messages\n$/,
      stderr,
    )
    const restored = await start(config)
    await assertSample(restored, 'sample')
    assert.equal((await resume(restored, 'later')).sessionPresent, false)
    await publish(restored, [['to/sample-0', 'new']])
    await assertSession(restored, 'sample-0', ['new'])
  })

  it('holds a large payload once, and restores it for every session', async () => {
    const node = await start(configOf('a'))
    const devices = ['d0', 'd1', 'd2', 'd3']
    const image = randomBytes(100_000).toString('hex')
    for (const device of devices) await createSession(node, device)
    await publish(
      node,
      devices.map(device => [`to/${device}`, image]),
    )
    const file = await backUp(node)
    assert(gunzipSync(await readFile(file)).length < 2 * image.length)

    const config = configOf('a', { dir: 'restored' })
    await restore(file, config, options)
    const restored = await start(config)
    for (const device of devices) await assertSession(restored, device, [image])
  })

  it('refuses a truncated, corrupt or foreign file, and leaves the directory empty', async () => {
    const node = await start(configOf('a'))
    await writeSample(node, 'sample')
    const whole = await readFile(await backUp(node))
    const plain = gunzipSync(whole)
    const flipped = Buffer.from(whole)
    flipped.writeUInt8(flipped.readUInt8(whole.length - 6) ^ 1, whole.length - 6)
    const config = configOf('a', { dir: 'target' })
    await mkdir(config.node.dataDir)
    for (const [bytes, message] of [
      ...[0, 30, whole.length >> 1, whole.length - 1].map(
        end => [whole.subarray(0, end), /truncated/] as const,
      ),
      [flipped, /corrupt/],
      [gzipSync(plain.subarray(0, -4)), /truncated/],
      [gzipSync(Buffer.concat([plain, plain])), /data follows/],
      [gzipSync('grapevine backup 1\n\0\0\0\x04null'), /corrupt/],
      [gzipSync('grapevine backup 2\n'), /newer Grapevine/],
      [gzipSync('an archive of something else'), /not a Grapevine backup/],
      [Buffer.from('not even an archive'), /not a Grapevine backup/],
    ] as const) {
      await writeFile(path('bad'), bytes)
      await assert.rejects(restore(path('bad'), config, options), { code: 'BACKUP_INVALID', message })
      assert.deepEqual(await readdir(config.node.dataDir), [])
    }
    for (const file of [path('missing'), path('target')])
      await assert.rejects(restore(file, config, options), { code: 'BACKUP_INVALID', message: /cannot read/ })
  })

  it('refuses the backup of another node, and a directory that is not empty', async () => {
    const node = await start(configOf('a'))
    await createSession(node, 'kept')
    const file = await backUp(node)
    await assert.rejects(restore(file, configOf('b'), options), /node\.id "a", but the configuration has "b"/)
    assert.equal(existsSync(path('b')), false)

    await mkdir(path('other'))
    await writeFile(path('other/notes'), 'mine')
    for (const dir of ['a', 'other'])
      await assert.rejects(restore(file, configOf('a', { dir }), options), /is not empty/)
    assert.deepEqual(await readdir(path('other')), ['notes'])
    await assertSession(node, 'kept', [])
  })

  it('refuses to start a node on an interrupted restore, and allows the restore to be repeated', async () => {
    const node = await start(configOf('a'))
    await createSession(node, 'kept')
    const file = await backUp(node)
    const config = configOf('a', { dir: 'target' })
    await restore(file, config, options)
    await writeMarker(path('target'), { ...(await readMarker(path('target'))), coordination: 'restoring' })
    await assert.rejects(start(config), /"grapevine restore" has not finished/)
    await restore(file, config, options)
    await assertSession(await start(config), 'kept', [])
  })

  it('allows only operators to take a backup, never through the /nodes/ID proxy, and audits authenticated requests', async () => {
    const audit: (LogFields | undefined)[] = []
    const info = (message: string, fields?: LogFields): void => {
      if (message === 'admin order') audit.push(fields)
    }
    const [viewer, operator] = ['v'.repeat(32), 'o'.repeat(32)]
    const admin = { port: 0, viewers: [`grafana=${viewer}`], operators: [`cron=${operator}`] }
    const { adminUrl } = await start(configOf('a', { admin }), {
      ...silentLogger,
      child: () => ({ ...silentLogger, info }),
    })
    const statusOf = async (token: string, prefix = ''): Promise<number> => {
      const headers = { authorization: `Bearer ${token}` }
      const response = await fetch(`${adminUrl}${prefix}/api/v1/backup`, { method: 'POST', headers })
      await response.arrayBuffer()
      return response.status
    }
    assert.equal(await statusOf('unknown'), 401)
    assert.equal(await statusOf(viewer), 403)
    assert.equal(await statusOf(viewer, '/nodes/a'), 403)
    assert.equal(await statusOf(operator, '/nodes/a'), 400)
    assert.equal(await statusOf(operator), 200)
    assert.deepEqual(
      audit.map(fields => `${String(fields?.['who'])} ${String(fields?.['outcome'])}`),
      ['grafana FORBIDDEN', 'grafana FORBIDDEN', 'cron BAD_REQUEST', 'cron done'],
    )
  })

  it('keeps serving while a download stalls, and allows the next backup once that download is cancelled', async () => {
    const node = await start(configOf('a'))
    // Even compressed, these payloads exceed the socket buffers, so the download stalls.
    const payloads = Array.from(
      { length: 48 },
      (_, index) => [`big/${index}`, randomBytes(600_000).toString('base64')] as const,
    )
    await publish(node, payloads, true)
    const stalled = await fetch(`${node.adminUrl}/api/v1/backup`, { method: 'POST' })
    await createSession(node, 'meanwhile')
    await assert.rejects(backUp(node), /another backup of this node is running/)
    await stalled.body?.cancel()
    await eventually(async () => {
      const next = await fetch(`${node.adminUrl}/api/v1/backup`, { method: 'POST' })
      await next.body?.cancel()
      assert.equal(next.status, 200)
    })
  })
})
