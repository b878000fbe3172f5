import assert from 'node:assert/strict'
import { constantsWith } from '../support/constants-with.ts'
import {
  isFigure,
  properties,
  type Architecture,
  type PropertyName,
} from '../../../sim/compare/architecture.ts'
import { runCompare, type CompareResult } from '../../../sim/compare/compare-command.ts'
import { comparePlan } from '../../../sim/compare/compare-plan.ts'
import { compareReport } from '../../../sim/compare/compare-report.ts'
import { shippedConstants } from '../../../sim/constants/constants.ts'
import { costsOf } from '../../../sim/convergence/point.ts'
import { parseScenario, pointsOf, type Scenario } from '../../../sim/convergence/scenario.ts'
import { sweep } from '../../../sim/convergence/sweep.ts'
import { reportText } from '../../../bench/document/report-text.ts'
import { spawnCli } from '../../cli/run-cli.ts'

/** The expected figures are for twenty members. */
const machines = ['nodes=20', 'workers=1', 'memory-per-node-gb=16']
const flags = [...machines, 'spread-nodes=3', 'spread-changes=20', 'simulated-claims=2000']
const given = flags.map(flag => flag.split('=') as [string, string])
const plan = comparePlan(new Map(given), shippedConstants)
const options = {
  constants: shippedConstants,
  threads: 2,
  onProgress: () => {},
  signal: new AbortController().signal,
}

function figure(architecture: Architecture | undefined, property: PropertyName): number {
  const cell = architecture?.cells[property]
  assert.ok(cell !== undefined && isFigure(cell))
  return cell.value
}

