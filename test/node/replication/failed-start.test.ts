import assert from 'node:assert/strict'
import { cp, rm } from 'node:fs/promises'
import { CoordinationKeys } from '../../../coordination/records/keys.ts'
import { postponesFailover } from '../../../coordination/replication/restart-notice.ts'
import { decodeMember } from '../../../coordination/records/member-record.ts'
import type { NodeConfig } from '../../../src/config/schema.ts'
import { isMeshAnswering } from '../../../src/mesh/is-listening.ts'
import { lockId } from '../../../src/node/data-dir.ts'
import { writeEarlyRestartNotice } from '../../../src/node/wiring/early-restart-notice.ts'
import { connectEtcd } from '../../../src/node/wiring/open-coordination.ts'
import type { SharedCoordination } from '../../../src/node/wiring/shared-coordination.ts'
import { bootId } from '../../../src/system/boot-id.ts'
import { SystemClock } from '../../../src/system/system-clock.ts'
import { SystemRandom } from '../../../src/system/system-random.ts'
import { inProcessNodes } from '../../data-tools/in-process-nodes.ts'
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
    keys = new CoordinationKeys(config.node.cluster)
    connection = await connectEtcd(config, {
      clock: new SystemClock(),
      random: new SystemRandom(),
      logger: silentLogger,
    })
  })
  afterEach(() => connection.close())

  /** Returns, for each of four failed starts, whether the failover is still postponed. */
  async function failToStart(code: string): Promise<boolean[]> {
    const postponed: boolean[] = []
    for (let count = 0; count < 4; count++) {
      await writeEarlyRestartNotice(config)
      await assert.rejects(start(config), { code })
      postponed.push(postponesFailover((await connection.coordinationStore.get(keys.restarting('a'))).entry))
    }
    return postponed
  }

  it('postpones its failover for only three starts that cannot open its store', async () => {
    await (await start(config)).stop()
    await rm(path('a/store/CURRENT'))
    assert.deepEqual(await failToStart('STORE_CORRUPT'), [true, true, true, false])
  })

  it('does not count the starts of a second process on its data directory', async () => {
    await start(config)
    assert.deepEqual(await failToStart('DATA_DIR_LOCKED'), [true, true, true, true])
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
