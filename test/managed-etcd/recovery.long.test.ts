import assert from 'node:assert/strict'
import { resultOf } from '../../coordination/store/store-calls.ts'
import { ownVoter } from '../../src/managed-etcd/operator-commands.ts'
import { openEtcdAdmin } from '../../src/managed-etcd/survey.ts'
import { ruleSetting } from '../../src/rules/rule-setting.ts'
import { adminRequest } from '../data-tools/sample-data.ts'
import { clock, eachWithCluster, eventually, keys, VOTERS, type ManagedCluster } from './managed-cluster.ts'

describe('the recovery of a managed etcd', function () {
  this.timeout(300_000)
  let cluster: ManagedCluster
  eachWithCluster(created => (cluster = created))
  const stopAll = () => Promise.all(VOTERS.map(id => cluster.stop(id)))

  it('takes the settings from the newest disk after all addresses have changed', async () => {
    await cluster.form()
    await cluster.stop('a')
    await cluster.start('d')
    const node = await cluster.ready('d')
    await adminRequest(node, 'PUT', 'users/alice', { generate: true })
    await adminRequest(node, 'POST', 'bans', { by: 'client', value: 'mallory' })
    await cluster.stop('d')
    await stopAll()
    cluster.moved = VOTERS
    await cluster.request('a', 'init --force')
    await cluster.supervise(...VOTERS)
    for (const id of ['b', 'c']) await eventually(() => cluster.request(id, 'join --force'))
    await cluster.healthy()
    await cluster.start('d')
    const restarted = await cluster.ready('d')
    assert.match(JSON.stringify(await adminRequest(restarted, 'GET', 'users')), /alice/)
    assert.match(JSON.stringify(await adminRequest(restarted, 'GET', 'bans')), /mallory/)
    assert.equal((await cluster.dump('b'))[keys.epoch], '2')
  })

  it('needs no command if one voter’s address changed while all were down', async () => {
    await cluster.form()
    await cluster.put('a', { [ruleSetting.prefix(keys)]: '{}' })
    await stopAll()
    cluster.moved = ['c']
    await cluster.supervise('c', 'a', 'b')
    await cluster.healthy()
    const admin = await openEtcdAdmin(cluster.config('c'), clock)
    const { clientUrl, peerUrl } = ownVoter(cluster.config('c'))
    await eventually(async () =>
      assert((await admin.report(clientUrl)).members.some(member => member.peerUrl === peerUrl)),
    ).finally(() => admin.close())
    assert.deepEqual(await cluster.dump('c'), { [ruleSetting.prefix(keys)]: '{}' })
  })

  it('keeps a starting broker waiting while etcd is full, and frees space although a voter is down', async () => {
    cluster.etcd = { quotaBytes: 4 * 2 ** 20 }
    await cluster.form()
    const filler: string[] = []
    await cluster.withStore('a', async store => {
      while (!(await store.status()).alarm) {
        const key = `/filler/${filler.length}`
        filler.push(key)
        await store.transact({
          compare: [],
          success: [{ type: 'put', key, value: Buffer.alloc(60_000) }],
          failure: [],
        })
      }
    })
    await stopAll()
    // Defragmentation alone cannot get below this quota.
    cluster.etcd = { quotaBytes: 2 * 2 ** 20 }
    await cluster.supervise('b')
    await cluster.launch('a')
    await cluster.logged('a', /NOSPACE/)
    await cluster.launch('d')
    await cluster.logged('d', /etcd.unreachable-at-start.*NOSPACE/)
    await cluster.withStore('b', async store => {
      for (const key of filler)
        resultOf(await store.transact({ compare: [], success: [{ type: 'delete', key }], failure: [] }))
    })
    const { adminUrl } = await cluster.ready('a')
    await eventually(async () =>
      assert.match(
        await (await fetch(`${adminUrl}/metrics`)).text(),
        /^grapevine_etcd_members_unhealthy 1$/m,
      ),
    )
  })
})
