import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import mqtt, { type MqttClient } from 'mqtt'
import type { NodesView } from '../../src/schemas/admin/cluster.ts'
import type { RebalanceReport } from '../../cli/rebalance/rebalancer.ts'
import { cleanEnvironment, grapevine, runCli, type CliResult } from '../cli/run-cli.ts'
import { until } from '../support/polling.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { BrokerProcess } from '../support/broker-process.ts'

describe('grapevine rebalance', function () {
  this.timeout(120_000)

  describe('on an empty node and a two-worker node that starts with all sessions', () => {
    let directory: string
    let etcd: PrivateEtcd
    let full: BrokerProcess
    let empty: BrokerProcess
    const clients: MqttClient[] = []

    const rebalance = (...args: string[]): Promise<CliResult> =>
      runCli(['rebalance', '--admin', empty.adminUrl, ...args])
    const connect = (clientId: string): Promise<MqttClient> =>
      mqtt.connectAsync(`mqtt://127.0.0.1:${full.mqttPort}`, {
        clientId,
        protocolVersion: 5,
        clean: false,
        reconnectPeriod: 50,
        properties: { sessionExpiryInterval: 600 },
      })

    before(async () => {
      directory = await mkdtemp(join(tmpdir(), 'grapevine-rebalance-'))
      etcd = await startPrivateEtcd()
      const start = (nodeId: string, workers: string): BrokerProcess =>
        BrokerProcess.withFlags(join(directory, nodeId), {
          'node.id': nodeId,
          'node.workers': workers,
          'mesh.host': '127.0.0.1',
          'mesh.port': '0',
          'coordination.store': 'etcd',
          'coordination.etcd.endpoints': etcd.url,
          // A busy test machine must not expire a lease.
          'coordination.leaseTtlMs': '30000',
          'mqtt.onUnavailable': 'refuse',
        })
      full = start('full', '2')
      empty = start('empty', '1')
      for (const node of [full, empty]) await node.untilReady()
      for (const node of [full, empty]) {
        const readyCount = async (): Promise<number> =>
          (await node.ask<NodesView>('/api/v1/nodes')).nodes.filter(
            one => one.state === 'ready' && one.linkUp,
          ).length
        await until(async () => (await readyCount()) >= 2)
      }
      await Promise.all(
        Array.from({ length: 90 }, async (_, index) => (await connect(`offline-${index}`)).endAsync()),
      )
    })

    after(async () => {
      await Promise.all(clients.map(client => client.endAsync(true)))
      await Promise.all([full.stop('SIGKILL'), empty.stop('SIGKILL')])
      await etcd.close()
      await rm(directory, { recursive: true, force: true, maxRetries: 10 })
    })

    it('shows the plan with --dry-run and changes nothing', async () => {
      const { code, stdout } = await rebalance('--dry-run')
      assert.equal(code, 0)
      assert.match(stdout, /^empty +1 +0 +0\nfull +2 +0 +90$/m)
      assert.match(stdout, /^would migrate \d+ offline sessions? from full\.w1 to empty$/m)
      assert.equal((await empty.ask<{ offline: number }>('/api/v1/rebalance')).offline, 0)
    })

    it('shows progress, stops on SIGINT, and finishes when run again', async () => {
      const args = [grapevine, 'rebalance', '--admin', empty.adminUrl, '--json', '--rate', '1']
      const child = spawn(process.execPath, args, { env: cleanEnvironment() })
      const [output, exit] = [text(child.stdout), once(child, 'close')]
      assert.match(String(await once(child.stderr, 'data')), /\d+ offline sessions? migrated/)
      child.kill('SIGINT')
      assert.deepEqual(await exit, [1, null])
      assert.deepEqual((JSON.parse(await output) as RebalanceReport).obstacles, ['cancelled'])

      const { code, stdout } = await rebalance()
      assert.match(stdout, /^empty +1 +0 +30\nfull +2 +0 +60\n.*\nbalanced/m)
      assert.equal(code, 0)
    })

    it('says why it cannot balance clients that return to the same node', async () => {
      clients.push(
        ...(await Promise.all(Array.from({ length: 60 }, (_, index) => connect(`online-${index}`)))),
      )
      const reasons = new Set<number | undefined>()
      for (const client of clients) client.on('disconnect', ({ reasonCode }) => reasons.add(reasonCode))
      const { code, stdout } = await rebalance()
      assert.match(stdout, /20 clients disconnected\nnot balanced: .*hashes client ids/)
      assert.equal(code, 1)
      assert.deepEqual([...reasons], [0x9c])
    })

    it('refuses a POST /api/v1/rebalance request that is malformed or names no ready target node', async () => {
      const post = async (body: object): Promise<number> => {
        const init = {
          method: 'POST',
          headers: { 'content-type': 'application/json' },
          body: JSON.stringify(body),
        }
        return (await fetch(`${full.adminUrl}/api/v1/rebalance`, init)).status
      }
      for (const count of [0, 1.5, 501])
        assert.equal(await post({ kind: 'offline', count, to: 'empty' }), 400)
      for (const to of ['full', 'unknown']) assert.equal(await post({ kind: 'connected', count: 1, to }), 409)
    })
  })

  it('names the nodes that cannot take part', async () => {
    const nodes = [
      { nodeId: 'silent', state: 'ready' },
      { nodeId: 'leaving', state: 'draining' },
      { nodeId: 'failed', state: 'draining', promotedReplica: 'silent' },
    ]
    const server = createServer(({ url }, response) => {
      const isKnown = url === '/api/v1/nodes'
      response.statusCode = isKnown ? 200 : 504
      response.end(
        JSON.stringify(
          isKnown
            ? { cluster: 'test', nodeId: 'silent', nodes }
            : { error: { code: 'MEMBER_SILENT', message: 'no response' } },
        ),
      )
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const admin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    const { code, stdout } = await runCli(['rebalance', '--admin', admin]).finally(() => server.close())
    assert.equal(code, 1)
    assert.match(stdout, /skipped silent: it does not respond over the mesh/)
    assert.match(stdout, /skipped leaving: it is draining\nskipped failed: it is a promoted replica/)
    assert.match(stdout, /no ready target/)
  })

  it('exits with 2 for --rate 0', async () => {
    const { code, stderr } = await runCli(['rebalance', '--rate', '0'])
    assert.equal(code, 2)
    assert.match(stderr, /--rate must be a whole number from 1/)
  })
})
