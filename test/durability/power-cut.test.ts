import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { appendFile, cp, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { nodeLossCluster, connected } from './node-loss-cluster.ts'

describe('A broker with storage.sync: batch that restarts after a power loss, before failover begins', function () {
  this.timeout(120_000)
  const { brokers, boot, connect, dataDir } = nodeLossCluster()
  const settings = { failoverAfterMs: 600_000, inSyncReplicasMin: 2, storage: { sync: 'batch' } }

  it('recovers from its replica the acknowledged messages that its own disk lost', async function () {
    if (process.platform !== 'linux') this.skip()
    const store = join(dataDir('a'), 'store')
    const run = join(dataDir('a'), 'machine-run')
    await Promise.all([boot('b', { ...settings, inSyncReplicasMin: 1 }), boot('a', settings)])
    await brokers.get('a')?.stop()
    assert.ok(!existsSync(run), 'a stop is no power cut')
    await cp(store, `${store}.synced`, { recursive: true })
    await boot('a', settings)
    const client = connect('a', { clientId: 'keeps', clean: true })
    await connected(client)
    await client.subscribeAsync('t', { qos: 1 })
    await client.endAsync()
    const publisher = connect('a', { clientId: 'sends', clean: true })
    await publisher.publishAsync('t', 'the last one', { qos: 1 })
    await publisher.endAsync()

    await brokers.get('a')?.kill()
    await rm(store, { recursive: true })
    await rename(`${store}.synced`, store)
    assert.ok(existsSync(run))
    await appendFile(run, 'is over')

    await boot('a', settings)
    const again = connect('a', { clientId: 'keeps', clean: false })
    const got = new Promise(resolve => again.once('message', (_topic, payload) => resolve(String(payload))))
    assert.equal((await connected(again)).sessionPresent, true)
    assert.equal(await got, 'the last one')
  })
})
