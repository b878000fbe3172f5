import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { SettingRepair } from '../../coordination/settings/setting-repair.ts'
import { banSetting } from '../../src/bans/bans.ts'
import { ruleSetting } from '../../src/rules/rule-setting.ts'
import { clock, eachWithCluster, eventually, keys, type ManagedCluster } from './managed-cluster.ts'

describe('etcd init --force', function () {
  this.timeout(180_000)
  let cluster: ManagedCluster
  eachWithCluster(created => (cluster = created))
  const settings = {
    [`${banSetting.prefix(keys)}client/stolen`]: '{}',
    [ruleSetting.prefix(keys)]: '{}',
    [keys.trial]: '',
  }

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
      const repair = new SettingRepair({ store, clock, keys }, false, () => undefined)
      for (let index = 0; index < 20; index++) {
        const key = `${banSetting.prefix(keys)}user/${index}`.padEnd(60_000, 'x')
        repair.missing.set(key, { key, value: Buffer.from('{}'), atRevision: 0 })
      }
      repair.run(1)
      await eventually(() => assert.equal(repair.missing.size, 0)).finally(() => repair.cancel())
      assert.equal((await store.range(banSetting.prefix(keys))).entries.length, 21)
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
