import assert from 'node:assert/strict'
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import mqtt from 'mqtt'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { runCli } from './run-cli.ts'
import { BrokerProcess } from '../support/broker-process.ts'

const SESSIONS = 20

/** Checks the output that an operator sees when a node is permanently lost. */
describe('grapevine status and nodes with replication', function () {
  this.timeout(180_000)
  let etcd: PrivateEtcd
  let directory: string
  let a: BrokerProcess
  let b: BrokerProcess

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-copies-'))
    etcd = await startPrivateEtcd()
    ;[a, b] = await Promise.all([boot('a'), boot('b')])
  })

  after(async () => {
    await Promise.all([a?.kill(), b?.kill()])
    await etcd?.close()
    await rm(directory, { recursive: true, force: true })
  })

  async function boot(id: string): Promise<BrokerProcess> {
    const home = join(directory, id)
    await mkdir(home)
    const coordination = {
      store: 'etcd',
      etcd: { endpoints: [etcd.url] },
      leaseTtlMs: 3000,
      renewIntervalMs: 500,
      leaseMarginMs: 500,
    }
    const node = { id, cluster: 'copies', dataDir: join(home, 'data') }
    return BrokerProcess.start(home, { node, coordination })
  }

  /** Repeats a command against `b` until its output matches. */
  async function shown(command: string, text: RegExp): Promise<string> {
    for (;;) {
      const { stdout } = await runCli([command, '--admin', b.adminUrl])
      if (text.test(stdout)) return stdout
    }
  }

  const drain = (method: 'POST' | 'DELETE'): Promise<Response> =>
    fetch(`${b.adminUrl}/api/v1/drain`, {
      method,
      ...(method === 'POST' && {
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify({ force: true }),
      }),
    })

  it('show the replica hosts, the progress of a failover, and its completion', async () => {
    for (let i = 0; i < SESSIONS; i++) {
      const client = await mqtt.connectAsync(`mqtt://127.0.0.1:${a.mqttPort}`, {
        protocolVersion: 5,
        clientId: `sensor-${i}`,
        clean: false,
        properties: { sessionExpiryInterval: 3600 },
      })
      await client.endAsync()
    }
    await shown('nodes', /^a .* b +\d.*\nb \* .* a +\d/m)

    // With b draining, no member can accept a's sessions, so the failover stays in progress.
    assert.equal((await drain('POST')).status, 202)
    await a.kill()
    await rm(join(directory, 'a'), { recursive: true })
    await shown(
      'status',
      /^WARNING +failover of a in progress: its replica was promoted on b, 20 sessions left/m,
    )
    await shown('nodes', /^a +failover /m)
    const forgetting = await runCli(['nodes', 'forget', 'a', '--admin', b.adminUrl])
    assert.equal(forgetting.code, 1)
    assert.match(forgetting.stderr, /that node has an in-sync replica/)
    const { waitingFor } = (await (await fetch(`${b.adminUrl}/api/v1/drain`)).json()) as {
      waitingFor: string
    }
    assert.match(waitingFor, /another member to become ready/)

    await drain('DELETE')
    await shown('status', /^b: 0 clients connected, 20 sessions/m)
    await shown('status', /^WARNING +a is down, and its sessions have failed over/m)
    assert.equal((await runCli(['status', '--wait', 'healthy', '--admin', b.adminUrl])).code, 0)
    assert.equal((await runCli(['nodes', 'forget', 'a', '--admin', b.adminUrl])).code, 0)
    // A single node shows no replication warning.
    await shown('nodes', /\nNODE .*\nb \* .* none .*\s*$/)
  })
})
