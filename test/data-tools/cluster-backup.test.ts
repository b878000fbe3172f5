import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { cp, rename, rm, writeFile } from 'node:fs/promises'
import { SNAPSHOT_AGE_HEADER } from '../../core/backup-pause.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { AdminClient } from '../../cli/admin/admin-client.ts'
import { backUpCluster } from '../../cli/backup/cluster-backup.ts'
import { restoreFromDirectory, skipRestore } from '../../src/data-tools/cluster-restore.ts'
import { adminUrlsOf } from '../../src/node/operator/member-addresses.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { inProcessNodes, quiet } from './in-process-nodes.ts'
import {
  adminRequest,
  assertSample,
  assertSession,
  createSession,
  publish,
  resume,
  writeSample,
  type NodeAddress,
} from './sample-data.ts'
import { eventually } from '../support/polling.ts'
import { requestOf } from '../../src/schemas/admin/operation.ts'
import { recoveryOps } from '../../src/schemas/admin/recovery.ts'

describe('a cluster backup', function () {
  this.timeout(180_000)
  const { path, configOf, start, backUp } = inProcessNodes()
  let original: PrivateEtcd
  let replacement: PrivateEtcd

  before(async () => {
    ;[original, replacement] = await Promise.all([startPrivateEtcd(), startPrivateEtcd()])
  })
  after(() => Promise.all([original.close(), replacement.close()]))

  const clientOf = ({ adminUrl }: NodeAddress) => new AdminClient(adminUrl, undefined)
  const save = (client: AdminClient, name = 'backup', urls: string[] = []) =>
    backUpCluster(client, path(name), urls, () => undefined)
  const startOriginal = (id: string) => start(configOf(id, { etcd: original.url }))
  const newConfig = (id: string) => configOf(id, { etcd: replacement.url, dir: `new-${id}` })
  const restore = (id: string, name = 'backup', config = newConfig(id)) =>
    restoreFromDirectory(path(name), config, {
      ...quiet,
      discardReplica: false,
      isNodeIdConfigured: true,
    })

  it('restores into a new etcd, names the remaining nodes, and refuses a directory with missing or foreign files', async () => {
    const [a, b] = [await startOriginal('a'), await startOriginal('b')]
    await writeSample(a, 'first')
    await writeSample(b, 'second')
    const earlier = await backUp(a)
    await save(clientOf(a))
    await assert.rejects(save(clientOf(a)), /cannot create/)
    await Promise.all([a.stop(), b.stop()])

    await assert.rejects(restore('c'), /has no backup of c; set node.id to one of a, b/)
    await rename(path('backup/a.backup'), path('kept'))
    await assert.rejects(restore('a'), { code: 'BACKUP_INVALID', message: /a\.backup \(ENOENT\)/ })
    assert.deepEqual((await restore('b')).remaining, ['a'])
    await cp(earlier, path('backup/a.backup'))
    await assert.rejects(restore('a'), /not the file that the manifest lists/)
    await rename(path('kept'), path('backup/a.backup'))
    assert.deepEqual((await restore('a')).remaining, [])
    const [newA, newB] = await Promise.all([start(newConfig('a')), start(newConfig('b'))])
    await assertSample(newB, 'first')
    await assertSample(newA, 'second')

    for (const text of [
      '',
      'null',
      '{"format":2}',
      '{"format":1,"nodes":[{"nodeId":"../a","takenAtMs":1}]}',
      undefined,
    ]) {
      await (text === undefined
        ? rm(path('backup/manifest.json'))
        : writeFile(path('backup/manifest.json'), text))
      await assert.rejects(restore('a'), /is not a complete cluster backup/)
    }
  })

  it('starts no node until the others are restored from the same backup or skipped', async () => {
    const [a, b, c] = [await startOriginal('a'), await startOriginal('b'), await startOriginal('c')]
    await createSession(b, 'device')
    await createSession(c, 'lost')
    for (const name of ['earlier', 'backup']) await eventually(() => save(clientOf(a), name))
    await Promise.all([a.stop(), b.stop(), c.stop()])

    await restore('a')
    let pending: unknown
    const logger: Logger = {
      ...quiet.logger,
      warn: (_, fields) => void (pending = fields['pending'] ?? pending),
      child: () => logger,
    }
    const starting = start(newConfig('a'), logger)
    await eventually(async () => assert.deepEqual(pending, ['b', 'c']))
    await assert.rejects(restore('b', 'earlier'), /being restored from another backup/)
    await restore('b')
    await eventually(async () => assert.deepEqual(pending, ['c']))
    const skip = (id: string) => skipRestore(id, newConfig('a'), quiet.logger)
    await assert.rejects(skip('b'), /pending nodes: c/)
    assert.deepEqual(await skip('c'), [])

    const newA = await starting
    await publish(newA, [['to/device', 'before its owner started']])
    await assertSession(await start(newConfig('b')), 'device', ['before its owner started'])
    await adminRequest(newA, 'DELETE', 'nodes/c')
    assert.equal((await resume(newA, 'lost')).sessionPresent, false)
  })

  it('does not block a cluster into which only one node is restored', async () => {
    const config = (id: string, dir = id) =>
      configOf(id, { etcd: original.url, dir, sessions: { replicationFactor: 1 } })
    const [a, b] = [await start(config('a')), await start(config('b'))]
    await createSession(b, 'device')
    await eventually(() => save(clientOf(a)))
    await b.stop()
    assert.equal((await restore('b', 'backup', config('b', 'new-b'))).remaining, undefined)
    await assertSession(await start(config('b', 'new-b')), 'device', [])
  })

  it('leaves nothing behind if a node is unreachable, fails, drains or is down', async () => {
    const [a, b] = [await startOriginal('a'), await startOriginal('b')]
    const client = clientOf(a)
    // As if both nodes had the same loopback address on their own machines.
    client.at = url => clientOf(url === 'tunnel' ? b : a)
    await eventually(() =>
      assert.rejects(save(client), /cannot reach the admin API of b[^]*is a different node/),
    )
    client.download = () => Promise.reject(new Error('connection lost'))
    await assert.rejects(save(client, 'backup', ['tunnel']), /connection lost/)

    await adminRequest(b, 'POST', 'drain', {})
    await eventually(() => assert.rejects(save(client), /b is draining/))
    await adminRequest(b, 'DELETE', 'drain')
    await (await resume(b, 'without-subscriptions')).client.disconnect()
    await b.stop()
    await eventually(() => assert.rejects(save(client), /b is down/))
    assert(!existsSync(path('backup')))
  })

  it('retries with a longer pause if a snapshot is late, and fails if no pause is long enough', async () => {
    const [a, b] = [await startOriginal('a'), await startOriginal('b')]
    const client = clientOf(b)
    const paths: string[] = []
    client.download = async (...request) => {
      paths.push(requestOf(request[0], request[1]).url)
      // A negative age moves the snapshot past every pause.
      const headers = new Headers({ [SNAPSHOT_AGE_HEADER]: '-1000' })
      return { ...(await clientOf(b).download(...request)), headers }
    }
    await eventually(async () => {
      paths.length = 0
      await assert.rejects(save(client), /would be inconsistent: .*b.* within 1000 ms/)
    })
    assert.deepEqual(
      paths,
      [250, 500, 1000].map(pauseMs => `/api/v1/backup?pauseMs=${pauseMs}`),
    )
    assert(!existsSync(path('backup')))

    const download = (pauseMs: number, signal?: AbortSignal) =>
      clientOf(a).download(recoveryOps.backup, { pauseMs }, signal)
    await assert.rejects(download(1001), /pauseMs/)
    await download(300, AbortSignal.timeout(100)).catch(() => undefined)
    assert(Number((await eventually(() => download(100))).headers.get(SNAPSHOT_AGE_HEADER)) >= 90)
  })

  it('looks for an admin API that listens on all interfaces at the mesh addresses', () => {
    const addresses = ['/ip4/10.0.0.2/tcp/7883', '/ip6/fd00::2/tcp/7883', '/dns/b/tcp/7883', '/unix/socket']
    assert.deepEqual(adminUrlsOf({ adminUrl: 'http://0.0.0.0:8080', addresses }), {
      adminUrls: ['http://10.0.0.2:8080', 'http://[fd00::2]:8080', 'http://b:8080'],
    })
    assert.deepEqual(adminUrlsOf({ adminUrl: 'http://127.0.0.1:8080', addresses }), {})
  })
})
