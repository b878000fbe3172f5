import assert from 'node:assert/strict'
import { cp, rename } from 'node:fs/promises'
import { removeMember } from '../../src/managed-etcd/operator-commands.ts'
import { connectEtcd } from '../../src/node/wiring/open-coordination.ts'
import { SystemRandom } from '../../src/system/system-random.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { clock, eachWithCluster, eventually, VOTERS, type ManagedCluster } from './managed-cluster.ts'

describe('the members of a managed etcd', function () {
  this.timeout(300_000)
  let cluster: ManagedCluster
  eachWithCluster(created => (cluster = created))

  const idOf = async (id: string) => (await cluster.healthy()).find(({ nodeId }) => nodeId === id)?.memberId
  const warns = (pattern: RegExp) =>
    eventually(async () => assert.match((await cluster.status()).warnings.join('\n'), pattern))

  it('keep their id after a crash, and get a new one with an empty disk or that of a replaced member', async () => {
    await cluster.form()
    const first = await idOf('c')
    process.kill(cluster.etcdPid('c'), 'SIGKILL')
    await cluster.logged('c', /etcd.member-exited/)
    assert.equal(await idOf('c'), first)

    await cluster.stop('c')
    await warns(/one more voter would end the quorum[^]*c is unreachable/)
    await rename(cluster.path('c'), cluster.path('old-disk'))
    await cluster.supervise('c')
    const second = await idOf('c')
    await cluster.destroy('c')
    await rename(cluster.path('old-disk'), cluster.path('c'))
    await cluster.supervise('c')
    assert.equal(new Set([first, second, await idOf('c')]).size, 3)
  })

  it('name the remedy for corrupt data', async () => {
    await cluster.form()
    await cluster.stop('c')
    await cp(import.meta.filename, cluster.path('c/etcd/etcd-data/member/snap/db'))
    await cluster.supervise('c')
    await cluster.logged('c', /etcd join --force.*etcd.member-exited/)
    await cluster.cli('c', 'etcd', 'join', '--force')
    await cluster.healthy()
  })

  it('use only one of two clusters whose founders could not see each other', async () => {
    for (const id of ['a', 'b']) {
      await cluster.request(id, 'init')
      await cluster.supervise(id)
      await warns(/not used until/)
      await cluster.stop(id)
    }
    await cluster.supervise('a', 'b')
    await warns(/not used until[^]*runs a different etcd cluster/)
    await cluster.supervise('c')
    const loser = await eventually(
      () => VOTERS.find(id => cluster.log(id).includes('belongs to a different cluster')) ?? assert.fail(),
    )
    await eventually(() => cluster.request(loser, 'join --force'))
    await cluster.healthy()
  })

  it('use only one cluster after init --force on two voters at once', async () => {
    const founders = ['a', 'b']
    for (const id of founders) await cluster.request(id, 'init --force')
    await Promise.all(founders.map(id => cluster.supervise(id)))
    await eventually(() =>
      assert.equal(
        founders.filter(id => /belongs to a different cluster|request-ignored/.test(cluster.log(id))).length,
        1,
      ),
    )
    assert.doesNotMatch((await cluster.status()).warnings.join(), /runs a different etcd cluster/)
  })

  it('name the remedy for a disk that was rolled back', async () => {
    await cluster.form()
    await cluster.stop('c')
    await cp(cluster.path('c'), cluster.path('snapshot'), { recursive: true })
    await cluster.supervise('c')
    await cluster.healthy()
    await cluster.destroy('c')
    await rename(cluster.path('snapshot'), cluster.path('c'))
    await cluster.supervise('c')
    // Only a leader that saw the lost writes notices the rollback. After an election, the member just catches up.
    await eventually(async () => {
      if (/etcd join --force.*etcd.member-exited/.test(cluster.log('c')))
        await cluster.request('c', 'join --force')
      else assert.deepEqual((await cluster.status()).warnings, [])
    })
    await cluster.healthy()
  })

  it('do not revive the old cluster when its majority returns after init --force', async () => {
    await cluster.form()
    await assert.rejects(cluster.request('a', 'init --force'), /already running/)
    for (const id of ['b', 'c']) await cluster.stop(id)
    await assert.rejects(cluster.request('a', 'init'), /already has etcd data/)
    await cluster.request('a', 'init --force')
    await warns(/one more voter/)
    const pids = ['b', 'c'].map(id => cluster.etcdPid(id))
    await cluster.supervise('b', 'c')
    for (const id of ['b', 'c']) await cluster.logged(id, /belongs to a different cluster/)
    assert.deepEqual(
      ['b', 'c'].map(id => cluster.etcdPid(id)),
      pids,
    )
    for (const id of ['b', 'c']) await eventually(() => cluster.request(id, 'join --force'))
    await cluster.healthy()
  })

  it('grow from three to five, and shrink again', async () => {
    await cluster.form()
    cluster.voters = [...VOTERS, 'd', 'e']
    await cluster.supervise('d', 'e')
    await cluster.healthy()
    cluster.voters = VOTERS
    await warns(/grapevine etcd remove e/)
    await assert.rejects(removeMember(cluster.config('a'), 'e', clock), /is running/)
    await assert.rejects(removeMember(cluster.config('a'), 'x', clock), /not an etcd member/)
    for (const id of ['d', 'e']) {
      await cluster.stop(id)
      await eventually(() => cluster.cli('a', 'etcd', 'remove', id))
    }
    assert.equal((await cluster.healthy()).length, 3)
  })

  it('shrink a file that would keep the history short, even if less than half of it is free', async () => {
    const quotaBytes = 16 * 2 ** 20
    cluster.etcd = { quotaBytes }
    await cluster.form()
    const value = Buffer.alloc(60_000)
    await cluster.withStore('a', async store => {
      // 40 % of the quota is live data, and 23 % is history.
      for (let index = 0; index < 175; index++) {
        const success = [{ type: 'put', key: `/grapevine/${index % 110}`, value }] as const
        await store.transact({ compare: [], success, failure: [] })
      }
    })
    await eventually(async () => {
      // etcd reports the space that a compaction has freed only after further writes.
      await cluster.put('a', { '/grapevine/write': '' })
      for (const { sizeBytes = Infinity, sizeInUseBytes } of await cluster.healthy())
        assert(sizeBytes < 0.5 * quotaBytes, `${sizeInUseBytes} of ${sizeBytes} bytes are in use`)
    })
  })

  it('recover from NOSPACE without an operator', async () => {
    cluster.etcd = { quotaBytes: 4 * 2 ** 20 }
    await cluster.form()
    const etcd = await connectEtcd(cluster.config('a'), {
      clock,
      random: new SystemRandom(),
      logger: silentLogger,
    })
    const success = [{ type: 'put', key: '/grapevine/filler', value: Buffer.alloc(50_000) }] as const
    const put = () => etcd.coordinationStore.transact({ compare: [], success, failure: [] })
    try {
      for (let outcome = await put(); outcome.outcome === 'done' || !outcome.reason.includes('NOSPACE');)
        outcome = await put()
      await warns(/NOSPACE/)
      await cluster.healthy()
      await eventually(async () => assert.equal((await put()).outcome, 'done'))
    } finally {
      await etcd.close()
    }
  })
})
