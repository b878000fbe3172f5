import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { until } from '../support/polling.ts'
import { nodeLossCluster, connected } from './node-loss-cluster.ts'

describe('A broker that is permanently lost with its disk', function () {
  this.timeout(240_000)
  const { brokers, boot, loseNode, connect, dataDir } = nodeLossCluster()

  it('does not fail over until its replica host has enough memory, and leaves the clients of that host unaffected', async () => {
    await Promise.all([boot('a'), boot('b', { heapMib: 128 })])
    // 3,000 topic filters of 40 KB each, 120 MB in total.
    for (let i = 0; i < 300; i++) {
      const client = connect('a', { clientId: `large-${i}`, clean: true })
      await connected(client)
      await client.subscribeAsync(Array.from({ length: 10 }, (_, j) => `${i}/${j}/`.padEnd(40_000, 'x')))
      await client.endAsync()
    }
    await until(async () => (await brokers.get('a')?.metric('grapevine_replica_in_sync')) === 1)
    const own = connect('b', { clientId: 'own', clean: true })
    await connected(own)
    await loseNode('a')
    const replicaHost = brokers.get('b')!
    await until(() => !replicaHost.isRunning || replicaHost.output.includes('do not fit in the heap'))
    assert.ok(replicaHost.isRunning, replicaHost.output)
    await own.subscribeAsync('t', { qos: 1 })
    await own.publishAsync('t', 'goes on', { qos: 1 })
    // The promoted replica has a heap of its own, and writes to its host's log.
    assert.doesNotMatch(replicaHost.output, /^(?!.*standsInFor).*not storing new data/m)
    await replicaHost.stop()
    await boot('b')
    const { sessionPresent } = await connected(connect('b', { clientId: 'large-299', clean: false }))
    assert.equal(sessionPresent, true)
  })

  it('fails over to a third machine when its first replica host cannot create the replica on disk', async () => {
    await Promise.all([boot('b'), boot('c')])
    await writeFile(join(dataDir('b'), 'copies', 'a'), 'a file in the place of the copy')
    await boot('a', { replicationFactor: 2, inSyncReplicasMin: 2 })
    const client = connect('a', { clientId: 'keeps', clean: true })
    await connected(client)
    assert.match(brokers.get('a')!.output, /replication is making no progress/)
    await loseNode('a')
    client.end(true)
    const { sessionPresent } = await connected(connect('b', { clientId: 'keeps', clean: false }))
    assert.equal(sessionPresent, true)
  })
})
