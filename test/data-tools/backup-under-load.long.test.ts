/**
 * Backs up a node with many sessions while other clients publish, restores it, and prints the timings. BACKUP_SESSIONS sets the
 * number of sessions (default 2000), and BACKUP_WORKERS the number of workers (default 1).
 */
import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { FleetClient } from '../../bench/fleet/fleet-client.ts'
import { spawnCli } from '../cli/run-cli.ts'
import { resume } from './sample-data.ts'
import { eventually } from '../support/polling.ts'
import { BrokerProcess } from '../support/broker-process.ts'

const SESSIONS = Number(process.env['BACKUP_SESSIONS'] ?? 2000)
const WORKERS = process.env['BACKUP_WORKERS'] ?? '1'
const SUBSCRIPTIONS = 10
const CONCURRENT_CONNECTS = 200
const PUBLISHERS = 10
const PUBLISH_INTERVAL_MS = 10
const BASELINE_MS = 5000

describe(`a backup of ${SESSIONS} sessions under load`, function () {
  this.timeout(3_600_000)
  let directory: string
  const nodes: BrokerProcess[] = []

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-backup-'))
  })

  after(async () => {
    await Promise.all(nodes.map(node => node.stop()))
    await rm(directory, { recursive: true, force: true })
  })

  function start(name: string): Promise<BrokerProcess> {
    const node = BrokerProcess.withFlags(join(directory, name), {
      'node.workers': WORKERS,
      'log.level': 'info',
    })
    nodes.push(node)
    return node.untilReady()
  }

  async function run(...args: string[]): Promise<string> {
    const startedMs = performance.now()
    const { code, stdout, stderr } = await spawnCli(args)
    assert.equal(code, 0, stderr)
    console.log(`      ${stdout.trim()} (${seconds(performance.now() - startedMs)})`)
    return stdout
  }

  it('restores every session with its queued message and all its subscriptions', async () => {
    const node = await start('original')
    await forEachDevice(async clientId => {
      const client = await connect(node, clientId)
      const filters = Array.from({ length: SUBSCRIPTIONS }, (_, index) => `to/${clientId}/${index}`)
      assert(await client.subscribe(filters))
      await client.disconnect()
    })
    await publishToDevices(node, 0, 'before')

    const load = await startLoad(node)
    await delay(BASELINE_MS)
    const baseline = load.latencies.splice(0)
    const file = join(directory, 'backup')
    await eventually(() => run('backup', file, '--admin', node.adminUrl))
    await load.stop()
    // Use the duration that the node logged, because the run time of the command includes its startup and the file verification.
    const completed = /^.*"backup\.completed".*$/m
    await node.until(() => completed.test(node.stderr))
    const { time, durationMs } = JSON.parse(completed.exec(node.stderr)?.[0] ?? '') as {
      time: string
      durationMs: number
    }
    const endMs = new Date(time).getTime()
    const during = load.latencies.filter(({ atMs, ms }) => atMs >= endMs - durationMs && atMs - ms <= endMs)
    console.log(`      other clients before the backup: ${summary(baseline)}`)
    console.log(`      other clients during its ${seconds(durationMs)}: ${summary(during)}`)
    await node.stop()

    const output = await run(
      'restore',
      file,
      '--node.dataDir',
      join(directory, 'restored'),
      '--auth.anonymous',
    )
    assert.match(output, new RegExp(`: ${SESSIONS + CONCURRENT_CONNECTS + PUBLISHERS} sessions`))
    const restored = await start('restored')
    const status = await fetch(`${restored.adminUrl}/cluster/status`)
    const { local } = (await status.json()) as { local: { subscriptions: number } }
    assert.equal(local.subscriptions, SESSIONS * SUBSCRIPTIONS + PUBLISHERS)
    await publishToDevices(restored, SUBSCRIPTIONS - 1, 'after')
    await forEachDevice(async clientId => {
      const client = await connect(restored, clientId)
      assert(client.isSessionPresent, clientId)
      assert.deepEqual([await client.receive(), await client.receive()], ['before', 'after'], clientId)
      await client.disconnect()
    })
  })
})

async function connect({ mqttPort }: BrokerProcess, clientId: string): Promise<FleetClient> {
  return (await FleetClient.connect(mqttPort, clientId)) ?? assert.fail(`${clientId} could not connect`)
}

async function forEachDevice(act: (clientId: string, lane: number) => Promise<void>): Promise<void> {
  let next = 0
  const work = async (_: unknown, lane: number): Promise<void> => {
    while (next < SESSIONS) await act(`device-${next++}`, lane)
  }
  await Promise.all(Array.from({ length: CONCURRENT_CONNECTS }, work))
}

async function publishToDevices(node: BrokerProcess, subscription: number, payload: string): Promise<void> {
  const clients = await Promise.all(
    Array.from({ length: CONCURRENT_CONNECTS }, (_, lane) => connect(node, `publisher-${lane}`)),
  )
  await forEachDevice(async (clientId, lane) => {
    assert(await clients[lane]?.publish(`to/${clientId}/${subscription}`, payload))
  })
  for (const client of clients) await client.disconnect()
}

interface Latency {
  /** Wall clock time at which the PUBACK arrived, in ms. */
  readonly atMs: number
  readonly ms: number
}

/** Each publisher sends QoS 1 messages to its own persistent session, so every PUBACK waits for the store. */
async function startLoad(node: BrokerProcess): Promise<{ latencies: Latency[]; stop(): Promise<unknown> }> {
  const latencies: Latency[] = []
  let isRunning = true
  const clients = await Promise.all(
    Array.from({ length: PUBLISHERS }, (_, index) => resume(node, `load-${index}`)),
  )
  const running = clients.map(async ({ client }, index) => {
    await client.subscribe(`load/${index}`, { qos: 1 })
    while (isRunning) {
      const startedMs = performance.now()
      await client.publishThrough(`load/${index}`, 'x'.repeat(100), { qos: 1 })
      latencies.push({ atMs: Date.now(), ms: performance.now() - startedMs })
      client.send({ cmd: 'puback', messageId: (await client.take('publish')).messageId ?? 0 })
      await delay(PUBLISH_INTERVAL_MS)
    }
  })
  const stop = (): Promise<unknown> => {
    isRunning = false
    return Promise.all(running)
  }
  return { latencies, stop }
}

function summary(latencies: readonly Latency[]): string {
  const sorted = latencies.map(({ ms }) => ms).sort((a, b) => a - b)
  const at = (share: number): string =>
    `${(sorted[Math.ceil(share * sorted.length) - 1] ?? NaN).toFixed(1)} ms`
  return `PUBACK p50 ${at(0.5)}, p99 ${at(0.99)}, max ${at(1)} (${sorted.length} messages)`
}

function seconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)} s`
}
