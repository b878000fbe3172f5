import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readEtcdAccess } from '../../../coordination/etcd/etcd-access.ts'
import { EtcdCoordinationStore } from '../../../coordination/etcd/etcd-coordination-store.ts'
import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { configSchema } from '../../../src/config/schema.ts'
import { SystemClock } from '../../../src/system/system-clock.ts'
import { SystemRandom } from '../../../src/system/system-random.ts'
import { startPrivateEtcd } from '../../support/private-etcd.ts'
import { RecordingLogger } from '../support/recording-logger.ts'

const page = join(import.meta.dirname, '../../../docs/operate/ETCD.md')

describe('docs/operate/ETCD.md', function () {
  this.timeout(30_000)

  it('documents commands that create an etcd user who can use the keys of its cluster but cannot write outside them', async function () {
    // Skip without etcdctl, which Debian ships in a separate package, etcd-client.
    if (spawnSync('etcdctl', ['version']).status !== 0) this.skip()
    const commands = [...(await readFile(page, 'utf8')).matchAll(/^etcdctl .*$/gm)].join('\n')
    assert.match(commands, /grant-permission[^]*auth enable/)
    const directory = await mkdtemp(join(tmpdir(), 'grapevine-user-'))
    const passwordFile = join(directory, 'etcd.password')
    await writeFile(passwordFile, 'secret\n')
    await writeFile(join(directory, 'root.password'), 'secret of root\n')
    const etcd = await startPrivateEtcd()
    const env = { ...process.env, ETCDCTL_API: '3', ETCDCTL_ENDPOINTS: etcd.url }
    execFileSync('sh', ['-ec', commands], { cwd: directory, env, stdio: 'pipe' })

    const endpoints = [etcd.url]
    const keys = coordinationKeys(configSchema.parse({}).node.cluster)
    const store = await EtcdCoordinationStore.connect({
      endpoints,
      access: await readEtcdAccess({ username: 'grapevine', passwordFile }, endpoints),
      probeKey: keys.epoch,
      clock: new SystemClock(),
      random: new SystemRandom(),
      logger: new RecordingLogger(),
    })
    const { leaseId } = await store.grantLease(10_000)
    const put = async (key: string): Promise<string> => {
      const success = [{ type: 'put' as const, key, value: new Uint8Array(), leaseId }]
      return (await store.transact({ compare: [], success, failure: [] })).outcome
    }
    assert.equal(await put(keys.leader), 'done')
    assert.equal(await store.keepAlive(leaseId), 'alive')
    assert.equal((await store.range(keys.leader)).entries.length, 1)
    assert.equal(await put('/grapevine/other/leader'), 'unavailable')
    // Some etcd releases allow only root to read the status. `store.status()` must not throw on those, because the leader node
    // calls it before compacting.
    await store.status()
    await store.revokeLease(leaseId)
    await store.close()
    await etcd.close()
    await rm(directory, { recursive: true, force: true })
  })
})
