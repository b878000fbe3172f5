import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { BanRepair } from '../../coordination/members/ban-repair.ts'
import { clock, eachWithCluster, eventually, keys, type ManagedCluster } from './managed-cluster.ts'

describe('etcd init --force', function () {
  this.timeout(180_000)
  let cluster: ManagedCluster
  eachWithCluster(created => (cluster = created))
  const settings = { [`${keys.bans}client/stolen`]: '{}', [keys.rules]: '{}', [keys.trial]: '' }

  beforeEach(async () => {
    await cluster.request('a', 'init')
    await cluster.supervise('a')
    await cluster.put('a', { ...settings, [keys.epoch]: '4', [keys.replicaRecord('b')]: '{}' })
    await cluster.stop('a')
    await cluster.request('a', 'init --force')
  })

  it('keeps only the settings, and starts a new epoch', async () => {
    await cluster.supervise('a')
    assert.deepEqual(await cluster.dump('a'), { ...settings, [keys.epoch]: '5' })
    assert.match(cluster.log('a'), /may be missing.*etcd.recovered/)
  })

  it('lets a running node add bans that exceed the size of one etcd request', async () => {
    await cluster.supervise('a')
    await cluster.withStore('a', async store => {
      const repair = new BanRepair({ store, clock, keys })
      for (let index = 0; index < 20; index++)
        repair.missing.set(`${keys.bans}user/${index}`.padEnd(60_000, 'x'), {
          value: Buffer.from('{}'),
          atRevision: 0,
        })
      repair.check(1)
      await eventually(() => assert.equal(repair.missing.size, 0)).finally(() => repair.close())
      assert.equal((await store.range(keys.bans)).entries.length, 21)
    })
  })

  it('leaves unreadable data in place, unless --empty is given', async () => {
    const file = cluster.path('a/etcd/etcd-data/member/snap/db')
    await writeFile(file, 'damaged')
    await cluster.supervise('a')
    await cluster.logged('a', /etcd.recovery-failed[^]*etcd.member-exited/)
    assert.equal(await readFile(file, 'utf8'), 'damaged')
    await cluster.cli('a', 'etcd', 'init', '--force', '--empty')
    assert.deepEqual(await cluster.dump('a'), {})
  })
})
