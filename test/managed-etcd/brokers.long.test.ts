import assert from 'node:assert/strict'
import type { QueuesHereView } from '../../src/schemas/admin/queues.ts'
import { runCli } from '../cli/run-cli.ts'
import {
  adminRequest,
  assertSample,
  assertSession,
  publish,
  resume,
  SAMPLE_SESSIONS,
  tryResume,
  writeSample,
} from '../data-tools/sample-data.ts'
import { startPrivateEtcd } from '../support/private-etcd.ts'
import { eachWithCluster, eventually, VOTERS, type ManagedCluster } from './managed-cluster.ts'
import type { ManagedEtcdStatus } from '../../src/schemas/admin/cluster.ts'

describe('brokers with a managed etcd', function () {
  this.timeout(600_000)
  let cluster: ManagedCluster
  eachWithCluster(created => (cluster = created))

  async function startCluster(): Promise<void> {
    await cluster.request('a', 'init')
    await cluster.start(...VOTERS)
    await cluster.healthy()
  }

  async function stopAll(): Promise<void> {
    assert.deepEqual(await Promise.all(VOTERS.map(id => cluster.stop(id))), [0, 0, 0])
  }

  it('wait for init, reach three voters, and accept a fourth node as a client', async () => {
    for (const id of ['d', 'c', 'b']) await cluster.launch(id)
    await cluster.logged('d', /grapevine etcd init/)
    await cluster.cli('b', 'etcd', 'init')
    await cluster.start('a')
    await cluster.healthy()
    const client = await cluster.ready('d')
    await writeSample(client, 'sample')
    await assertSample(await cluster.ready('c'), 'sample')
    const { members } = (await adminRequest(client, 'GET', 'etcd')) as ManagedEtcdStatus
    assert.deepEqual(
      members.map(({ nodeId }) => nodeId),
      VOTERS,
    )
    assert.doesNotMatch(cluster.log('d'), /etcd.member-started/)
    assert.match(await eventually(() => cluster.cli('d', 'etcd', 'status')), /^[abc] +leader +[\da-f]+ +3\./m)
  })

  it('restart one by one with two workers each without a failover, and all at once', async () => {
    cluster.workers = 2
    await startCluster()
    const memberIds = async () => (await cluster.healthy()).map(({ memberId }) => memberId)
    const before = await memberIds()
    await writeSample(await cluster.ready('a'), 'sample')
    for (const id of VOTERS) {
      assert.equal(await cluster.stop(id), 0)
      await eventually(async () =>
        assert((await cluster.status()).members.some(({ state }) => state === 'leader')),
      )
      await cluster.start(id)
      assert.deepEqual(await memberIds(), before)
    }
    for (const id of VOTERS) assert.doesNotMatch(cluster.log(id), /promoted the replica/)
    await stopAll()
    await cluster.start(...VOTERS)
    await assertSample(await cluster.ready('b'), 'sample')

    const pid = cluster.etcdPid('a')
    await cluster.stop('a', 'SIGKILL')
    await eventually(() => assert.throws(() => process.kill(-pid, 0), { code: 'ESRCH' }))
  })

  it('create no cluster after two voters are wiped, and keep the data of the survivor after init --force', async () => {
    await startCluster()
    const survivor = await cluster.ready('a')
    await writeSample(survivor, 'sample')
    await adminRequest(survivor, 'PUT', 'queues/spread', { filters: ['spread/#'], partitions: 12 })
    await publish(
      survivor,
      Array.from({ length: 60 }, (_, index) => [`spread/${index}`, `old-${index}`]),
    )
    // The other partitions are lost with their disks.
    const { queues } = (await adminRequest(survivor, 'GET', 'queues/here')) as QueuesHereView
    const kept = queues.reduce(
      (sum, { name, messages }) => sum + (name.startsWith('spread') ? messages : 0),
      0,
    )
    assert(kept > 0)
    await cluster.destroy('b', 'c')
    const pids = ['b', 'c'].map(id => cluster.etcdPid(id))
    await assert.rejects(cluster.request('b', 'init'), /a cluster may exist|already running/)
    for (const id of ['b', 'c']) await cluster.launch(id)
    for (const id of ['b', 'c']) await cluster.logged(id, /launched[^]*launched[^]*etcd has no quorum/)
    assert.deepEqual(
      ['b', 'c'].map(id => cluster.etcdPid(id)),
      pids,
    )
    assert.match(
      (await runCli(['status', '--admin', survivor.adminUrl])).stdout,
      /grapevine etcd init --force/,
    )

    await cluster.cli('a', 'etcd', 'init', '--force')
    await cluster.healthy()
    for (const id of VOTERS) await cluster.ready(id)
    const replaced = await cluster.ready('b')
    for (let index = 0; index < SAMPLE_SESSIONS; index++)
      await assertSession(replaced, `sample-${index}`, [`for sample-${index}`])
    await eventually(async () => assert.equal((await tryResume(replaced, 'sample-banned')).reasonCode, 0x8a))
    const { client } = await resume(replaced, 'consumer')
    await client.subscribe('$queue/spread', { qos: 1 })
    const received = new Set<string>()
    while (received.size < kept) {
      const { payload, messageId = 0 } = await client.take('publish')
      assert.match(String(payload), /^old-/)
      received.add(String(payload))
      client.send({ cmd: 'puback', messageId })
    }
    await client.subscribe('$queue/sample', { qos: 1 })
    await eventually(async () => {
      await publish(replaced, [['jobs/sample/new', 'new']])
      assert((await client.drainPayloads()).includes('new'))
    })
  })

  it('move from an external etcd and back with all their data', async () => {
    const [first, second] = [await startPrivateEtcd(), await startPrivateEtcd()]
    const external = (url: string) => ({
      endpoints: [url],
      managed: undefined,
      caFile: undefined,
      certFile: undefined,
      keyFile: undefined,
    })
    try {
      cluster.etcd = external(first.url)
      await cluster.start(...VOTERS)
      await writeSample(await cluster.ready('a'), 'one')
      const from = await cluster.configFile('a', 'old.yaml')
      const copy = () => cluster.cli('a', 'etcd', 'copy', '--from', from)
      cluster.etcd = {}
      await cluster.form()
      await assert.rejects(copy(), /still registered in the old etcd/)
      await stopAll()
      await cluster.supervise(...VOTERS)
      assert.match(await eventually(copy), /1 queue and 1 ban/)
      await stopAll()
      await cluster.start(...VOTERS)
      await assertSample(await cluster.ready('b'), 'one')
      await assert.rejects(copy(), /already used the new etcd/)

      await writeSample(await cluster.ready('b'), 'two')
      await stopAll()
      await cluster.configFile('a', 'old.yaml')
      await cluster.supervise(...VOTERS)
      cluster.etcd = external(second.url)
      await eventually(copy)
      await stopAll()
      await cluster.start(...VOTERS)
      await assertSample(await cluster.ready('c'), 'two')
    } finally {
      await Promise.all([first.close(), second.close()])
    }
  })
})
