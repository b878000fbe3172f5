import assert from 'node:assert/strict'
import { type ReplicaRecord, encodeReplicaRecord } from '../../../coordination/records/replica-record.ts'
import { CoordinationKeys } from '../../../coordination/records/keys.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { configSchema } from '../../../src/config/schema.ts'
import type { PrimaryDiskMark } from '../../../core/ports/storage/epoch-memory.ts'
import { FAILOVER_VERSION } from '../../../core/ports/membership.ts'
import { joiningName } from '../../../src/node/wiring/joining-name.ts'
import { SimCluster, type SimNode } from '../../coordination/support/sim-cluster.ts'
import { silentLogger } from '../../support/silent-logger.ts'

const LONG_MS = 600_000

describe('A starting node', () => {
  const config = configSchema.parse({ node: { id: 'a', cluster: 'test' }, auth: { anonymous: true } })
  const keys = new CoordinationKeys('test')
  let cluster: SimCluster
  let b: SimNode

  beforeEach(async () => {
    cluster = new SimCluster()
    ;[b] = (await cluster.start('b')) as [SimNode]
    await setFailoverVersion(FAILOVER_VERSION)
    await record('a', ['disk of the copy'])
  })

  async function setFailoverVersion(failoverVersion: number): Promise<void> {
    b.coordinator.presence.describe({ failoverVersion })
    await cluster.advance(100)
  }

  const join = async (...given: Parameters<typeof resolve>): Promise<string> =>
    (await resolve(...given)).nodeId

  async function record(
    nodeId: string,
    disks: readonly string[],
    has: Partial<ReplicaRecord> = nodeId === 'a' ? { standIn: 'b' } : {},
  ): Promise<void> {
    const value = encodeReplicaRecord({ nonce: 'x', epoch: 1, generation: 2, disks, copies: [], ...has })
    const success = [{ type: 'put', key: keys.replicaRecord(nodeId), value }] as const
    await cluster.settled(b.store.transact({ compare: [], success, failure: [] }))
  }

  function resolve(
    isWorker: boolean,
    lastName = 'a',
    diskMark?: PrimaryDiskMark,
  ): ReturnType<typeof joiningName> {
    const context = {
      store: b.store,
      clock: cluster.clock,
      random: new SeededRandom(1),
      logger: silentLogger,
    }
    return joiningName(context, config, {
      ownDirId: 'new disk.1',
      lastName,
      diskMark,
      isWorker,
    })
  }

  it('that is being failed over joins under a new member id and keeps its configured name, with or without workers', async () => {
    for (const isWorker of [false, true])
      assert.deepEqual(await cluster.settled(resolve(isWorker)), { nodeId: 'a.2', configuredId: 'a' })
  })

  it('that is being failed over and has no workers is known only by its new member id if a member runs an older release', async () => {
    await setFailoverVersion(1)
    assert.deepEqual(await cluster.settled(resolve(false)), { nodeId: 'a.2' })
  })

  it('keeps its member id if the coordination store was restored from an older backup, unless the node was failed over after the restore', async () => {
    const diskMark = { epoch: 1, generation: 3 }
    assert.equal(await cluster.settled(join(false, 'a', diskMark)), 'a')
    // The node has been failed over since the restore.
    await record('a', ['disk of the copy'], { epoch: 2, standIn: 'b' })
    assert.equal(await cluster.settled(join(false, 'a', diskMark)), 'a.2')
  })

  it('that is being failed over waits for the failover to complete if it has workers and the cluster has an older member', async () => {
    await setFailoverVersion(1)
    let name: string | undefined
    void join(true).then(settled => (name = settled))
    await cluster.advance(LONG_MS)
    assert.equal(name, undefined)
    assert.equal(await cluster.settled(b.coordinator.knownNodes.retire('a')), 'retired')
    await cluster.advance(1000)
    assert.equal(name, 'a')
  })

  it('keeps the post-failover member id that its data directory is recorded under, with or without workers', async () => {
    await record('a.2', ['new disk'])
    assert.equal(await cluster.settled(join(false)), 'a.2')
    await setFailoverVersion(1)
    assert.deepEqual(await cluster.settled(resolve(true, 'a.2')), { nodeId: 'a.2', configuredId: 'a' })
  })

  it('reuses its post-failover member id immediately after a restart, without waiting for the failover of its old id', async () => {
    await record('a.2', ['new disk'])
    let name: string | undefined
    void join(false).then(settled => (name = settled))
    await cluster.advance(100)
    assert.equal(name, 'a.2')
  })

  it('keeps its post-failover member id when the coordination store was restored from a backup that predates that id', async () => {
    assert.equal(await cluster.settled(join(false, 'a.2')), 'a.2')
    assert.equal(await cluster.settled(join(true, 'a.2')), 'a.2')
  })

  it('is refused while the same node is running elsewhere, with or without workers', async () => {
    await cluster.start('a')
    await record('a', ['disk of a'], { copies: [{ nodeId: 'b', name: 'copy' }] })
    await assert.rejects(cluster.settled(join(false)), { code: 'NODE_ID_TAKEN' })
    await assert.rejects(cluster.settled(join(true)), { code: 'NODE_ID_TAKEN' })
  })
})
