import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { assertSession, createSession, publish, type NodeAddress } from '../data-tools/sample-data.ts'
import { eachWithCluster, eventually, VOTERS, type ManagedCluster } from '../managed-etcd/managed-cluster.ts'

describe('Nodes with sessions.restartMarker and onStop: keep', function () {
  this.timeout(600_000)
  let cluster: ManagedCluster
  eachWithCluster(created => (cluster = created))

  const marker = (): string => cluster.path('restarting')

  /** Starts the voters and `others`, which each get an offline session with a message. Returns the address of a voter. */
  async function start(others: readonly string[], sessions: object): Promise<NodeAddress> {
    const common = { onStop: 'keep', failoverAfterMs: 10_000, restartMarker: marker() }
    cluster.sections = { sessions: { ...common, ...sessions } }
    await cluster.request('a', 'init')
    await cluster.start(...VOTERS)
    await cluster.start(...others)
    const voter = await cluster.ready('a')
    for (const id of others) {
      await createSession(await cluster.ready(id), `meter-${id}`)
      await publish(voter, [[`to/meter-${id}`, 'reading']])
    }
    return voter
  }

  for (const workers of [1, 2])
    it(`hand over their sessions if the file is missing, with node.workers: ${workers} and drainTimeoutMs: 0`, async () => {
      cluster.workers = workers
      // Without replicas, no failover can make up for a missing drain.
      const voter = await start(['d', 'e'], { replicationFactor: 1, drainTimeoutMs: 0 })
      assert.deepEqual(await Promise.all([cluster.stop('d'), cluster.stop('e')]), [0, 0])
      await cluster.destroy('d', 'e')
      for (const id of ['d', 'e']) await assertSession(voter, `meter-${id}`, ['reading'])
    })

  it('keep their sessions if the file exists, and delete it at the next start', async () => {
    await start(['d'], {})
    const { adminUrl } = await cluster.ready('d')
    await eventually(async () =>
      assert.match(await (await fetch(`${adminUrl}/metrics`)).text(), /^grapevine_replica_in_sync 1$/m),
    )
    await writeFile(marker(), '')
    assert.equal(await cluster.stop('d'), 0)
    assert.doesNotMatch(cluster.log('d'), /drain\.complete/)
    await cluster.start('d')
    assert.equal(existsSync(marker()), false)
    await assertSession(await cluster.ready('d'), 'meter-d', ['reading'])
  })
})
