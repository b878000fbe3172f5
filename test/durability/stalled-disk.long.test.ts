import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import mqtt from 'mqtt'
import type { BrokerProcess } from '../support/broker-process.ts'
import { polling } from '../support/polling.ts'
import { connected, nodeLossCluster } from './node-loss-cluster.ts'

const { until } = polling({ timeoutMs: 120_000, intervalMs: 100 })
/** Enough clients that every worker holds a session. */
const DEVICES = ['device-0', 'device-1', 'device-2', 'device-3']

describe('A broker whose fsync blocks', function () {
  this.timeout(240_000)
  const { brokers, boot, connect, dataDir } = nodeLossCluster()
  const settings = { failoverAfterMs: 600_000, leaseTtlMs: 10_000 }
  const gate = (): string => `${dataDir('a')}.gate`

  before(function () {
    if (spawnSync('cc', ['--version']).status !== 0) this.skip()
  })

  /** Starts `a`, whose fsync blocks while the gate file exists, and its replica host `b`. Queues one message for each device on `a`. */
  async function start(workers: number): Promise<BrokerProcess> {
    const library = `${dataDir('a')}.so`
    await mkdir(dirname(library), { recursive: true })
    execFileSync('cc', ['-shared', '-fPIC', '-o', library, join(import.meta.dirname, 'blocking-fsync.c')])
    const env = { LD_PRELOAD: library, FSYNC_GATE: gate() }
    await Promise.all([boot('b', settings), boot('a', { ...settings, inSyncReplicasMin: 2, workers, env })])
    for (const clientId of DEVICES) {
      const device = connect('a', { clientId, clean: true })
      await device.subscribeAsync('t', { qos: 1 })
      await device.endAsync()
    }
    await connect('b', { clientId: 'publisher', clean: true }).publishAsync('t', 'queued', { qos: 1 })
    return brokers.get('a') as BrokerProcess
  }

  async function assertQueuedOn(id: string): Promise<void> {
    for (const clientId of DEVICES) {
      const device = connect(id, { clientId, clean: false })
      const first = new Promise(resolve => device.once('message', (_topic, bytes) => resolve(String(bytes))))
      assert.equal((await connected(device)).sessionPresent, true)
      assert.equal(await first, 'queued')
    }
  }

  it('fails over, has its clients’ wills published, and exits with 1 once the disk responds', async () => {
    const stalled = await start(1)
    const wills = new Set<string>()
    const watcher = connect('b', { clientId: 'watcher', clean: true })
    await watcher.on('message', topic => wills.add(topic)).subscribeAsync('will/+', { qos: 1 })
    for (const clean of [true, false]) {
      const will = { topic: `will/${clean}`, payload: 'offline', qos: 1 } as const
      const options = { clientId: `clean-${clean}`, clean, will, reconnectPeriod: 0 }
      const client = await mqtt.connectAsync(`mqtt://127.0.0.1:${stalled.mqttPort}`, options)
      client.on('error', () => undefined)
    }
    await writeFile(gate(), '')
    await until(async () => (await stalled.metric('grapevine_storage_stalled')) === 1)
    assert.equal((await fetch(`${stalled.adminUrl}/ready`)).status, 503)
    await assertQueuedOn('b')
    await until(() => wills.size === 2)
    // The command prints this line when `GrapevineNode.stopped` has resolved.
    await until(() => /^[^{\n]*the disk is still stalled/m.test(stalled.stderr))
    await rm(gate())
    assert.equal(await stalled.exited, 1)
  })

  it('fails over every worker, and restarts them once the disk responds', async () => {
    const stalled = await start(2)
    await writeFile(gate(), '')
    await until(() => stalled.stderr.match(/"process.node-failed"/g)?.length === 2)
    await assertQueuedOn('b')
    await rm(gate())
    await until(async () => (await fetch(`${stalled.adminUrl}/ready`).catch(() => undefined))?.ok === true)
  })
})
