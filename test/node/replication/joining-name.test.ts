import assert from 'node:assert/strict'
import { type ReplicaRecord, encodeReplicaRecord } from '../../../coordination/records/replica-record.ts'
import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { configSchema } from '../../../src/config/schema.ts'
import type { PrimaryDiskMark } from '../../../core/ports/storage/epoch-memory.ts'
import { joiningName } from '../../../src/node/wiring/joining-name.ts'
import { SimCluster, type SimNode } from '../../coordination/support/sim-cluster.ts'
import { silentLogger } from '../../support/silent-logger.ts'

describe('A starting node', () => {
  const config = configSchema.parse({ node: { id: 'a', cluster: 'test' }, auth: { anonymous: true } })
  const keys = coordinationKeys('test')
  let cluster: SimCluster
  let b: SimNode

  beforeEach(async () => {
    cluster = new SimCluster()
    ;[b] = (await cluster.start('b')) as [SimNode]
    await record('a', ['disk of the copy'])
  })

  const join = async (...given: Parameters<typeof resolve>): Promise<string> =>
    (await resolve(...given)).nodeId

  async function record(
    nodeId: string,
    disks: readonly string[],
    has: Partial<ReplicaRecord> = nodeId === 'a' ? { promotedReplica: 'b' } : {},
  ): Promise<void> {
    const value = encodeReplicaRecord({ nonce: 'x', epoch: 1, generation: 2, disks, replicas: [], ...has })
    const success = [{ type: 'put', key: keys.replicaRecord(nodeId), value }] as const
    await cluster.settled(b.store.transact({ compare: [], success, failure: [] }))
  }

  function resolve(lastName = 'a', diskMark?: PrimaryDiskMark): ReturnType<typeof joiningName> {
    const context = {
      store: b.store,
      keys,
      clock: cluster.clock,
      random: new SeededRandom(1),
      logger: silentLogger,
    }
    return joiningName(context, config, { disk: 'new disk', lastName, diskMark })
  }

  it('that is being failed over joins under a new member id and keeps its configured name', async () => {
    assert.deepEqual(await cluster.settled(resolve()), { nodeId: 'a.2', configuredId: 'a' })
  })

  it('keeps its member id if the coordination store was restored from an older backup, unless the node was failed over after the restore', async () => {
    const diskMark = { epoch: 1, generation: 3 }
    assert.equal(await cluster.settled(join('a', diskMark)), 'a')
    // The node has been failed over since the restore.
    await record('a', ['disk of the copy'], { epoch: 2, promotedReplica: 'b' })
    assert.equal(await cluster.settled(join('a', diskMark)), 'a.2')
  })

  it('keeps the post-failover member id that its data directory is recorded under', async () => {
    await record('a.2', ['new disk'])
    assert.equal(await cluster.settled(join()), 'a.2')
    assert.deepEqual(await cluster.settled(resolve('a.2')), { nodeId: 'a.2', configuredId: 'a' })
  })

  it('reuses its post-failover member id immediately after a restart, without waiting for the failover of its old id', async () => {
    await record('a.2', ['new disk'])
    let name: string | undefined
    void join().then(settled => (name = settled))
    await cluster.advance(100)
    assert.equal(name, 'a.2')
  })

  it('keeps its post-failover member id when the coordination store was restored from a backup that predates that id', async () => {
    assert.equal(await cluster.settled(join('a.2')), 'a.2')
  })

  it('is refused while the same node is running elsewhere', async () => {
    await cluster.start('a')
    await record('a', ['disk of a'], { replicas: [{ nodeId: 'b', name: 'copy' }] })
    await assert.rejects(cluster.settled(join()), { code: 'NODE_ID_TAKEN' })
  })
})
