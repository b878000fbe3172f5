import assert from 'node:assert/strict'
import { cp, rm } from 'node:fs/promises'
import { coordinationKeys, type CoordinationKeys } from '../../../coordination/records/keys.ts'
import { encodeRestartNotice, postponesFailover } from '../../../coordination/replication/restart-notice.ts'
import { decodeMember } from '../../../coordination/records/member-record.ts'
import { decodeReplicaRecord } from '../../../coordination/records/replica-record.ts'
import type { NodeConfig } from '../../../src/config/schema.ts'
import { isMeshAnswering } from '../../../src/mesh/is-listening.ts'
import { crashFile, lockId } from '../../../src/node/data-dir.ts'
import { writeEarlyRestartNotice } from '../../../src/node/wiring/early-restart-notice.ts'
import { connectEtcd } from '../../../src/node/wiring/open-coordination.ts'
import type { SharedCoordination } from '../../../src/node/wiring/shared-coordination.ts'
import { bootId } from '../../../src/system/boot-id.ts'
import { SystemClock } from '../../../src/system/system-clock.ts'
import { SystemRandom } from '../../../src/system/system-random.ts'
import { inProcessNodes, type StartedNode } from '../../data-tools/in-process-nodes.ts'
import { until } from '../../support/polling.ts'
import { type PrivateEtcd, startPrivateEtcd } from '../../support/private-etcd.ts'
import { silentLogger } from '../../support/silent-logger.ts'

describe('A node on etcd', function () {
  this.timeout(120_000)
  const { path, configOf, start } = inProcessNodes()
  let etcd: PrivateEtcd
  let config: NodeConfig
  let keys: CoordinationKeys
  let connection: SharedCoordination

  before(async () => (etcd = await startPrivateEtcd()))
  after(() => etcd.close())
  beforeEach(async () => {
    config = configOf('a', { etcd: etcd.url })
    keys = coordinationKeys(config.node.cluster)
    connection = await connectEtcd(config, {
      clock: new SystemClock(),
      random: new SystemRandom(),
      logger: silentLogger,
    })
  })
  afterEach(() => connection.close())

  const noticeOf = async () => (await connection.coordinationStore.get(keys.restarting('a'))).entry

  /** Writes the notice that a planned stop leaves. */
  async function announceStop(): Promise<void> {
    const { leaseId } = await connection.coordinationStore.grantLease(120_000)
    const put = { type: 'put', key: keys.restarting('a'), value: encodeRestartNotice(0), leaseId } as const
    await connection.coordinationStore.transact({ compare: [], success: [put], failure: [] })
  }

  /** Returns, for each of four failed starts, whether the failover is still postponed. */
  async function failToStart(code: string): Promise<boolean[]> {
    const postponed: boolean[] = []
    for (let count = 0; count < 4; count++) {
      await writeEarlyRestartNotice(config)
      await assert.rejects(start(config), { code })
      postponed.push(postponesFailover(await noticeOf()))
    }
    return postponed
  }

  it('postpones its failover after a planned stop for only three starts that cannot open its store', async () => {
    await (await start(config)).stop()
    await announceStop()
    await rm(path('a/store/CURRENT'))
    assert.deepEqual(await failToStart('STORE_CORRUPT'), [true, true, true, false])
  })

  it('gets no notice from a second process on its data directory, which does not count against its own either', async () => {
    await start(config)
    assert.deepEqual(await failToStart('DATA_DIR_LOCKED'), [false, false, false, false])
    await announceStop()
    assert.deepEqual(await failToStart('DATA_DIR_LOCKED'), [true, true, true, true])
  })

  describe('that has a replica', () => {
    let other: StartedNode

    beforeEach(async () => {
      other = await start(configOf('b', { etcd: etcd.url }))
      const node = await start(config)
      await until(async () => {
        const { entry } = await connection.coordinationStore.get(keys.replicaRecord('a'))
        return entry !== undefined && decodeReplicaRecord(entry)?.replicas.length === 1
      })
      await node.stop()
    })

    const withPortInUse = (): NodeConfig => ({ ...config, mqtt: { ...config.mqtt, port: other.mqttPort } })

    it('leaves no notice if its start is refused after it has loaded its store', async () => {
      await assert.rejects(start(withPortInUse()), { code: 'PORT_IN_USE' })
      assert.equal(await noticeOf(), undefined)
    })

    it('does not postpone its failover at the fourth crash of an hour, although it served in between', async () => {
      const postponed: boolean[] = []
      for (const earlierCrashes of [2, 3]) {
        const times = Array<number>(earlierCrashes).fill(Date.now() - 600_000)
        await crashFile(path('a')).write([...times, 'running'].join('\n'))
        // The start ends after it has rewritten this notice, which it then leaves in place.
        await announceStop()
        await assert.rejects(start(withPortInUse()), { code: 'PORT_IN_USE' })
        postponed.push(postponesFailover(await noticeOf()))
      }
      assert.deepEqual(postponed, [true, false])
    })
  })

  it('can be told from a clone by its lock, and found at its mesh address while it runs', async () => {
    const node = await start(config)
    const [entry] = (await connection.coordinationStore.range(keys.members)).entries
    const member = entry && decodeMember('a', 1, entry.value)
    assert.ok(member !== undefined)
    assert.equal(await isMeshAnswering(member.addresses), true)
    await node.stop()
    assert.equal(await isMeshAnswering(member.addresses), false)

    await cp(path('a'), path('copy'), { recursive: true })
    assert.equal(await lockId(path('a'), await bootId()), member.lockId)
    assert.notEqual(await lockId(path('a'), 'another boot'), member.lockId)
    assert.notEqual(await lockId(path('copy'), await bootId()), member.lockId)
  })
})
