import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { cp, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { runOf } from '../../cli/commands/sim/run-options.ts'
import { chaos, describeSummary } from '../../sim/chaos/chaos-command.ts'
import { runCli } from './run-cli.ts'

const run = promisify(execFile)

describe('grapevine sim replay', function () {
  this.timeout(120_000)

  it('prints the current Git commit in its text and JSON output', async () => {
    const { stdout } = await run('git', ['rev-parse', '--short', 'HEAD'], { cwd: import.meta.dirname })
    const hash = stdout.trim()
    const text = await runCli(['sim', 'replay', '1', '--faults', 'none'])
    assert.match(text.stdout, new RegExp(`^seed 1 at commit ${hash}( with changes)?: faults\n`))
    const json = await runCli(['sim', 'replay', '1', '--faults', 'none', '--json'])
    assert.ok((JSON.parse(json.stdout) as { commit: string }).commit.startsWith(hash))
  })

  it('identifies the code by package version if it is installed inside another Git repository', async () => {
    const project = await mkdtemp(join(tmpdir(), 'grapevine-project-'))
    try {
      const identity = ['-c', 'user.name=test', '-c', 'user.email=test@example.com']
      await run('git', ['init'], { cwd: project })
      await run('git', [...identity, 'commit', '--allow-empty', '--no-gpg-sign', '-m', 'x'], { cwd: project })
      const installed = join(project, 'grapevine')
      const entry = 'cli/commands/sim/commit.ts'
      for (const file of [entry, 'src/config/package-version.ts'])
        await cp(join(import.meta.dirname, '../..', file), join(installed, file))
      await writeFile(join(installed, 'package.json'), JSON.stringify({ type: 'module', version: '1.2.3' }))
      const copy = (await import(pathToFileURL(join(installed, entry)).href)) as { commit: () => string }
      assert.equal(copy.commit(), '1.2.3')
    } finally {
      await rm(project, { recursive: true })
    }
  })
})

describe('grapevine sim chaos', function () {
  this.timeout(120_000)

  it('reports an interruption and the number of seeds run', async () => {
    const stop = new AbortController()
    const one = { nodes: 3, minutes: 0.1, isRoaming: false, keptFaults: [], isShrinking: false }
    const plan = { ...one, from: 1, seeds: 500, threads: 1, commit: 'this one' }
    const summary = await chaos(plan, ({ seed }) => seed === 2 && stop.abort(), stop.signal)
    const [first, counts] = describeSummary(summary).split('\n')
    assert.equal(first, 'interrupted: 2 of 500 seeds were run, the others were not')
    assert.match(counts ?? '', /^2 seeds, 0 failed; /)
  })

  it('takes the number of parallel seeds from --jobs', async () => {
    const { code, stderr } = await runCli(['sim', 'chaos', '--jobs', '0'])
    assert.equal(code, 2)
    assert.match(stderr, /jobs: .* 1 to 256/)
  })

  it('reports no interruption when all seeds were run', () => {
    const sums = { failed: [], publishes: 10, deliveries: 20, virtualMs: 60_000 }
    const summary = { ...sums, seeds: 3, seedsAsked: 3, isInterrupted: false, exemptions: {} }
    const line = '3 seeds, 0 failed; 1 virtual minutes, 10 messages published, 20 delivered'
    assert.equal(describeSummary(summary), line)
    const exemptions = { 'erased-will': 2, 'late-tail': 1 }
    assert.equal(
      describeSummary({ ...summary, exemptions }),
      `${line}; exemptions: 2 erased-will, 1 late-tail`,
    )
  })
})

describe('the options of a simulated run', () => {
  const given = {
    nodes: '3',
    'node-workers': '1',
    minutes: undefined,
    hours: undefined,
    clients: 'roaming',
    operator: false,
    queues: false,
    connectors: false,
    json: false,
    retained: false,
    devices: false,
    'device-status': false,
    consumers: false,
    losses: false,
    'small-disks': false,
    'shared-index': false,
    'dedicated-index-worker': false,
    'power-cuts': false,
    'storage-sync': 'always',
    'machine-faults': false,
    misconfigured: false,
    'disk-faults': undefined,
    users: false,
    'replication-factor': undefined,
    'in-sync-replicas-min': undefined,
  } as const

  it('take the replication flags', () => {
    const run = runOf({ ...given, 'replication-factor': '3', 'in-sync-replicas-min': '2' })
    assert.deepEqual([run.replicationFactor, run.inSyncReplicasMin], [3, 2])
    assert.deepEqual([runOf(given).replicationFactor, runOf(given).inSyncReplicasMin], [3, undefined])
  })

  it('set the duration with --hours or --minutes, by default to one minute', () => {
    assert.equal(runOf({ ...given, hours: '2' }).minutes, 120)
    assert.equal(runOf({ ...given, minutes: '7' }).minutes, 7)
    assert.equal(runOf(given).minutes, 1)
  })

  it('refuse other faults together with --disk-faults only', () => {
    assert.throws(() => runOf({ ...given, 'disk-faults': 'only', operator: true }), /--disk-faults mixed/)
    assert.equal(runOf({ ...given, 'disk-faults': 'mixed', operator: true }).diskFaults, 'mixed')
  })

  it('refuse --shared-index in a cluster that cannot share', () => {
    const sharing = { ...given, 'shared-index': true, 'node-workers': '2' }
    assert.equal(runOf(sharing).hasSharedIndex, true)
    assert.throws(() => runOf({ ...sharing, nodes: '2' }), /needs at least/)
    assert.throws(() => runOf({ ...sharing, 'node-workers': '1' }), /needs at least/)
  })

  it('refuse --dedicated-index-worker without --shared-index', () => {
    const dedicated = { ...given, 'dedicated-index-worker': true, 'node-workers': '2' }
    assert.equal(runOf({ ...dedicated, 'shared-index': true }).hasDedicatedWorkers, true)
    assert.throws(() => runOf(dedicated), /needs --shared-index/)
  })

  it('refuse more than a day, and --hours together with --minutes', () => {
    assert.throws(() => runOf({ ...given, hours: '25' }), /hours/)
    assert.throws(() => runOf({ ...given, hours: '1', minutes: '60' }), /mutually exclusive/)
  })
})
