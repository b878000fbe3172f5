import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { encodeReplicaRecord } from '../../../coordination/records/replica-record.ts'
import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { configSchema } from '../../../src/config/schema.ts'
import type { CoordinationStore } from '../../../core/ports/coordination-store.ts'
import { claimDataDir, dataDirId, lastJoinedName } from '../../../src/node/data-dir.ts'
import { createNode } from '../../../src/node/wiring/create-node.ts'
import {
  openSharedCoordination,
  type SharedCoordination,
} from '../../../src/node/wiring/shared-coordination.ts'
import { silentLogger } from '../../support/silent-logger.ts'

const keys = coordinationKeys('test')

describe('A node that restarts after a crash', function () {
  this.timeout(30_000)
  let directory: string
  let coordination: SharedCoordination

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-lost-place-'))
    coordination = await openSharedCoordination(join(directory, 'coordination'))
  })
  afterEach(async () => {
    await coordination.close()
    await rm(directory, { recursive: true })
  })

  async function record(disk: string, promotedReplica?: string): Promise<void> {
    const replicas = promotedReplica === undefined ? [{ nodeId: 'b', name: 'copy' }] : []
    const generation = promotedReplica === undefined ? 1 : 2
    const value = encodeReplicaRecord({
      nonce: disk,
      epoch: 1,
      generation,
      disks: [disk],
      promotedReplica,
      replicas,
    })
    const success = [{ type: 'put', key: keys.replicaRecord('a'), value }] as const
    await coordination.coordinationStore.transact({ compare: [], success, failure: [] })
  }

  /** Wraps the coordination store so that a failover of node `a` begins just before that node registers its new incarnation. */
  function overtaken(store: CoordinationStore): CoordinationStore {
    let isOvertaken = false
    return new Proxy(store, {
      get: (target, name: keyof CoordinationStore) => {
        if (name === 'transact')
          return async (transaction: Parameters<CoordinationStore['transact']>[0]) => {
            const isBeginning = transaction.success.some(
              operation => operation.type === 'put' && operation.key === keys.incarnation('a'),
            )
            if (isBeginning && !isOvertaken) {
              isOvertaken = true
              await record('disk of the copy', 'b')
            }
            return target.transact(transaction)
          }
        const value: unknown = target[name]
        return typeof value === 'function' ? (value.bind(target) as unknown) : value
      },
    })
  }

  it('joins even if its failover begins during startup', async () => {
    const dataDir = join(directory, 'a')
    await claimDataDir(dataDir, { cluster: 'test', node: 'a', coordination: 'embedded' })
    const [disk = ''] = (await dataDirId(dataDir)).split('.')
    await record(disk)
    const config = configSchema.parse({
      node: { id: 'a', cluster: 'test', dataDir },
      mqtt: { host: '127.0.0.1', port: 0 },
      mesh: { host: '127.0.0.1', port: 0 },
      admin: { host: '127.0.0.1', port: 0 },
      coordination: { leaseTtlMs: 1000, renewIntervalMs: 250, leaseMarginMs: 200 },
      auth: { anonymous: true },
    })
    const node = await createNode(config, {
      coordinationStore: overtaken(coordination.coordinationStore),
      logger: silentLogger,
    })
    try {
      assert.deepEqual(
        node.clusterStatus().members.map(({ nodeId }) => nodeId),
        ['a'],
      )
      assert.equal(await lastJoinedName(dataDir, 'a'), 'a.2')
    } finally {
      await node.stop()
    }
  })
})
