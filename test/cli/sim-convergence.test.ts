import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { mock } from 'node:test'
import { SimulationPool } from '../../sim/world/simulation-pool.ts'
import { msText } from '../../sim/convergence/point-labels.ts'
import { parseScenario } from '../../sim/convergence/scenario.ts'
import { readScenario } from '../../cli/commands/sim/scenario-file.ts'
import { scenarioFlags } from '../../cli/commands/sim/scenario-options.ts'
import { cleanEnvironment, grapevine, runCli, spawnCli } from './run-cli.ts'

const small = ['sim', 'convergence', '--nodes', '3,5', '--seconds', '2'] as const

describe('grapevine sim convergence', function () {
  this.timeout(60_000)
  let directory: string
  before(async () => (directory = await mkdtemp(join(tmpdir(), 'grapevine-convergence-'))))
  after(() => rm(directory, { recursive: true }))

  it('prints identical output for the same seed, and different output for another', async () => {
    const [one, again, other] = await Promise.all([
      spawnCli([...small, '--json']),
      spawnCli([...small, '--json']),
      spawnCli([...small, '--json', '--seed', '2']),
    ])
    assert.equal(one.code, 0, one.stderr)
    assert.equal(one.stdout, again.stdout)
    assert.notEqual(one.stdout, other.stdout)
    const document = JSON.parse(one.stdout) as {
      isComplete: boolean
      runs: { settings: { nodes: number } }[]
    }
    assert.equal(document.isComplete, true)
    assert.deepEqual(
      document.runs.map(({ settings }) => settings.nodes),
      [3, 5],
    )
    assert.ok(!one.stdout.includes(process.cwd()))
  })

  it('names the machine of each constant that was measured on another one', async () => {
    const { stdout } = await runCli(['sim', 'convergence', '--nodes', '2', '--seconds', '1'])
    assert.match(stdout, /^gossip\.cpuUsPerSend .* measured on an AMD EPYC$/m)
  })

  it('writes the finished runs, names the failed one and exits with 1 if a run throws', async () => {
    const csv = join(directory, 'failed.csv')
    const { mock: run } = mock.method(SimulationPool.prototype, 'run')
    run.mockImplementationOnce(async () => {
      await run.calls[0]?.result
      throw new Error('out of memory')
    }, 1)
    const { code, stdout, stderr } = await runCli([...small, '--csv', csv]).finally(() => run.restore())
    assert.equal(code, 1)
    assert.match(stdout, /interrupted after 1 of 2 runs/)
    assert.match(stderr, /5 nodes.*seed 1.*out of memory/)
    assert.equal((await readFile(csv, 'utf8')).trimEnd().split('\n').length, 2)
  })

  it('writes a CSV row per point and seed, whose median and range are in the table and the HTML report', async () => {
    const [html, csv] = [join(directory, 'report.html'), join(directory, 'runs.csv')]
    const sweep = ['--nodes', '3', '--mode', 'gossip,etcd', '--seeds', '3', '--filters-per-node', '5']
    const { code, stdout, stderr } = await spawnCli([...small, ...sweep, '--html', html, '--csv', csv])
    assert.equal(code, 0, stderr)
    const [names = [], ...rows] = (await readFile(csv, 'utf8'))
      .trimEnd()
      .split('\n')
      .map(line => line.split(','))
    const column = (name: string): number[] => rows.map(row => Number(row[names.indexOf(name)]))
    assert.deepEqual(column('seed'), [1, 2, 3, 1, 2, 3])
    assert.deepEqual(new Set(column('filters_per_node')), new Set([5]))
    assert.deepEqual(column('etcd_writes').map(Math.sign), [0, 0, 0, 1, 1, 1])
    const [low, median, high] = column('p50_ms')
      .slice(3)
      .sort((a, b) => a - b)
      .map(msText)
    for (const report of [stdout, await readFile(html, 'utf8')])
      assert.ok(report.includes(`${median} [${low}, ${high}]`), stdout)
    assert.match(stdout, /gossipsub \d+\.\d+/)
    assert.match(stderr, /report\.html[^]*runs\.csv/)
  })

  it('refuses unusable output files before it simulates', async () => {
    const file = join(directory, 'both')
    for (const [flags, expected] of [
      [['--csv', join(directory, 'missing/runs.csv')], /cannot write --csv/],
      [['--html', directory], /cannot write --html .* is a directory/],
      [['--csv', file, '--html', file], /use two files/],
    ] as const) {
      const { code, stdout, stderr } = await runCli([...small, ...flags])
      assert.notEqual(code, 0)
      assert.equal(stdout, '')
      assert.match(stderr, expected)
    }
  })

  it('shows types, defaults, lists and built-in scenarios in 120 columns of help', async () => {
    const { stdout } = await runCli(['sim', 'convergence', '--help'])
    assert.match(
      stdout,
      /take a list[^]*--nodes .*\[integer, 2 to 320\] +\[default: 20\][^]*one value[^]*--seeds/,
    )
    assert.match(stdout, /partition-and-heal/)
    assert.doesNotMatch(stdout, /.{121}/)
  })

  it('reads numbers as Python, R and bc print them', async () => {
    assert.deepEqual(await scenarioFlags({ loss: '0.,1e-05,1E-3,.02' }), { loss: [0, 0.00001, 0.001, 0.02] })
    assert.deepEqual(await scenarioFlags({ loss: '2%,.,' }), { loss: ['2%', '.', ''] })
  })

  it('accepts the syntax of flag values in a scenario file', async () => {
    const file = join(directory, 'like-flags.yaml')
    await writeFile(file, 'nodes: 3, 4\nmode: gossip,etcd\nloss: [0, 0.01]\npartition: 15-30:half\n')
    assert.deepEqual(await readScenario(file), {
      nodes: [3, 4],
      mode: ['gossip', 'etcd'],
      loss: [0, 0.01],
      partition: { from: 15, to: 30, cut: 'half' },
    })
  })

  it('lists every error of an invalid scenario and exits with 2', async () => {
    const file = join(directory, 'wrong.yaml')
    await writeFile(file, 'nodes: 1\nprofile: moon\npartition: { from: 9, to: 3, cut: half }\n')
    const { code, stdout, stderr } = await runCli(['sim', 'convergence', '--scenario', file, '--loss', '7'])
    assert.equal(code, 2)
    assert.equal(stdout, '')
    for (const field of ['nodes', 'profile', 'partition.to', 'loss'])
      assert.match(stderr, new RegExp(`^ {2}${field}: `, 'm'))
  })

  it('lists the built-in scenarios and exits with 2 for an unknown name', async () => {
    const { code, stderr } = await runCli(['sim', 'convergence', '--scenario', 'nowhere'])
    assert.equal(code, 2)
    assert.match(stderr, /unknown scenario nowhere; choose one of .*one-rack-20/)
  })

  it('parses every built-in scenario', async () => {
    const names = await readdir(join(import.meta.dirname, '../../sim/scenarios'))
    assert.ok(names.length >= 6)
    for (const name of names) {
      const scenario = parseScenario(await readScenario(name.replace('.yaml', '')))
      assert.ok(!Array.isArray(scenario), `${name}: ${JSON.stringify(scenario)}`)
    }
  })

  it('prints a report marked incomplete and exits with 1 on Ctrl-C', async () => {
    const args = [
      'sim',
      'convergence',
      '--nodes',
      '2,3,60',
      '--seconds',
      '100',
      '--changes-per-second',
      '5',
      '--json',
    ]
    const child = spawn(process.execPath, [grapevine, ...args], { env: cleanEnvironment() })
    let stdout = ''
    child.stdout.setEncoding('utf8').on('data', (text: string) => (stdout += text))
    // Wait until the reported progress exceeds 2 %.
    for await (const text of child.stderr.setEncoding('utf8') as AsyncIterable<string>) {
      const percent = Number(/(\d+) %/.exec(text)?.[1])
      if (percent > 2) break
    }
    child.kill('SIGINT')
    const [code] = (await once(child, 'close')) as [number]
    assert.equal(code, 1)
    const document = JSON.parse(stdout) as { isComplete: boolean; runs: unknown[] }
    assert.equal(document.isComplete, false)
    assert.ok(document.runs.length < 3)
  })
})
