/** BACKUP_SESSIONS sets the number of sessions (default 1500) in the test that prints its timings. */
import assert from 'node:assert/strict'
import { FleetClient } from '../../bench/fleet/fleet-client.ts'
import { spawnCli } from '../cli/run-cli.ts'
import {
  adminRequest,
  assertSample,
  resume,
  writeSample,
  type NodeAddress,
} from '../data-tools/sample-data.ts'
import { eachWithCluster, eventually, VOTERS, type ManagedCluster } from './managed-cluster.ts'

const SESSIONS = Number(process.env['BACKUP_SESSIONS'] ?? 1500)
const CONCURRENT_CONNECTS = 150
/** The restore's output accounts for all sessions, and this many are also resumed. */
const RESUMED_MAX = 1500

describe('a managed cluster that is backed up, destroyed and restored @soak', function () {
  this.timeout(1_800_000)
  let cluster: ManagedCluster
  eachWithCluster(created => (cluster = created))

  async function startCluster(): Promise<NodeAddress> {
    await cluster.request('a', 'init')
    await cluster.start(...VOTERS)
    await cluster.healthy()
    return cluster.ready('a')
  }

  async function backUp({ adminUrl }: NodeAddress, name = 'backup'): Promise<{ isConsistent: boolean }> {
    const { code, stdout, stderr } = await spawnCli([
      'backup',
      cluster.path(name),
      '--all',
      '--json',
      '--admin',
      adminUrl,
    ])
    assert.equal(code, 0, stderr)
    return JSON.parse(stdout) as { isConsistent: boolean }
  }

  /** Follows docs/operate/BACKUP.md, and returns the number of restored sessions. */
  async function destroyAndRestore(name = 'backup'): Promise<number> {
    await cluster.destroy(...VOTERS)
    await timed('new etcd', async () => {
      await cluster.request('c', 'init')
      for (const id of VOTERS) await cluster.launch(id, ['etcd', 'run'])
      await cluster.healthy()
    })
    const outputs = await timed('restore', () =>
      Promise.all(VOTERS.map(id => cluster.cli(id, 'restore', cluster.path(name)))),
    )
    assert.match(outputs.join(), /no node is left to restore/)
    await Promise.all(VOTERS.map(id => cluster.stop(id)))
    await timed('start', () => cluster.start(...VOTERS))
    return outputs.reduce((sum, output) => sum + Number(/: (\d+) session/.exec(output)?.[1]), 0)
  }

  /** Connects every `step`th device, each to its own node. */
  async function forEachDevice(
    step: number,
    act: (client: FleetClient, clientId: string) => Promise<void>,
  ): Promise<void> {
    const ports = await Promise.all(VOTERS.map(async id => (await cluster.ready(id)).mqttPort))
    let next = 0
    const work = async (): Promise<void> => {
      while (next < SESSIONS) {
        const clientId = `device-${next}`
        const port = ports[Math.floor((next * ports.length) / SESSIONS)] ?? 0
        next += step
        const client = await eventually(
          async () => (await FleetClient.connect(port, clientId)) ?? assert.fail(clientId),
        )
        await act(client, clientId)
        await client.disconnect()
      }
    }
    await Promise.all(Array.from({ length: CONCURRENT_CONNECTS }, work))
  }

  it(`has all ${SESSIONS} sessions with their queued message (timed)`, async () => {
    const node = await startCluster()
    await timed('creating the sessions', () =>
      forEachDevice(1, async (client, clientId) =>
        assert(await client.subscribe([`to/${clientId}`, 'to/all'])),
      ),
    )
    const publisher = (await FleetClient.connect(node.mqttPort, 'publisher')) ?? assert.fail()
    assert(await publisher.publish('to/all', 'queued'))
    await publisher.disconnect()
    await timed('backup', () => backUp(node))
    assert.equal(await destroyAndRestore(), SESSIONS + 1)
    await forEachDevice(Math.ceil(SESSIONS / RESUMED_MAX), async (client, clientId) => {
      assert(client.isSessionPresent, clientId)
      assert.equal(await client.receive(), 'queued', clientId)
    })
  })

  it('has the sessions that were migrating during the backup', async () => {
    const node = await startCluster()
    await writeSample(node, 'sample')
    const nodes = await Promise.all(VOTERS.map(id => cluster.ready(id)))
    const clientIds = Array.from({ length: 20 }, (_, index) => `roaming-${index}`)
    for (const clientId of clientIds) await (await resume(node, clientId)).client.disconnect()
    const done = new AbortController()
    const roaming = clientIds.map(async clientId => {
      while (!done.signal.aborted)
        for (const next of nodes) await (await resume(next, clientId)).client.disconnect()
    })
    let attempts = 0
    await eventually(async () => assert((await backUp(node, `backup-${++attempts}`)).isConsistent)).finally(
      () => done.abort(),
    )
    await Promise.all(roaming)
    await destroyAndRestore(`backup-${attempts}`)
    const restored = await cluster.ready('b')
    for (const clientId of clientIds) assert((await resume(restored, clientId)).sessionPresent, clientId)
    await assertSample(restored, 'sample')
  })

  it('has the data and settings of nodes with workers, one of which is started too early', async () => {
    cluster.workers = 2
    const node = await startCluster()
    for (const id of VOTERS) await writeSample(await cluster.ready(id), `of-${id}`)
    await adminRequest(node, 'POST', 'mode', { mode: 'etcd' })
    await eventually(() => backUp(node))
    await cluster.destroy(...VOTERS)
    await cluster.form()

    const restore = (id: string, ...args: string[]) =>
      cluster.cli(id, 'restore', cluster.path('backup'), ...args)
    assert.match(await restore('b'), /still to restore: a, c/)
    await cluster.stop('b')
    await cluster.launch('b')
    await cluster.logged('b', /restore\.incomplete/)
    assert.equal(await cluster.stop('b'), 0)
    await cluster.launch('b')
    await assert.rejects(restore('a', '--skip', 'd'), /pending nodes: a, c/)
    for (const id of ['c', 'a']) await restore(id)
    for (const id of ['c', 'a']) await cluster.stop(id)
    await cluster.start('a', 'c')
    const restored = await cluster.ready('b')
    for (const id of VOTERS) await assertSample(restored, `of-${id}`)
    assert.partialDeepStrictEqual(await adminRequest(restored, 'GET', 'mode'), { mode: 'etcd' })
  })

  it('is defragmented after session churn near its quota, without losing a lease', async () => {
    const quotaBytes = 8 * 2 ** 20
    cluster.etcd = { quotaBytes }
    const node = await startCluster()
    await writeSample(node, 'sample')
    const sizes = async () => (await cluster.healthy()).map(({ sizeInUseBytes = 0 }) => sizeInUseBytes)
    for (let round = 0; Math.min(...(await sizes())) < 0.65 * quotaBytes; round++) {
      const churn = Array.from({ length: 100 }, async (_, index) => {
        const { client } = await resume(node, `churn-${round}-${index}`.padEnd(250, '-'))
        client.send({ cmd: 'disconnect', reasonCode: 0, properties: { sessionExpiryInterval: 0 } })
      })
      await Promise.all(churn)
    }
    await eventually(async () => {
      for (const { sizeBytes = Infinity } of await cluster.healthy()) assert(sizeBytes < quotaBytes / 2)
    })
    for (const id of VOTERS) assert.doesNotMatch(cluster.log(id), /"(node\.suspended|failover\.)/)
    await backUp(node)
    await destroyAndRestore()
    await assertSample(await cluster.ready('b'), 'sample')
  })
})

async function timed<T>(step: string, run: () => Promise<T>): Promise<T> {
  const startedMs = performance.now()
  const result = await run()
  console.log(`      ${step}: ${((performance.now() - startedMs) / 1000).toFixed(1)} s`)
  return result
}