describe('sim compare', () => {
  let result: CompareResult
  const named = (name: string): Architecture | undefined =>
    result.architectures.find(architecture => architecture.name === name)

  before(async function () {
    this.timeout(60_000)
    result = await runCompare(plan, options)
  })

  it('labels every cell of the comparison matrix as measured, simulated or assumed, with a reason', () => {
    assert.equal(result.isComplete, true)
    assert.equal(result.architectures.length, 9)
    for (const { name, cells } of result.architectures) {
      for (const property of Object.keys(properties) as PropertyName[]) {
        const { origin, reasons } = cells[property]
        assert.ok(['measured', 'simulated', 'assumed'].includes(origin), `${name}, ${property}`)
        assert.ok(reasons.length > 0 && reasons.every(reason => reason.length > 5), `${name}, ${property}`)
      }
    }
  })

  it('marks the cells of other architectures as assumed, except for costs shared with Grapevine', () => {
    const shared = new Set<PropertyName>(['publishMs', 'claimsWall'])
    for (const { name, cells } of result.architectures.slice(3))
      for (const property of Object.keys(properties) as PropertyName[])
        if (!shared.has(property)) assert.equal(cells[property].origin, 'assumed', `${name}, ${property}`)
  })

  it('sizes the all-in-etcd store at 50 GB of subscriptions, 2 GB of sessions and 4.4 GB of retained messages', () => {
    assert.equal(figure(named('all in etcd'), 'storeBytes'), 50e9 + 2e9 + 4.4e9)
    // The store size alone implies this bound: ten million clients need 56.4 GB, and only 80 % of etcd's 8 GB quota is usable.
    assert.ok(figure(named('all in etcd'), 'clientsMax') < 1.2e6)
  })

  it('shows that batched session claims keep up with a reconnect storm that overloads single claims', () => {
    const { batched, single } = result.simulations
    assert.ok(batched !== undefined && single !== undefined)
    assert.ok(batched.transactions * 5 < single.transactions)
    assert.ok(batched.p99Ms < 100 && single.p99Ms > 300, `${batched.p99Ms}, ${single.p99Ms}`)
    const singlesMax = shippedConstants.values['etcd.claimsPerSecondSingle'].value
    assert.ok(Math.abs(single.claims / single.seconds / singlesMax - 1) < 0.05)
    assert.ok(figure(named('… single claims'), 'claimsWall') < (named('… single claims')?.needed.claims ?? 0))
  })

  // The calibrated rate lies above or below that of a storm, depending on the machine.
  it('sustains the claims of a whole storm on an etcd that commits 23,100 batched claims per second', async function () {
    this.timeout(60_000)
    const constants = constantsWith({ 'etcd.claimsPerSecondBatched': 23_100 })
    const { architectures } = await runCompare(plan, { ...options, constants })
    const ours = architectures.find(({ name }) => name === 'etcd + gossip')
    assert.ok(figure(ours, 'claimsWall') > (ours?.needed.claims ?? 0))
  })

  it('simulates subscription propagation by gossip and through etcd, each with a P99 of at most 200 ms', () => {
    const { gossip, etcd } = result.simulations
    assert.ok(gossip !== undefined && etcd !== undefined)
    assert.equal(gossip.recorded, 0)
    assert.ok(etcd.recorded >= etcd.spread)
    for (const { spread, p99Ms } of [gossip, etcd]) assert.ok(spread > 10 && p99Ms <= 200)
  })

  it('reports the same propagation times as sim convergence', async function () {
    this.timeout(60_000)
    const scenario = parseScenario({ mode: ['gossip', 'etcd'], nodes: 3, seconds: 1 }) as Scenario
    const runs = await sweep(pointsOf(scenario), { ...options, threads: 1, costs: costsOf(shippedConstants) })
    assert.deepEqual(
      ['etcd + gossip', '… by etcd'].map(name => figure(named(name), 'spreadP99')),
      runs.map(run => run?.everywhere.p99),
    )
  })

  it('gives a claim on an idle store the calibrated write latency', async function () {
    this.timeout(60_000)
    const constants = constantsWith({ 'etcd.writeMsP50': 5, 'etcd.writeMsP99': 5 })
    const small = comparePlan(
      new Map([...given, ['clients', '1000'], ['simulated-claims', '100']]),
      constants,
    )
    const { simulations } = await runCompare(small, { ...options, constants, threads: 1 })
    assert.equal(simulations.single?.p50Ms.toFixed(1), '5.0')
  })

  it('estimates under 1 GB of routing memory per node for "etcd + gossip", and over 20 GB for "hashing + gossip"', () => {
    assert.ok(figure(named('etcd + gossip'), 'nodeBytes') < 1e9)
    assert.ok(figure(named('hashing + gossip'), 'nodeBytes') > 20e9)
  })

  it('includes each architecture’s design and the reasons for its split-brain rating in the text report', () => {
    const text = reportText(compareReport(result))
    for (const { name, design, cells } of result.architectures) {
      assert.ok(text.replaceAll('\n', ' ').includes(`${name}: ${design}`), name)
      for (const reason of cells.owners.reasons) assert.ok(text.includes(reason), reason)
    }
  })

  /** Returns only the calculated figures: the aborted signal skips the simulations. */
  const calculate = (given: Record<string, string>): Promise<CompareResult> =>
    runCompare(comparePlan(new Map(Object.entries(given)), shippedConstants), {
      ...options,
      signal: AbortSignal.abort(),
    })

  it('counts each worker as a node, and reports the flags as given', async () => {
    const workers = await calculate({ nodes: '3', workers: '4' })
    assert.equal(workers.plan.workload.nodes, 12)
    for (const { name, needed } of workers.architectures)
      assert.ok(needed.claims > 0 && needed.changes > 0, name)
    const text = reportText(compareReport(workers))
    assert.match(text, /3 nodes with 4 workers each/)
    assert.match(text, /--nodes +3$/m)
  })

  it('fits the default numbers of wildcards and groups to a small workload', () => {
    const { workload } = comparePlan(new Map([['clients', '1000']]), shippedConstants)
    assert.deepEqual([workload.wildcardFilters, workload.sharedGroups], [100, 10])
  })

  it('applies --sync-ms to the "hashing + gossip" and "custom Raft" models', async () => {
    const { architectures } = await calculate({ 'sync-ms': '201' })
    const increase = (name: string, property: PropertyName): number =>
      figure(
        architectures.find(slow => slow.name === name),
        property,
      ) - figure(named(name), property)
    assert.equal(increase('hashing + gossip', 'claimMs'), 200)
    assert.equal(increase('custom Raft', 'spreadP99'), 101)
  })

  it('returns a partial result with assumed values when interrupted', async () => {
    const stop = new AbortController()
    stop.abort()
    const partial = await runCompare(plan, { ...options, signal: stop.signal })
    assert.equal(partial.isComplete, false)
    assert.equal(partial.architectures[0]?.cells.spreadP99.origin, 'assumed')
  })
})

describe('grapevine sim compare', () => {
  it('writes identical JSON in two processes', async () => {
    const args = ['sim', 'compare', '--json', ...flags.map(flag => `--${flag}`)]
    const [one, two] = await Promise.all([spawnCli(args), spawnCli(args)])
    assert.equal(one.code, 0, one.stderr)
    assert.equal(one.stdout, two.stdout)
    const { matrix } = JSON.parse(one.stdout) as { matrix: { property: string; cells: unknown[] }[] }
    assert.equal(matrix.length, Object.keys(properties).length)
    assert.ok(matrix.every(({ cells }) => cells.length === 9))
  }).timeout(60_000)

  it('reports all invalid flags at once, with exit code 2', async () => {
    const { code, stderr } = await spawnCli([
      'sim',
      'compare',
      '--replicas',
      '0',
      '--spread-nodes',
      '1',
      '--clients',
      'x',
    ])
    assert.equal(code, 2)
    for (const flag of ['replicas', 'spread-nodes', 'clients'])
      assert.ok(stderr.includes(`--${flag}: expected`), stderr)
  })
})
