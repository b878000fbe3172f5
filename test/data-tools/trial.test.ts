import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import type { ConnectorTestView, ConnectorView } from '../../src/schemas/admin/connectors.ts'
import type { ModeStatusView } from '../../src/schemas/admin/mode.ts'
import type { NodeStatusView } from '../../src/schemas/admin/status.ts'
import type { NodeConfig } from '../../src/config/schema.ts'
import { migrate } from '../../src/data-tools/migrate.ts'
import { restore } from '../../src/data-tools/restore.ts'
import { runCli } from '../cli/run-cli.ts'
import { dumpEtcd } from '../compat/etcd-dump.ts'
import { AnsweringServer } from '../support/answering-server.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { inProcessNodes, quiet } from './in-process-nodes.ts'
import { adminRequest, assertSession, createSession, publish, type NodeAddress } from './sample-data.ts'
import { eventually } from '../support/polling.ts'

describe('restoring connectors and cluster settings', function () {
  this.timeout(120_000)
  const { path, configOf, start, backUp } = inProcessNodes()
  const plain = { ...quiet, discardReplica: false, isNodeIdConfigured: true }
  const trial = { ...plain, isTrial: true }
  let production: PrivateEtcd
  let scratch: PrivateEtcd
  let receiver: AnsweringServer

  before(
    async () => void ([production, scratch] = await Promise.all([startPrivateEtcd(), startPrivateEtcd()])),
  )
  after(() => Promise.all([production.close(), scratch.close()]))
  beforeEach(async () => void (receiver = await AnsweringServer.start(() => ({ status: 204 }))))
  afterEach(() => receiver.stop())

  const sink = (name: string) => ({ name, type: 'http' as const, url: receiver.url, filters: ['to/#'] })
  const webhooks = () => [
    { name: 'audit', url: receiver.url, events: ['client.connected' as const], secret: 's'.repeat(16) },
  ]
  const connector = async (node: NodeAddress, name: string) =>
    (await adminRequest(node, 'GET', `connectors/${name}`)) as ConnectorView
  const modeOf = async (node: NodeAddress) =>
    ((await adminRequest(node, 'GET', 'mode')) as ModeStatusView).mode

  /** Backs up a node that has a session and the connector `lake`, and stops it. */
  async function backUpWithConnector(config: NodeConfig): Promise<string> {
    const node = await start(config)
    await createSession(node, 'device')
    await adminRequest(node, 'PUT', 'connectors/lake', { definition: sink('lake') })
    const file = await backUp(node)
    await node.stop()
    receiver.connectionCount = 0
    return file
  }

  async function restoreByCli(file: string, config: NodeConfig, ...flags: string[]): Promise<string> {
    await writeFile(path('node.yaml'), JSON.stringify(config))
    const { code, stdout, stderr } = await runCli(['restore', file, '--config', path('node.yaml'), ...flags])
    assert.equal(code, 0, stderr)
    return stdout
  }

  it('names the connectors and webhooks that will start, and starts them', async () => {
    const file = await backUpWithConnector(configOf('a'))
    const config = configOf('a', { dir: 'restored', connectors: [sink('configured')], webhooks: webhooks() })
    assert.match(
      await restoreByCli(file, config),
      /will start .*--trial.*\n {2}connector lake \(http\)\n {2}connector configured \(http\)\n {2}webhook audit\n$/,
    )
    const node = await start(config)
    await publish(node, [['to/device', 'sent']])
    await eventually(async () => assert.equal((await connector(node, 'lake')).sent, 1))
  })

  it('keeps connectors and webhooks stopped with --trial, also after a restart and a migration to etcd', async () => {
    const file = await backUpWithConnector(configOf('a'))
    const sections = { dir: 'trial', connectors: [sink('configured')], webhooks: webhooks() }
    assert.match(
      await restoreByCli(file, configOf('a', sections), '--trial'),
      /stay stopped\n {2}connector lake/,
    )
    for (const backlog of [1, 2, 3]) {
      const config = configOf('a', { ...sections, ...(backlog === 3 && { etcd: scratch.url }) })
      if (backlog === 3) await migrate(config, { ...quiet, discardConflicts: false, isDryRun: false })
      const node = await start(config)
      await publish(node, [['to/device', `message ${backlog}`]])
      await assertSession(node, 'device', [`message ${backlog}`])
      for (const name of ['lake', 'configured'])
        await eventually(async () =>
          assert.partialDeepStrictEqual(await connector(node, name), { state: 'stopped', messages: backlog }),
        )
      const test = (await adminRequest(node, 'POST', 'connectors/lake/test', {})) as ConnectorTestView
      assert.match(test.error ?? '', /--trial/)
      const { ready, checks } = (await adminRequest(node, 'GET', 'status')) as NodeStatusView
      assert.deepEqual(
        [ready, checks.filter(({ warns }) => warns).map(({ name }) => name)],
        [true, ['trial']],
      )
      // A stop sends the queued webhook events.
      await node.stop()
    }
    assert.equal(receiver.connectionCount, 0)
  })

  it('keeps a trial out of the production etcd, and extends it to nodes that join', async () => {
    const file = await backUpWithConnector(configOf('a', { etcd: production.url }))
    const before = await dumpEtcd(production.url)
    const mistaken = configOf('a', { etcd: production.url, dir: 'trial' })
    await assert.rejects(restore(file, mistaken, trial), {
      code: 'CLUSTER_CONFLICT',
      message: /scratch etcd/,
    })
    const config = configOf('a', { etcd: scratch.url, dir: 'trial' })
    await restore(file, config, trial)
    await assert.rejects(start(mistaken), { code: 'DATA_DIR_FOREIGN', message: /restored with --trial/ })
    assert.deepEqual(await dumpEtcd(production.url), before)

    const [a, b] = await Promise.all([
      start(config),
      start(configOf('b', { etcd: scratch.url, webhooks: webhooks() })),
    ])
    await createSession(b, 'other')
    await adminRequest(a, 'POST', 'drain', {})
    await eventually(async () =>
      assert.partialDeepStrictEqual((await connector(b, 'lake')).partitions, [
        { nodeId: 'b', state: 'stopped' },
      ]),
    )
    await Promise.all([a.stop(), b.stop()])
    assert.equal(receiver.connectionCount, 0)
    await assert.rejects(
      restore(file, configOf('a', { etcd: scratch.url, dir: 'plain' }), plain),
      /holds a trial of this cluster \(b\)/,
    )
  })

  it('ends the trial of a single node when it is restored again without --trial', async () => {
    const file = await backUpWithConnector(configOf('a', { etcd: production.url }))
    await restore(file, configOf('a', { etcd: scratch.url, dir: 'trial' }), trial)
    const config = configOf('a', { etcd: scratch.url, dir: 'plain' })
    await restore(file, config, plain)
    const node = await start(config)
    await eventually(async () => assert.equal((await connector(node, 'lake')).state, 'connected'))
  })

  it('restores the subscription mode, or reports that the cluster keeps its own', async () => {
    const switched = async (config: NodeConfig): Promise<string> => {
      const node = await start(config)
      await adminRequest(node, 'POST', 'mode', { mode: 'etcd' })
      await eventually(async () => assert.equal(await modeOf(node), 'etcd'))
      const file = await backUp(node)
      await node.stop()
      return file
    }
    const standalone = configOf('s', { dir: 'restored-s' })
    await restore(await switched(configOf('s')), standalone, plain)
    assert.equal(await modeOf(await start(standalone)), 'etcd')

    const file = await switched(configOf('a', { etcd: production.url }))
    const b = await start(configOf('b', { etcd: scratch.url }))
    const report = await restore(file, configOf('a', { etcd: scratch.url, dir: 'restored-a' }), plain)
    assert.deepEqual([report.conflictingMode, await modeOf(b)], ['etcd', 'gossip'])
  })
})
