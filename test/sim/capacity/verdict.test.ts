import assert from 'node:assert/strict'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parse } from 'yaml'
import { requiredSettings } from '../../../sim/capacity/required-settings.ts'
import { loadOf, peakUse } from '../../../sim/capacity/resources.ts'
import { sizedPlan } from '../../../sim/capacity/sized-plan.ts'
import { sizingOf } from '../../../sim/capacity/sizing.ts'
import { verdictOf } from '../../../sim/capacity/verdict.ts'
import { shippedConstants, type Constants } from '../../../sim/constants/constants.ts'
import { retainedDefaultsFor } from '../../../src/node/wiring/retained-defaults.ts'
import { parseConfig } from '../../../src/config/parse-config.ts'
import { runCli, spawnCli } from '../../cli/run-cli.ts'
import { constantsWith } from '../support/constants-with.ts'

type Flags = Record<string, number>

function estimate(flags: Flags, constants = shippedConstants) {
  const plan = sizedPlan(
    new Map(Object.entries(flags).map(([flag, value]) => [flag, String(value)])),
    constants,
  )
  const load = loadOf(plan, constants)
  return { plan, load, ...verdictOf(plan, load, constants) }
}

async function report(flags: Flags): Promise<string> {
  const args = Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`)
  const { code, stdout, stderr } = await runCli(['sim', 'capacity', ...args])
  // A run that builds the routing structures announces that on standard error.
  assert.deepEqual([code, stderr], [0, ''])
  return stdout
}

/** The 500,000 handshakes of a machine take 50 CPU minutes, or 65 with the margin. Nothing else costs CPU time. */
function handshakesOnly(mainThreadShare: number): Constants {
  const constants = constantsWith({}, 0)
  const cost = { value: 6000, origin: 'assumed', how: 'a test', mainThreadShare } as const
  return { ...constants, values: { ...constants.values, 'tls.cpuUsPerNativeHandshake': cost } }
}

function assertNear(actual: number | undefined, expected: number): void {
  assert.ok(Math.abs((actual ?? NaN) / expected - 1) < 0.002, `${actual} instead of ${expected}`)
}

describe('the size of etcd’s machines', () => {
  it('covers the peak of 4.7 GB that was measured with two million sessions', () => {
    assert.ok((estimate({ clients: 2_000_000 }).etcd?.memoryGb ?? 0) > 4.7)
  })
})

describe('the capacity verdict', () => {
  let directory: string
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-verdict-'))
  })
  after(() => rm(directory, { recursive: true }))

  const fleets: Flags[] = [
    { nodes: 1, clients: 1 },
    { nodes: 1, clients: 50_000 },
    { clients: 50_000 },
    {},
    { 'cores-per-node': 8, 'memory-per-node-gb': 32 },
  ]
  for (const flags of fleets)
    it(`comes first and fits one screen for ${JSON.stringify(flags)}`, async () => {
      const text = await report(flags)
      const lines = text.trimEnd().split('\n')
      assert.match(lines[3]!, /Verdict/)
      assert.ok(lines.length <= 50 && lines.every(line => line.length <= 100), text)
      assert.match(text, /^Machines: .*^Workers: .*^etcd: .*^Largest CPU cost: /ms)
      assert.doesNotMatch(text, /NaN|∞|undefined/)
    })

  it('also precedes the details and the HTML page, even for one node', async () => {
    const page = join(directory, 'report.html')
    const args = ['--nodes=1', '--workers=2', '--clients=500', '--sizes=none', '--details', `--html=${page}`]
    const { code, stdout, stderr } = await spawnCli(['sim', 'capacity', ...args])
    assert.equal(code, 0, stderr)
    assert.match(stdout, /The workload fits.*etcd: not needed.*Bottlenecks/s)
    assert.doesNotMatch(stdout, /NaN|∞|undefined/)
    assert.ok((await readFile(page, 'utf8')).includes('<pre>node:\n  workers: 2</pre>'))
  }).timeout(60_000)

  it('chooses no more machines than the clients and the member limit allow', () => {
    assert.equal(estimate({ clients: 1 }).plan.asked.nodes, 1)
    assert.equal(estimate({ clients: 10_000_000, workers: 32 }).plan.asked.nodes, 10)
  })

  it('sizes the disk for the payloads that a machine takes over from a lost one', () => {
    // Each of the two remaining machines stores all 10 GB.
    const payloads = { clients: 10_000, 'retained-large-share': 1, 'retained-large-bytes': 1_000_000 }
    assert.ok(peakUse(estimate({ nodes: 3, workers: 2, ...payloads }).load, 'disk') > 10e9)
  })

  it('accepts a count with thousands separators, as the report prints it', async () => {
    assert.match((await runCli(['sim', 'capacity', '--clients=50,000'])).stdout, /for 50,000 clients/)
    assert.equal((await runCli(['sim', 'capacity', '--clients=50,00'])).code, 2)
  })

  it('recommends the smallest machine that fits', () => {
    const { plan, outcome } = estimate({ clients: 100_000 })
    assert.deepEqual([outcome, plan.asked.nodes], ['fits', 3])
    const same = { nodes: 3, clients: 100_000, workers: plan.asked.workers }
    assert.notEqual(
      estimate({ ...same, 'cores-per-node': Math.max(0.01, plan.limits.coresPerNode - 1) }).outcome,
      'fits',
    )
    assert.notEqual(
      estimate({ ...same, 'memory-per-node-gb': plan.limits.memoryPerNodeGb - 1 }).outcome,
      'fits',
    )
  })

  const shortages: Record<string, Flags> = {
    CPU: { 'cores-per-node': 0.01 },
    memory: { 'memory-per-node-gb': 0.5 },
    'network in': { 'network-per-node-mbit': 1 },
    disk: { 'disk-per-node-gb': 0.1 },
    'etcd size': { 'etcd-quota-gb': 0.001 },
    'etcd memory': { 'etcd-memory-gb': 0.1 },
    'etcd claims': { 'claims-per-second': 1, 'persistent-share': 0 },
    'cluster members': { nodes: 321 },
    'retained.messagesMax': { 'retained-per-client': 1000, 'retained-updates-per-hour': 0 },
  }
  for (const [name, shortage] of Object.entries(shortages))
    it(`does not fit if ${name} is over its limit`, async () => {
      const flags = { nodes: 3, clients: 300_000, ...shortage }
      assert.match(
        await report(flags),
        new RegExp(`does not fit these machines.\nOver the limit: [^:]*${name}`),
      )
      assert.equal(sizingOf(estimate(flags).plan, shippedConstants).recommended.fits, false)
    })

  it('says so if the machines lack only the CPU margin', async () => {
    const flags = { nodes: 1, workers: 1, clients: 10_000 }
    const { cores } = estimate(flags).load.profiles[0]!
    assert.match(
      await report({ ...flags, 'cores-per-node': cores.high }),
      /does not fit.*Without the CPU margin/s,
    )
    assert.doesNotMatch(await report({ ...flags, 'cores-per-node': cores.low }), /Without the CPU margin/)
  })

  it('leaves memory to the operating system', () => {
    const flags = { nodes: 3, clients: 50_000, workers: 1 }
    const usedGb = peakUse(estimate(flags).load, 'memory') / 1e9
    assert.deepEqual(estimate({ ...flags, 'memory-per-node-gb': 1.05 * usedGb }).exceeded, ['memory'])
  })

  describe('of a reconnect storm', () => {
    const fastEtcd = { 'claims-per-second': 1e6 }

    for (const [cores, outcome] of [
      [16, 'fits'],
      [4, 'slow-storm'],
      [2, 'slow-storm'],
    ] as const)
      it(`divides the work by the usable part of ${cores} cores`, () => {
        const verdict = estimate(
          { ...fastEtcd, 'cores-per-node': cores, 'network-per-node-mbit': 1e5 },
          handshakesOnly(0),
        )
        assert.deepEqual([verdict.outcome, verdict.storm?.limitedBy], [outcome, 'processor (return)'])
        assertNear(verdict.storm?.minutes, 50 / (0.9 * cores))
        assertNear(verdict.storm?.minutesMax, 65 / (0.9 * cores))
      })

    it('recommends no more cores than the main threads can use', () => {
      const { storm, plan } = estimate({ ...fastEtcd, workers: 2 }, handshakesOnly(1))
      assert.deepEqual([storm?.limitedBy, plan.limits.coresPerNode], ['main thread (return)', 3])
      assertNear(storm?.minutesMax, 65 / 2)
    })

    it('chooses the workers for the given cores', () => {
      assert.equal(estimate({ ...fastEtcd, 'cores-per-node': 4 }, handshakesOnly(1)).plan.asked.workers, 4)
    })

    it('is limited by etcd if clean sessions need a claim and a release each', () => {
      const { storm } = estimate(
        { 'persistent-share': 0, 'will-share': 0, 'claims-per-second': 10_000, 'etcd-quota-gb': 100 },
        handshakesOnly(0),
      )
      assert.equal(storm?.limitedBy, 'etcd claims (return)')
      assertNear(storm.minutes, 20e6 / 10_000 / 60)
    })

    it('adds machines only until they carry the usual load', () => {
      // The hourly handshakes take 21.7 cores with the margin, which 24 machines lack with one of them down.
      const { plan, outcome } = estimate({ ...fastEtcd, 'cores-per-node': 1 }, handshakesOnly(0))
      assert.deepEqual([plan.asked.nodes, outcome], [29, 'slow-storm'])
    })

    it('has no duration if the usual load is already too high', () => {
      assert.equal(estimate({ ...fastEtcd, nodes: 20, 'cores-per-node': 1 }, handshakesOnly(0)).storm, null)
    })
  })

  describe('settings', () => {
    const demanding = {
      nodes: 3,
      workers: 2,
      'message-bytes': 2e6,
      'persistent-share': 0,
      'etcd-quota-gb': 50,
    }

    /** Returns the configuration of a node with the printed YAML, once `config check` has accepted it. */
    async function configured(flags: Flags) {
      const yaml = /\snode:\n\n(.*?)\n\n/s.exec(await report(flags))?.[1] ?? ''
      const file = join(directory, 'node.yaml')
      const settings = (parse(yaml) ?? {}) as { coordination?: object }
      const coordination = { ...settings.coordination, store: 'etcd' } as const
      const merged = { ...settings, coordination, auth: { anonymous: true } }
      await writeFile(file, JSON.stringify(merged))
      const { code, stderr } = await runCli(['config', 'check', file])
      assert.equal(code, 0, stderr)
      return parseConfig(merged)
    }

    const workloads: Flags[] = [{}, { nodes: 1, workers: 1, clients: 2e6 }, { clients: 1e6 }, demanding]
    for (const flags of workloads)
      it(`leave no limit below the workload ${JSON.stringify(flags)}`, async () => {
        const { node, mqtt, sessions, retained, queues, coordination } = await configured(flags)
        const { plan, load } = estimate(flags)
        const { nodes, workers, clients, messageBytes, persistentShare } = plan.asked
        const machines = Math.max(1, nodes - 1)
        const connections = clients / machines / (workers - Number(node.dedicatedIndexWorker))
        assert.equal(node.workers, workers)
        assert.equal(Number(node.dedicatedIndexWorker), plan.devices.dedicatedIndexWorker)
        assert.ok(mqtt.connectionsMax > connections)
        assert.ok(mqtt.packetBytesMax > messageBytes)
        assert.ok(sessions.subscriptionsMax >= plan.asked.subscriptionsPerClient)
        assert.ok(sessions.storedWillBytesMax > connections * (1 - persistentShare) * 200)
        assert.equal(queues.sessionBytesMax, undefined)
        assert.ok((retained.messagesMax ?? 0) > clients)
        // Small payloads are on every machine, and large ones on two.
        assert.ok((retained.bytesMax ?? 0) > clients * (0.7 * 500 + 0.3 * 10_000 * Math.min(1, 2 / machines)))
        assert.ok(0.8 * (coordination.etcd.quotaBytes ?? 2 ** 31) > peakUse(load, 'etcd size'))
      })

    it('stay within the range of each key for an impossible workload', async () => {
      await configured({ ...demanding, clients: 1e10, 'message-bytes': 2 ** 24, 'queued-messages': 1e6 })
    })

    it('set the threshold of the shared index if the flag contradicts its default', async () => {
      const threshold = async (flags: Flags) =>
        (await configured({ workers: 2, ...flags })).retained.sharedIndexMessagesMin
      assert.equal(await threshold({ clients: 1000, 'shared-retained-index': 1 }), 0)
      assert.equal(await threshold({ 'shared-retained-index': 0 }), 'off')
    })

    it('are compared with the real defaults', () => {
      const config = parseConfig({ auth: { anonymous: true } }) as unknown as Record<
        string,
        Record<string, unknown>
      >
      const { plan, load } = estimate({ ...demanding, 'shared-retained-index': 0 })
      const settings = requiredSettings(plan, load).filter(({ key }) => !key.startsWith('coordination.'))
      assert.equal(settings.length, 7)
      // The retained limits depend on the machine, and the estimate assumes their floors.
      config['retained'] = { ...config['retained'], ...retainedDefaultsFor(2 ** 29, 2 ** 31, 1) }
      for (const setting of settings) {
        const [section = '', key = ''] = setting.key.split('.')
        assert.equal(setting.default, config[section]?.[key], setting.key)
      }
    })
  })
})
