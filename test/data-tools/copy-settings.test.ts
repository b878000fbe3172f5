import assert from 'node:assert/strict'
import { copySettings } from '../../src/data-tools/copy-settings.ts'
import { migrate } from '../../src/data-tools/migrate.ts'
import { restore } from '../../src/data-tools/restore.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { inProcessNodes, quiet } from './in-process-nodes.ts'
import { adminRequest } from './sample-data.ts'

describe('copySettings', function () {
  this.timeout(120_000)
  const { configOf, start, backUp } = inProcessNodes()
  let source: PrivateEtcd
  let target: PrivateEtcd

  before(async () => {
    ;[source, target] = await Promise.all([startPrivateEtcd(), startPrivateEtcd()])
  })
  after(() => Promise.all([source.close(), target.close()]))

  it('copies, like migrate and restore, definitions that exceed the size of one etcd request', async () => {
    const node = await start(configOf('a'))
    const filters = Array.from({ length: 60 }, (_, index) => String(index).padEnd(1000, 'x'))
    for (let index = 0; index < 30; index++) await adminRequest(node, 'PUT', `queues/q${index}`, { filters })
    await node.stop()
    const [from, to] = [configOf('a', { etcd: source.url }), configOf('a', { etcd: target.url })]
    assert.equal((await migrate(from, { ...quiet, discardConflicts: false, isDryRun: false }))?.queues, 30)
    assert.equal((await copySettings(from, to, silentLogger)).queues, 30)
    const migrated = await start(from)
    const file = await backUp(migrated)
    await migrated.stop()
    const empty = await startPrivateEtcd()
    const restoring = restore(file, configOf('a', { etcd: empty.url, dir: 'restored' }), {
      ...quiet,
      discardReplica: false,
      isNodeIdConfigured: true,
    })
    assert.partialDeepStrictEqual(await restoring.finally(() => empty.close()), { queues: 30 })
  })

  it('copies the users and bans of a stopped cluster, and can be repeated', async () => {
    const [from, to] = [
      configOf('a', { etcd: source.url }),
      configOf('a', { etcd: target.url, dir: 'empty' }),
    ]
    const copy = () => copySettings(from, to, silentLogger)
    await assert.rejects(copy(), /has no cluster named/)
    const node = await start(from)
    await adminRequest(node, 'PUT', 'users/alice', { generate: true })
    await adminRequest(node, 'POST', 'bans', { by: 'client', value: 'mallory' })
    await assert.rejects(copy(), /still registered/)
    await node.stop()
    await copy()
    await copy()
    const moved = await start(to)
    assert.match(JSON.stringify(await adminRequest(moved, 'GET', 'users')), /alice/)
    assert.match(JSON.stringify(await adminRequest(moved, 'GET', 'bans')), /mallory/)
  })
})
