import assert from 'node:assert/strict'
import { mkdir } from 'node:fs/promises'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import type { AdminTokens } from '../../src/admin/callers.ts'
import { tokenFingerprint } from '../../src/config/setting-fingerprints.ts'
import { INITIAL_TOKEN, tokenHistoryFile } from '../../src/node/data-dir.ts'
import { connectEtcd } from '../../src/node/wiring/open-coordination.ts'
import type { SharedCoordination } from '../../src/node/wiring/shared-coordination.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { SystemRandom } from '../../src/system/system-random.ts'
import { inProcessNodes, type StartedNode } from '../data-tools/in-process-nodes.ts'
import { until } from '../support/polling.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { silentLogger } from '../support/silent-logger.ts'

const [OLD, NEW, VIEWER] = ['old-old-old-old-old', 'new-new-new-new-new', 'viewer-viewer-viewer']

describe('An admin token that the cluster has replaced', function () {
  this.timeout(180_000)
  const { path, configOf, start } = inProcessNodes()
  let etcd: PrivateEtcd
  let connection: SharedCoordination
  let cluster: string

  before(async () => (etcd = await startPrivateEtcd()))
  after(() => etcd.close())
  beforeEach(async () => {
    const config = configOf('a', { etcd: etcd.url })
    cluster = config.node.cluster
    connection = await connectEtcd(config, {
      clock: new SystemClock(),
      random: new SystemRandom(),
      logger: silentLogger,
    })
  })
  afterEach(() => connection.close())

  const startWith = (id: string, { token, viewers = [] }: AdminTokens) =>
    start(
      configOf(id, {
        etcd: etcd.url,
        admin: { port: 0, token, viewers: [...viewers] },
        sessions: { replicationFactor: 1 },
      }),
    )

  const entriesAt = async (prefix: 'members' | 'replacedTokens') =>
    (await connection.coordinationStore.range(coordinationKeys(cluster)[prefix])).entries
  const untilRecorded = (count: number) =>
    until(async () => (await entriesAt('replacedTokens')).length === count)
  const untilPublished = () =>
    until(async () =>
      (await entriesAt('members')).every(({ value }) => Buffer.from(value).includes('"admin.token"')),
    )

  function statusesOf({ adminUrl }: StartedNode, ...tokens: string[]): Promise<number[]> {
    const ask = (token: string) =>
      fetch(`${adminUrl}/api/v1/whoami`, { headers: { authorization: `Bearer ${token}` } })
    return Promise.all(tokens.map(async token => (await ask(token)).status))
  }

  it('is refused after a start from an outdated file, even if etcd has lost the record once', async () => {
    const outdated = { token: OLD, viewers: [`grafana=${VIEWER}`] }
    await (await startWith('a', outdated)).stop()
    const current = await startWith('a', { token: NEW })
    await untilRecorded(2)
    const success = (await entriesAt('replacedTokens')).map(({ key }) => ({ type: 'delete', key }) as const)
    await connection.coordinationStore.transact({ compare: [], success, failure: [] })
    await untilRecorded(2)
    assert.deepEqual(await statusesOf(current, NEW), [200])
    await current.stop()

    assert.deepEqual(await statusesOf(await startWith('a', outdated), OLD, VIEWER, ''), [401, 401, 401])
  })

  it('is not revoked by one of two nodes, but by two of three', async () => {
    const unchanged = await startWith('b', { token: OLD })
    await (await startWith('a', { token: OLD, viewers: [`grafana=${VIEWER}`] })).stop()
    await startWith('a', { token: NEW })
    // Both nodes now lack the viewer's token. The check that records it has also considered the other one.
    await untilRecorded(1)
    assert.equal(
      (await entriesAt('replacedTokens'))[0]?.key.endsWith(await tokenFingerprint(cluster, VIEWER)),
      true,
    )
    assert.deepEqual(await statusesOf(unchanged, OLD), [200])

    await startWith('c', { token: NEW })
    await until(async () => (await statusesOf(unchanged, OLD))[0] === 401)
  })

  it('is refused by a node from `join`, although no replacement was recorded', async () => {
    await startWith('a', { token: NEW })
    await untilPublished()
    for (const [id, token, status] of [
      ['b', NEW, 200],
      ['c', OLD, 401],
    ] as const) {
      await mkdir(path(id))
      await tokenHistoryFile(path(id)).write(`${await tokenFingerprint(cluster, token)} ${INITIAL_TOKEN}`)
      assert.deepEqual(await statusesOf(await startWith(id, { token }), token), [status])
    }
  })
})
