import assert from 'node:assert/strict'
import { capacityJson, runCapacity } from '../../../sim/capacity/capacity-command.ts'
import { capacityPlan } from '../../../sim/capacity/capacity-plan.ts'
import { capacityReport } from '../../../sim/capacity/capacity-report.ts'
import { resourceTitle } from '../../../sim/capacity/resources.ts'
import { coordinationLoad } from '../../../sim/capacity/coordination-load.ts'
import { shippedConstants } from '../../../sim/constants/constants.ts'
import { reportText } from '../../../bench/document/report-text.ts'
import { spawnCli } from '../../cli/run-cli.ts'

const small = {
  nodes: '4',
  clients: '2000',
  'wildcard-filters': '50',
  'shared-groups': '5',
  'will-share': '0',
  sizes: '8000',
}
const flags = Object.entries(small).map(([flag, value]) => `--${flag}=${value}`)
const plan = capacityPlan(new Map(Object.entries(small)))
const options = { constants: shippedConstants, memoryMaxBytes: 4e9, onProgress: () => {} }

describe('sim capacity', () => {
  it('builds the routing structures and reports resource use for each client count', async () => {
    const shares: number[] = []
    const signal = new AbortController().signal
    const run = await runCapacity(plan, { ...options, signal, onProgress: share => shares.push(share) })
    const { result } = run
    assert.equal(result.isComplete, true)
    assert.equal(shares.at(-1), 1)
    assert.equal(result.remote?.digestsEqual, 3)
    assert.equal(result.local?.clients, 500)
    assert.deepEqual(
      result.loads.map(({ clients, structures }) => [clients, structures.basis]),
      [
        [2_000, 'built'],
        [8_000, 'filter built'],
      ],
    )
    assert.deepEqual(result.walls, [
      { clients: 2_000, beyond: [] },
      { clients: 8_000, beyond: [] },
    ])
    const full = new Map(result.fullAt.map(({ resource, clients }) => [resource, clients]))
    const clients = full.get('etcd memory') ?? 0
    const { peakMemoryBytes } = coordinationLoad(
      { ...result.plan.workload, clients },
      'sticky',
      shippedConstants,
    )
    const { limit } = result.loads[0]?.resources.find(({ name }) => name === 'etcd memory') ?? assert.fail()
    assert.ok(Math.abs(peakMemoryBytes / limit - 1) < 0.002)
    assert.equal(full.get('etcd claims (sticky)'), null)
    const text = reportText(capacityReport(run, shippedConstants))
    for (const { name } of result.loads[0]?.resources ?? [])
      assert.ok(text.includes(resourceTitle(name)), name)
  })

  it('prints terms such as "CPU" in the text report, but keeps released ids such as "processor (storm)" in the JSON document', async () => {
    const overloaded = capacityPlan(
      new Map(Object.entries({ ...small, 'cores-per-node': '0.01', 'storm-minutes': '0.1' })),
    )
    const run = await runCapacity(overloaded, { ...options, signal: AbortSignal.abort() })
    const text = reportText(capacityReport(run, shippedConstants))
    assert.match(text, /Over the limit: CPU \((storm|return)\)/)
    assert.doesNotMatch(text, /processor|: (kept|copies|moves)\b/)
    const json = JSON.stringify(capacityJson(run, shippedConstants))
    for (const id of ['processor (storm)', 'kept', 'copies', 'moves']) assert.ok(json.includes(`"${id}"`), id)
  })

  it('falls back to calculated sizes when interrupted before building', async () => {
    const stop = new AbortController()
    stop.abort()
    const run = await runCapacity(plan, { ...options, signal: stop.signal })
    assert.equal(run.result.isComplete, false)
    assert.equal(run.result.remote, undefined)
    assert.equal(run.result.loads[0]?.structures.basis, 'extrapolated')
    assert.match(reportText(capacityReport(run, shippedConstants)), /interrupted: not everything was built/)
  })

  it('refuses to start if it needs more memory than allowed, and states both amounts', async () => {
    const huge = capacityPlan(new Map())
    const signal = new AbortController().signal
    await assert.rejects(
      runCapacity(huge, { ...options, signal, memoryMaxBytes: 1e9 }),
      /needs about [2-6]\.\d GB of memory but may use only 1\.0 GB; .*--memory-max/,
    )
  })

  it('keeps timings and heap sizes out of the JSON document', async () => {
    const run = await runCapacity(plan, { ...options, signal: new AbortController().signal })
    const text = JSON.stringify(capacityJson(run, shippedConstants))
    assert.doesNotMatch(text, /"measured":|buildMs|hitNs|heapBytes/i)
  })
})

describe('grapevine sim capacity', () => {
  it('writes identical JSON in two processes, and its duration and memory use to standard error', async () => {
    const args = ['sim', 'capacity', ...flags, '--json']
    const [one, two] = await Promise.all([spawnCli(args), spawnCli(args)])
    assert.equal(one.code, 0, one.stderr)
    assert.equal(one.stdout, two.stdout)
    assert.match(one.stderr, /took \d+\.\d s and \d\.\d\d GB of memory/)
    const document = JSON.parse(one.stdout) as { command: string; loads: { clients: number }[] }
    assert.equal(document.command, 'sim capacity')
    assert.deepEqual(
      document.loads.map(({ clients }) => clients),
      [2_000, 8_000],
    )
  }).timeout(60_000)

  it('reports all invalid flags at once, with exit code 2', async () => {
    const { code, stdout, stderr } = await spawnCli([
      'sim',
      'capacity',
      '--nodes',
      '0',
      '--seed',
      'x',
      '--sizes',
      '',
    ])
    assert.equal(code, 2)
    assert.equal(stdout, '')
    for (const flag of ['--nodes', '--seed', '--sizes'])
      assert.ok(stderr.includes(`${flag}: expected`), stderr)
  })

  it('refuses a run that needs more memory than allowed, with exit code 2', async () => {
    const { code, stderr } = await spawnCli(['sim', 'capacity', '--memory-max', '0.5'])
    assert.equal(code, 2)
    assert.match(stderr, /needs about \d\.\d GB of memory but may use only 0\.5 GB/)
  })
})
